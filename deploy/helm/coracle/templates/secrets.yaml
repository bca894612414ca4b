{{- /*
The volumes outlive the release, and are useless without these passwords. So an uninstall keeps the Secrets, and the next
install under the same name adopts them.
*/}}
{{- $name := include "coracle.fullname" . }}
{{- if not (and .Values.auth.existingSecret .Values.clusterSecret.existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "coracle.metadata" (list . "member" "") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- if not .Values.clusterSecret.existingSecret }}
  cluster-secret: {{ include "coracle.secretValue" (list . $name "cluster-secret" "") | quote }}
  {{- end }}
  {{- if not .Values.auth.existingSecret }}
  root-password: {{ include "coracle.secretValue" (list . $name "root-password" .Values.auth.rootPassword) | quote }}
  {{- end }}
{{- end }}
{{- range .Values.users }}
{{- if not .existingSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "coracle.metadata" (list $ "user" (printf "-user-%s" .name)) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  username: {{ b64enc .name | quote }}
  password: {{ include "coracle.secretValue" (list $ (include "coracle.userSecret" (list $ .)) "password" (default "" .password)) | quote }}
{{- end }}
{{- end }}
