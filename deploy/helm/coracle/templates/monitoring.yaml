{{- $job := include "coracle.prometheusJob" (list . .Release.Namespace) }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "coracle.metadata" (list $ "metrics" "" (pick . "labels")) | nindent 2 }}
spec:
  # The headless Service also lists the members that aren't ready.
  selector:
    matchLabels:
      {{- include "coracle.selectorLabels" (list $ "peers") | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .interval }}
      relabelings:
        # With the pod's own namespace, so that a copy of the release doesn't report as the original.
        - action: replace
          sourceLabels: [__meta_kubernetes_namespace]
          targetLabel: job
          replacement: {{ include "coracle.prometheusJob" (list $ "$1") }}
        # A pod's name survives a restart, and its address doesn't.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}
{{- end }}

{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
{{- /* Each alert is limited to this release, so that two releases don't fire each other's. */}}
{{- $alerts := $.Files.Get "files/alerts.yaml" | fromYaml }}
{{- range $alerts.groups }}
{{- range .rules }}
{{- $_ := set . "expr" (printf "(%s) and on (job) last_over_time(up{job=%q}[1d])" (trim .expr) $job) }}
{{- $_ = set .labels "namespace" $.Release.Namespace }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "coracle.metadata" (list $ "metrics" "" (pick . "labels")) | nindent 2 }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- end }}

{{- with .Values.metrics.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coracle.metadata" (list $ "metrics" "-dashboard" (pick . "labels")) | nindent 2 }}
data:
  coracle.json: |
    {{- $.Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
{{- end }}
