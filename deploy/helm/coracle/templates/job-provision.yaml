{{- /*
Makes authentication, users and quotas match the values, twice over.

The hook reports the result to Helm or Argo CD. After an upgrade it runs even without users and quotas, since the last one
may have been removed. But a hook runs only when all pods are ready, and a parent chart's pod may need its user for that. So
an ordinary Job does the same while they wait.
*/}}
{{- $users := list }}
{{- range .Values.users }}
{{- $file := printf "/etc/coracle/users/%s" .name }}
{{- $users = append $users (dict "name" .name "password_file" $file "permissions" .permissions) }}
{{- end }}
{{- $declared := dict "auth" (ternary "on" "off" .Values.auth.enabled) "users" $users "quotas" .Values.quotas }}

{{- /* Takes (list $ COMPONENT RESTART_POLICY). */}}
{{- define "coracle.provisionPod" -}}
{{- $ := first . -}}
template:
  metadata:
    {{- include "coracle.jobPodMetadata" (slice . 0 2) | nindent 4 }}
  spec:
    restartPolicy: {{ last . }}
    automountServiceAccountToken: false
    {{- include "coracle.podSettings" $ | nindent 4 }}
    containers:
      - name: provision
        {{- include "coracle.containerSettings" $ | nindent 8 }}
        args: [provision, /etc/coracle/provision.json, --prune]
        env:
          {{- include "coracle.clientEnv" $ | nindent 10 }}
        resources:
          {{- toYaml $.Values.jobs.resources | nindent 10 }}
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
                name: {{ include "coracle.fullname" $ }}-users
            {{- include "coracle.rootFiles" (list $ false) | nindent 12 }}
            {{- range $.Values.users }}
            {{- $secret := default (include "coracle.userSecret" (list $ .)) .existingSecret }}
            {{- $key := and .existingSecret .existingSecretKey | default "password" }}
            {{- include "coracle.secretFile" (list $secret $key (printf "users/%s" .name)) | nindent 12 }}
            {{- end }}
{{- end -}}

apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coracle.metadata" (list . "provision" "-provision") | nindent 2 }}
# The Job "prepare" may change this object, to note which Secrets have had a password. So provision.json is in another one.
data: {}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coracle.metadata" (list . "provision" "-users") | nindent 2 }}
data:
  provision.json: {{ toJson $declared | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- $hasWork := or $users .Values.quotas (not .Values.auth.enabled) }}
  {{- $events := print (empty $hasWork | ternary "" "post-install,") "post-upgrade,post-rollback" }}
  {{- include "coracle.hookMetadata" (list . "provision" $events) | nindent 2 }}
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
  {{- include "coracle.provisionPod" (list . "provision" "Never") | nindent 2 }}
{{- if $users }}
---
{{- /* It keeps trying: Argo CD wouldn't run a failed Job again after somebody has corrected a Secret. */}}
{{- $spec := print "backoffLimit: 1000\n" (include "coracle.provisionPod" (list . "users" "OnFailure")) }}
{{ include "coracle.job" (list . "users" $spec (list $declared .Values.users)) }}
{{- end }}
