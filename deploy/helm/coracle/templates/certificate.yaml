{{- if and .Values.tls.enabled .Values.tls.certManager.enabled }}
{{- $name := include "coracle.fullname" . }}
{{- $settings := .Values.tls.certManager }}
{{- if not $settings.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "coracle.metadata" (list . "tls" "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "coracle.metadata" (list . "tls" "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # Clients keep trusting a renewed CA only if it has the same key.
    rotationPolicy: Never
  issuerRef:
    name: {{ $name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "coracle.metadata" (list . "tls" "-ca") | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-ca
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "coracle.metadata" (list . "tls" "") | nindent 2 }}
spec:
  secretName: {{ include "coracle.tlsSecret" . }}
  duration: {{ $settings.duration }}
  renewBefore: {{ $settings.renewBefore }}
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  usages: [digital signature, server auth{{ if .Values.tls.clientCertAuth }}, client auth{{ end }}]
  dnsNames:
    - {{ $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
    - "*.{{ include "coracle.podDomain" . }}"
    - "*.{{ include "coracle.podDomain" . }}.{{ .Values.clusterDomain }}"
    {{- /* A wildcard needs two labels after it. */}}
    {{- range until 7 }}
    - {{ $name }}-{{ . }}.{{ $name }}-peers
    {{- end }}
    # For kubectl port-forward.
    - localhost
    {{- range $settings.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
  issuerRef:
    {{- default (dict "name" (printf "%s-ca" $name)) $settings.issuerRef | toYaml | nindent 4 }}
{{- end }}
