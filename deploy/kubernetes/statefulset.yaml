# Generated from deploy/helm/coracle by `./dev generate`. deploy/README.md explains how to use it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coracle
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: coracle
    app.kubernetes.io/name: coracle
    app.kubernetes.io/version: 0.12.0
spec:
  serviceName: coracle-peers
  replicas: 3
  # All pods must start at the same time, since a member is ready only when a quorum runs.
  # Upgrades still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Otherwise Kubernetes may recreate a deleted pod from the old template, again and again.
    rollingUpdate:
      partition: 0
  selector:
    matchLabels:
      app.kubernetes.io/component: member
      app.kubernetes.io/instance: coracle
      app.kubernetes.io/name: coracle
  template:
    metadata:
      labels:
        app.kubernetes.io/component: member
        app.kubernetes.io/instance: coracle
        app.kubernetes.io/name: coracle
        raft-cluster/id: coracle
        raft-cluster/svcName: coracle-peers
      annotations:
        kubectl.kubernetes.io/default-container: coracle
    spec:
      serviceAccountName: coracle
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: member
                  app.kubernetes.io/instance: coracle
                  app.kubernetes.io/name: coracle
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/component: member
              app.kubernetes.io/instance: coracle
              app.kubernetes.io/name: coracle
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: coracle
          image: "localhost/coracle:0.12.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args:
            - serve
            - --id=$(POD_NAME)
            - --join-mode=k8s
            - --cluster-config-path=/etc/podinfo
            - --cluster-secret-file=/etc/coracle/cluster-secret
            - --data-dir=/var/lib/coracle/data
            - --api-port=2379
            - --rpc-port=2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --log-level=info
            - --log-format=json
            - --root-password-file=/etc/coracle/root-password
            - --cert-file=/etc/coracle/tls.crt
            - --key-file=/etc/coracle/tls.key
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: CORACLE_STATEFULSET
              value: $(POD_NAMESPACE)/coracle
            # With these, `kubectl exec` runs commands as root.
            - name: CORACLE_ENDPOINTS
              value: https://$(POD_NAME).coracle-peers.$(POD_NAMESPACE).svc:2379
            - name: CORACLE_USER
              value: root
            - name: CORACLE_PASSWORD_FILE
              value: /etc/coracle/root-password
            - name: CORACLE_CACERT
              value: /etc/coracle/ca.crt
            # etcdctl has its own variables, and can't read a password from a file.
            - name: ROOT_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: "coracle"
                  key: "root-password"
            - name: ETCDCTL_USER
              value: root:$(ROOT_PASSWORD)
            - name: ETCDCTL_ENDPOINTS
              value: $(CORACLE_ENDPOINTS)
            - name: ETCDCTL_CACERT
              value: $(CORACLE_CACERT)
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # A member responds only after it has loaded its data. This may take up to an hour.
          startupProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          # A member without a quorum, or with a full disk, still passes this probe, because a restart wouldn't help.
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          # The Service still sends clients to a deleted pod, until kube-proxy has noticed.
          lifecycle:
            preStop:
              sleep:
                seconds: 3
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 100m
              memory: 512Mi
          volumeMounts:
            - name: data
              mountPath: /var/lib/coracle
            - name: podinfo
              mountPath: /etc/podinfo
              readOnly: true
            - name: secrets
              mountPath: /etc/coracle
              readOnly: true
      volumes:
        - name: podinfo
          projected:
            sources:
              - downwardAPI:
                  items:
                    - path: labels
                      fieldRef:
                        fieldPath: metadata.labels
                    - path: k8s-ns
                      fieldRef:
                        fieldPath: metadata.namespace
                    - path: pod-uid
                      fieldRef:
                        fieldPath: metadata.uid
                    - path: consent
                      fieldRef:
                        fieldPath: metadata.annotations['coracle/replace-lost-data']
              - configMap:
                  name: coracle
              - configMap:
                  name: coracle-had-data
                  optional: true
                  items:
                    - key: had-data
                      path: had-data
        # The files belong to root and to the group fsGroup.
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: "coracle"
                  items:
                    - key: "cluster-secret"
                      path: cluster-secret
              - secret:
                  name: "coracle"
                  items:
                    - key: "root-password"
                      path: root-password
              - secret:
                  name: "coracle-tls"
                  items:
                    - key: "ca.crt"
                      path: ca.crt
              - secret:
                  name: "coracle-tls"
                  items:
                    - key: "tls.crt"
                      path: tls.crt
              - secret:
                  name: "coracle-tls"
                  items:
                    - key: "tls.key"
                      path: tls.key
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/component: member
          app.kubernetes.io/instance: coracle
          app.kubernetes.io/name: coracle
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 10Gi
