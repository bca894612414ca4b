apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coracle
  labels:
    app: coracle
spec:
  serviceName: coracle-peers
  replicas: 3
  # All pods must start at the same time, since a node is ready only when a quorum runs.
  # Upgrades still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app: coracle
  template:
    metadata:
      labels:
        app: coracle
        # The nodes read these labels (docs/OPERATIONS.md): the name of this StatefulSet, its replicas, the headless service.
        raft-cluster/id: coracle
        raft-cluster/size: "3"
        raft-cluster/svcName: coracle-peers
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app: coracle
      containers:
        - name: coracle
          image: coracle:0.5.0
          args:
            - serve
            - --join-mode=k8s
            - --cluster-config-path=/etc/podinfo
            - --cluster-secret-file=/etc/coracle/secret
            - --data-dir=/var/lib/coracle/data
            - --api-port=7777
            - --rpc-port=6666
            - --log-format=json
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: api
              containerPort: 7777
            - name: rpc
              containerPort: 6666
          # A node responds only after it has loaded its data. This may take up to an hour.
          startupProbe:
            httpGet:
              path: /livez
              port: api
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          # A node without a quorum, or with a full disk, still passes this probe, because a restart wouldn't help.
          livenessProbe:
            httpGet:
              path: /livez
              port: api
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: api
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
              # All keys and values are in memory: see "Sizing" in docs/OPERATIONS.md.
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/coracle
            - name: podinfo
              mountPath: /etc/podinfo
              readOnly: true
            - name: secret
              mountPath: /etc/coracle
              readOnly: true
      volumes:
        # kubectl create secret generic coracle --from-literal=secret="$(openssl rand -hex 32)"
        - name: secret
          secret:
            secretName: coracle
            defaultMode: 0400
        - name: podinfo
          downwardAPI:
            items:
              - path: labels
                fieldRef:
                  fieldPath: metadata.labels
              - path: k8s-ns
                fieldRef:
                  fieldPath: metadata.namespace
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app: coracle
      spec:
        # This uses the cluster's default storage class. Local SSDs are best, since each write waits for an fsync.
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
