{{- /*
Makes authentication, users and quotas match the values. After an upgrade it runs even if there are none, since the last
one may have been removed.
*/}}
{{- $users := list }}
{{- range .Values.users }}
{{- $file := printf "/etc/coracle/users/%s" .name }}
{{- $users = append $users (dict "name" .name "password_file" $file "permissions" .permissions) }}
{{- end }}
{{- $declared := dict "auth" (ternary "on" "off" .Values.auth.enabled) "users" $users "quotas" .Values.quotas -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coracle.metadata" (list . "provision" "-provision") | nindent 2 }}
data:
  provision.json: {{ toJson $declared | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coracle.metadata" (list . "provision" "-provision") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if or $users .Values.quotas (not .Values.auth.enabled) }}post-install,{{ end }}post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # Exit code 4 means that the cluster didn't serve in time, for example during a long restore. Other errors are final.
  backoffLimit: 6
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes:
          operator: In
          values: [1, 2]
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "coracle.podLabels" (list . "provision") | nindent 8 }}
      {{- with .Values.jobs.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      {{- include "coracle.podSettings" . | nindent 6 }}
      containers:
        - name: provision
          {{- include "coracle.containerSettings" . | nindent 10 }}
          args: [provision, /etc/coracle/provision.json]
          env:
            {{- include "coracle.clientEnv" . | nindent 12 }}
          resources:
            {{- toYaml .Values.jobs.resources | nindent 12 }}
          volumeMounts:
            - name: secrets
              mountPath: /etc/coracle
              readOnly: true
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: {{ include "coracle.fullname" . }}-provision
              {{- include "coracle.rootFiles" (list . false) | nindent 14 }}
              {{- range .Values.users }}
              {{- $secret := default (include "coracle.userSecret" (list $ .)) .existingSecret }}
              {{- $key := and .existingSecret .existingSecretKey | default "password" }}
              {{- include "coracle.secretFile" (list $secret $key (printf "users/%s" .name)) | nindent 14 }}
              {{- end }}
