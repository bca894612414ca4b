{{- with .Values.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "coracle.metadata" (list $ "member" "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "coracle.selectorLabels" (list $ "member") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 2380
      from:
        - podSelector:
            matchLabels:
              {{- include "coracle.selectorLabels" (list $ "member") | nindent 14 }}
    - ports:
        - port: 2379
      from:
        # The members, the hooks and the archiver.
        - podSelector:
            matchLabels:
              {{- include "coracle.releaseLabels" $ | nindent 14 }}
        {{- with .clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- /* A rule with an empty `from` would admit everyone. */}}
    {{- with .metrics }}
    - ports:
        - port: 2381
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
{{- end }}
