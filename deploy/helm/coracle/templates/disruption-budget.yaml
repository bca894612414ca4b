{{- if .Values.podDisruptionBudget.enabled }}
# A quorum must stay up while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "coracle.metadata" (list . "member" "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "coracle.selectorLabels" (list . "member") | nindent 6 }}
{{- end }}
