{{- /*
The volumes outlive the release, and are useless without these passwords. So an uninstall keeps the Secrets, and the next
install under the same name adopts them. Without `lookup`, only given passwords are here, and job-prepare.yaml generates the
others. That Job may not create a Secret, so its Secrets are here, too, in an earlier wave and without its keys.
*/}}
{{- $name := include "coracle.fullname" . }}
{{- $generates := include "coracle.canLookUp" . }}
{{- $kept := dict "annotations" (include "coracle.keepAnnotations" . | fromYaml) }}
{{- $early := merge (dict "annotations" (dict "argocd.argoproj.io/sync-wave" "-2")) $kept }}
{{- $forJob := dict }}
{{- range include "coracle.secretsForJob" . | fromJsonArray }}{{ $_ := set $forJob .metadata.name . }}{{ end }}
{{- $hasClusterSecret := and $generates (not .Values.clusterSecret.existingSecret) }}
{{- $hasRootPassword := and (or $generates .Values.auth.rootPassword) (not .Values.auth.existingSecret) }}
{{- if or $hasClusterSecret $hasRootPassword }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "coracle.metadata" (list . "member" "" (hasKey $forJob $name | ternary $early $kept)) | nindent 2 }}
  {{- $_ := unset $forJob $name }}
type: Opaque
data:
  {{- if $hasClusterSecret }}
  cluster-secret: {{ include "coracle.secretValue" (list . $name "cluster-secret" "") | quote }}
  {{- end }}
  {{- if $hasRootPassword }}
  root-password: {{ include "coracle.secretValue" (list . $name "root-password" .Values.auth.rootPassword) | quote }}
  {{- end }}
{{- end }}
{{- range .Values.users }}
{{- if and (or $generates .password) (not .existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "coracle.metadata" (list $ "user" (printf "-user-%s" .name) $kept) | nindent 2 }}
type: Opaque
data:
  username: {{ b64enc .name | quote }}
  password: {{ include "coracle.secretValue" (list $ (include "coracle.userSecret" (list $ .)) "password" (default "" .password)) | quote }}
{{- end }}
{{- end }}
{{- range $secret, $wanted := $forJob }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "coracle.metadata" (list $ (empty $wanted.username | ternary "member" "user") (trimPrefix $name $secret) $early) | nindent 2 }}
type: Opaque
data: {}
{{- end }}
