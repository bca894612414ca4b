{{- $name := include "coracle.fullname" . }}
{{- $members := dict "matchLabels" (include "coracle.selectorLabels" (list . "member") | fromYaml) }}
{{- $discovery := dict "raft-cluster/id" $name "raft-cluster/svcName" (include "coracle.advertisedDomain" .) }}

{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members }}
{{- $affinity := deepCopy .Values.affinity }}
{{- if not (hasKey $affinity "podAntiAffinity") }}
{{- if eq .Values.podAntiAffinity "hard" }}
{{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
{{- else if eq .Values.podAntiAffinity "soft" }}
{{- $preferred := list (dict "weight" 100 "podAffinityTerm" $apart) }}
{{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred) }}
{{- end }}
{{- end }}

{{- $clusterSecret := list $name "cluster-secret" "cluster-secret" }}
{{- with .Values.clusterSecret }}
{{- if .existingSecret }}
{{- $clusterSecret = list .existingSecret .existingSecretKey "cluster-secret" }}
{{- end }}
{{- end }}

{{- /* The flags that both the restore and the member need. */}}
{{- define "coracle.memberArgs" -}}
- --id=$(POD_NAME)
- --join-mode=k8s
- --cluster-config-path=/etc/podinfo
- --cluster-secret-file=/etc/coracle/cluster-secret
- --data-dir=/var/lib/coracle/data
- --api-port=2379
- --rpc-port=2380
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "coracle.metadata" (list . "member" "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicaCount }}
  # All pods must start at the same time, since a member is ready only when a quorum runs.
  # Upgrades still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Otherwise Kubernetes may recreate a deleted pod from the old template, again and again.
    rollingUpdate:
      partition: 0
  selector:
    {{- toYaml $members | nindent 4 }}
  template:
    metadata:
      labels:
        {{- include "coracle.podLabels" (list . "member" $discovery .Values.podLabels) | nindent 8 }}
      annotations:
        {{- merge (dict "kubectl.kubernetes.io/default-container" "coracle") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ include "coracle.serviceAccountName" (list .Values.serviceAccount $name) }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      {{- include "coracle.podSettings" . | nindent 6 }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        {{- set (deepCopy .) "labelSelector" (default $members .labelSelector) | list | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- $fixesOwner := dig "enabled" false (default dict .Values.volumePermissions) }}
      {{- if or $fixesOwner .Values.initContainers .Values.restore.from }}
      initContainers:
      {{- end }}
      {{- if $fixesOwner }}
        - name: volume-permissions
          {{- include "coracle.image" . | nindent 10 }}
          {{- $ids := merge dict .Values.securityContext .Values.podSecurityContext (dict "runAsUser" 10001 "runAsGroup" 10001) }}
          args: [k8s, chown, /var/lib/coracle, --uid={{ int $ids.runAsUser }}, --gid={{ int $ids.runAsGroup }}]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [CHOWN, DAC_OVERRIDE]
          resources:
            {{- toYaml .Values.jobs.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/coracle
      {{- end }}
      {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.restore }}
      {{- if .from }}
        # Only pod 0 restores, and only if no pod has data. If the release has had data before, it also needs consent.
        - name: restore
          {{- include "coracle.containerSettings" $ | nindent 10 }}
          args:
            - k8s
            - restore
            - {{ empty .existingClaim | ternary .from (printf "/restore/%s" .from | clean) | quote }}
            {{- include "coracle.memberArgs" $ | nindent 12 }}
            {{- with .time }}
            - {{ printf "--at=%s" . | quote }}
            {{- end }}
            {{- if .keepRevisions }}
            - --keep-revisions
            {{- end }}
            {{- if .withoutUsers }}
            - --without-users
            {{- end }}
            {{- if $.Values.auth.enabled }}
            - --root-password-file=/etc/coracle/root-password
            {{- end }}
            {{- if .keySecret }}
            - --archive-key-file=/etc/coracle/archive.key
            {{- end }}
            {{- range .extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: TMPDIR
              value: /var/lib/coracle
            {{- include "coracle.archiveEnv" . | trim | nindent 12 }}
          {{- with .s3.existingSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          resources:
            {{- toYaml $.Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/coracle
            - name: podinfo
              mountPath: /etc/podinfo
              readOnly: true
            - name: restore-secrets
              mountPath: /etc/coracle
              readOnly: true
            {{- if .existingClaim }}
            - name: restore
              mountPath: /restore
              readOnly: true
            {{- end }}
      {{- end }}
      {{- end }}
      containers:
        - name: coracle
          {{- include "coracle.containerSettings" . | nindent 10 }}
          args:
            - serve
            {{- include "coracle.memberArgs" . | nindent 12 }}
            - --listen-metrics-urls=http://{{ .Values.metrics.listenHost }}:2381
            - --log-level={{ .Values.logLevel }}
            - --log-format={{ .Values.logFormat }}
            {{- if .Values.auth.enabled }}
            - --root-password-file=/etc/coracle/root-password
            {{- end }}
            {{- if .Values.tls.enabled }}
            - --cert-file=/etc/coracle/tls.crt
            - --key-file=/etc/coracle/tls.key
            {{- if .Values.tls.clientCertAuth }}
            - --client-cert-auth
            - --trusted-ca-file=/etc/coracle/ca.crt
            {{- end }}
            {{- end }}
            {{- with .Values.trustedProxies }}
            - {{ join "," . | printf "--trusted-proxies=%s" | quote }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- include "coracle.identityEnv" . | nindent 12 }}
            {{- if .Values.trustedNetwork }}
            - name: CORACLE_TRUSTED_NETWORK
              value: "true"
            {{- end }}
            # With these, `kubectl exec` runs commands as root.
            - name: CORACLE_ENDPOINTS
              {{- if .Values.tls.enabled }}
              value: https://$(POD_NAME).{{ include "coracle.ownPodDomain" . }}:2379
              {{- else }}
              value: http://127.0.0.1:2379
              {{- end }}
            {{- include "coracle.rootEnv" . | nindent 12 }}
            # etcdctl has its own variables, and can't read a password from a file.
            - name: ROOT_PASSWORD
              valueFrom:
                secretKeyRef:
                  {{- include "coracle.rootSecret" . | nindent 18 }}
            - name: ETCDCTL_USER
              value: root:$(ROOT_PASSWORD)
            - name: ETCDCTL_ENDPOINTS
              value: $(CORACLE_ENDPOINTS)
            {{- if .Values.tls.enabled }}
            {{- range .Values.tls.clientCertAuth | ternary (list "CACERT" "CERT" "KEY") (list "CACERT") }}
            - name: ETCDCTL_{{ . }}
              value: $(CORACLE_{{ . }})
            {{- end }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          # The Service still sends clients to a deleted pod, until kube-proxy has noticed.
          lifecycle:
            preStop:
              sleep:
                seconds: 3
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/coracle
            - name: podinfo
              mountPath: /etc/podinfo
              readOnly: true
            - name: secrets
              mountPath: /etc/coracle
              readOnly: true
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
                  name: {{ $name }}
              {{- if include "coracle.isPersistent" . }}
              - configMap:
                  name: {{ $name }}-had-data
                  optional: true
                  items:
                    - key: had-data
                      path: had-data
              {{- end }}
        # The files belong to root and to the group fsGroup.
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              {{- include "coracle.secretFile" $clusterSecret | nindent 14 }}
              {{- include "coracle.rootFiles" (list . false) | nindent 14 }}
              {{- if and .Values.tls.enabled (not .Values.tls.clientCertAuth) }}
              {{- range list "tls.crt" "tls.key" }}
              {{- include "coracle.secretFile" (list (include "coracle.tlsSecret" $) . .) | nindent 14 }}
              {{- end }}
              {{- end }}
        {{- with .Values.restore }}
        {{- if .from }}
        - name: restore-secrets
          projected:
            defaultMode: 0440
            sources:
              {{- include "coracle.secretFile" $clusterSecret | nindent 14 }}
              {{- if $.Values.auth.enabled }}
              {{- $root := include "coracle.rootSecret" $ | fromYaml }}
              {{- include "coracle.secretFile" (list $root.name $root.key "root-password" false) | nindent 14 }}
              {{- end }}
              {{- include "coracle.archiveFiles" . | trim | nindent 14 }}
        {{- with .existingClaim }}
        - name: restore
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if not (include "coracle.isPersistent" .) }}
        - name: data
          emptyDir: {}
  {{- else }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- /* A claim template can't be changed, so it has only labels that never change. */}}
        labels:
          {{- toYaml $members.matchLabels | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "volumeClaimTemplates" (list dict) | first }}
        {{- include "coracle.claimSpec" (list . .Values.persistence $live.spec) | nindent 8 }}
  {{- end }}
