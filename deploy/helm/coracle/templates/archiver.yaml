{{- with .Values.archive }}
{{- if .enabled }}
{{- $name := include "coracle.fullname" $ }}
{{- $account := include "coracle.serviceAccountName" (list .serviceAccount (printf "%s-archiver" $name)) }}
{{- if .serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "coracle.metadata" (list $ "archiver" "-archiver" (pick .serviceAccount "name" "annotations")) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
{{- if not (or .url .persistence.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "coracle.metadata" (list $ "archiver" "-archive" (dict "annotations" (include "coracle.keepAnnotations" $ | fromYaml))) | nindent 2 }}
spec:
  {{- $live := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "%s-archive" $name) }}
  {{- /* A default class has no manager. If Helm became that, a rollback would try to remove the class, and fail. */}}
  {{- with dig "metadata" "managedFields" list $live }}
  {{- if not (contains "f:storageClassName" (toJson .)) }}{{ $_ := unset $live.spec "storageClassName" }}{{ end }}
  {{- end }}
  {{- include "coracle.claimSpec" (list $ .persistence $live.spec) | nindent 2 }}
{{- end }}
{{- /* A copy of the release has the original's cluster ID, so its archiver would write into the original's archive. */}}
{{- $labels := empty .url | ternary dict (dict "velero.io/exclude-from-backup" "true") }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "coracle.metadata" (list $ "archiver" "-archiver" (dict "labels" $labels)) | nindent 2 }}
spec:
  replicas: 1
  # The next pod may need the volume on another machine. Meanwhile, changes wait in the cluster's history.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "coracle.selectorLabels" (list $ "archiver") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "coracle.podLabels" (list $ "archiver" $labels) | nindent 8 }}
      annotations:
        {{- $evictable := dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "staging" }}
        {{- merge $evictable .podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $account }}
      automountServiceAccountToken: false
      {{- include "coracle.podSettings" $ | nindent 6 }}
      containers:
        - name: archiver
          {{- include "coracle.containerSettings" $ | nindent 10 }}
          args:
            - archive
            - {{ default "/var/lib/coracle-archive/archive" .url | quote }}
            - --keep={{ .keep }}
            {{- if .keySecret }}
            - --key-file=/etc/coracle/archive.key
            {{- end }}
            {{- if .noEncryption }}
            - --no-encryption
            {{- end }}
            {{- range .extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "coracle.clientEnv" $ | nindent 12 }}
            {{- include "coracle.archiveEnv" . | trim | nindent 12 }}
          {{- with .s3.existingSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          resources:
            {{- toYaml .resources | nindent 12 }}
          volumeMounts:
            - name: secrets
              mountPath: /etc/coracle
              readOnly: true
            - name: staging
              mountPath: /var/tmp
            {{- if not .url }}
            - name: archive
              mountPath: /var/lib/coracle-archive
            {{- end }}
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              {{- include "coracle.rootFiles" (list $ false) | nindent 14 }}
              {{- include "coracle.archiveFiles" . | trim | nindent 14 }}
        - name: staging
          emptyDir: {}
        {{- if not .url }}
        - name: archive
          persistentVolumeClaim:
            claimName: {{ default (printf "%s-archive" $name) .persistence.existingClaim | quote }}
        {{- end }}
{{- end }}
{{- end }}
