{{- with .Values.serviceAccount }}
{{- if .create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "coracle.serviceAccountName" (list . (include "coracle.fullname" $)) }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "coracle.labels" (list $ "member") | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
