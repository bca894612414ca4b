{{/* ==== Names ==== */}}

{{- define "coracle.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/*
At most 52 characters: a StatefulSet appends 11 to its name for a label of its pods, and a label has at most 63. A longer
name ends with its hash, so that two releases never get the same one.
*/}}
{{- define "coracle.fullname" -}}
{{- $chart := include "coracle.name" . }}
{{- $name := contains $chart .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $chart) }}
{{- $name = default $name .Values.fullnameOverride }}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
{{- fail (printf "%q isn't a valid name for a Service; set fullnameOverride to a name that begins with a letter and has no dots" $name) }}
{{- end }}
{{- if gt (len $name) 52 }}
{{- printf "%s-%s" (trunc 45 $name) (sha256sum $name | trunc 6) }}
{{- else }}
{{- $name }}
{{- end }}
{{- end }}

{{/* The domain of the pods' names, which resolves in all namespaces. */}}
{{- define "coracle.podDomain" -}}
{{ include "coracle.fullname" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{/*
The domain under which members advertise themselves, also to clients that ask for the list of members. It is passed in a
label, so it loses its namespace if it would be too long for that.
*/}}
{{- define "coracle.advertisedDomain" -}}
{{- $domain := include "coracle.podDomain" . }}
{{- le (len $domain) 63 | ternary $domain (printf "%s-peers" (include "coracle.fullname" .)) }}
{{- end }}

{{- define "coracle.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "coracle.tlsSecret" -}}
{{ default (printf "%s-tls" (include "coracle.fullname" .)) .Values.tls.existingSecret }}
{{- end }}

{{/* Returns the `name` and the `key` of the Secret with root's password. */}}
{{- define "coracle.rootSecret" -}}
name: {{ default (include "coracle.fullname" .) .Values.auth.existingSecret | quote }}
key: {{ empty .Values.auth.existingSecret | ternary "root-password" .Values.auth.existingSecretKey | quote }}
{{- end }}

{{/* Takes (list $ USER). */}}
{{- define "coracle.userSecret" -}}
{{ include "coracle.fullname" (first .) }}-user-{{ (last .).name }}
{{- end }}

{{/* Takes (list SETTINGS DEFAULT_NAME). */}}
{{- define "coracle.serviceAccountName" -}}
{{ (first .).name | default (ternary (last .) "default" (first .).create) }}
{{- end }}

{{/* Prometheus's job. The alerts and the dashboard tell clusters apart by it, and the alerts need "coracle" in it. */}}
{{- define "coracle.prometheusJob" -}}
coracle/{{ .Release.Namespace }}/{{ include "coracle.fullname" . }}
{{- end }}

{{/* ==== Labels. These take (list $ COMPONENT). Only the component "member" is behind the Services and the budget ==== */}}

{{- define "coracle.releaseLabels" -}}
app.kubernetes.io/name: {{ include "coracle.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "coracle.selectorLabels" -}}
{{ include "coracle.releaseLabels" (first .) }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* Without versions, so that a new chart alone restarts no pod. A third argument has more labels. */}}
{{- define "coracle.podLabels" -}}
{{- $labels := include "coracle.selectorLabels" . | fromYaml }}
{{- range append (slice . 2) (first .).Values.commonLabels }}
{{- $labels = merge $labels . }}
{{- end }}
{{- toYaml $labels }}
{{- end }}

{{- define "coracle.labels" -}}
{{- $ := first . }}
{{- $labels := include "coracle.podLabels" . | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/version" $.Chart.AppVersion }}
{{- $_ = set $labels "app.kubernetes.io/managed-by" $.Release.Service }}
{{- $_ = set $labels "helm.sh/chart" (printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" | trunc 63) }}
{{- toYaml $labels }}
{{- end }}

{{/* Takes (list $ COMPONENT SUFFIX), and optionally more labels. */}}
{{- define "coracle.metadata" -}}
name: {{ include "coracle.fullname" (first .) }}{{ index . 2 }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "coracle.labels" (concat (slice . 0 2) (slice . 3)) | nindent 2 }}
{{- end }}

{{/* ==== What all pods have in common ==== */}}

{{- define "coracle.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "dnsPolicy" "dnsConfig" }}
{{- with get $.Values $field }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- define "coracle.containerSettings" -}}
{{- with .Values.image -}}
image: "{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ default $.Chart.AppVersion .tag }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
{{- end }}

{{/* Takes the settings of a volume. */}}
{{- define "coracle.claimSpec" -}}
accessModes: {{ default (list "ReadWriteOnce") .accessModes | toJson }}
{{- with .storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end }}

{{/* ==== Credentials. They are files in /etc/coracle, which the kubelet updates in running pods ==== */}}

{{/* One file of a projected volume. Takes (list SECRET KEY PATH), and `true` if the Secret may be missing. */}}
{{- define "coracle.secretFile" -}}
- secret:
    name: {{ first . | quote }}
    {{- if slice . 3 | first }}
    optional: true
    {{- end }}
    items:
      - key: {{ index . 1 | quote }}
        path: {{ index . 2 }}
{{- end }}

{{/*
The files with which a client acts as root. Takes (list $ OPTIONAL). Root's password is there also while authentication is
off, because switching it off needs the password.
*/}}
{{- define "coracle.rootFiles" -}}
{{- $ := first . }}
{{- $optional := last . }}
{{- $secret := include "coracle.rootSecret" $ | fromYaml }}
{{- include "coracle.secretFile" (list $secret.name $secret.key "root-password" $optional) }}
{{- if $.Values.tls.enabled }}
{{- range $.Values.tls.clientCertAuth | ternary (list "ca.crt" "tls.crt" "tls.key") (list "ca.crt") }}
{{ include "coracle.secretFile" (list (include "coracle.tlsSecret" $) . . $optional) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The variables that name those files. */}}
{{- define "coracle.rootEnv" -}}
{{- $tls := .Values.tls -}}
- name: CORACLE_USER
  value: root
- name: CORACLE_PASSWORD_FILE
  value: /etc/coracle/root-password
{{- if $tls.enabled }}
- name: CORACLE_CACERT
  value: /etc/coracle/ca.crt
{{- if $tls.clientCertAuth }}
- name: CORACLE_CERT
  value: /etc/coracle/tls.crt
- name: CORACLE_KEY
  value: /etc/coracle/tls.key
{{- end }}
{{- end }}
{{- end }}

{{/* The environment of the hooks and the archiver. It lists all seven pods, so it doesn't depend on replicaCount. */}}
{{- define "coracle.clientEnv" -}}
{{- $endpoints := list }}
{{- range until 7 }}
{{- $host := printf "%s-%d.%s" (include "coracle.fullname" $) . (include "coracle.podDomain" $) }}
{{- $endpoints = append $endpoints (printf "%s://%s:2379" (include "coracle.scheme" $) $host) }}
{{- end -}}
- name: CORACLE_ENDPOINTS
  value: {{ join "," $endpoints }}
{{ include "coracle.rootEnv" . }}
{{- end }}

{{/* ==== Access to an archive. These take .Values.archive or .Values.restore ==== */}}

{{- define "coracle.archiveEnv" -}}
{{- with .s3.endpoint }}
- name: AWS_ENDPOINT_URL_S3
  value: {{ quote . }}
{{- end }}
{{- with .s3.region }}
- name: AWS_REGION
  value: {{ quote . }}
{{- end }}
{{- if .s3.caSecret }}
- name: AWS_CA_BUNDLE
  value: /etc/coracle/s3-ca.crt
{{- end }}
{{- with .extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "coracle.archiveFiles" -}}
{{- with .keySecret }}
{{ include "coracle.secretFile" (list . "key" "archive.key") }}
{{- end }}
{{- with .s3.caSecret }}
{{ include "coracle.secretFile" (list . "ca.crt" "s3-ca.crt") }}
{{- end }}
{{- end }}

{{/* ==== Generated secrets ==== */}}

{{/*
Returns the Base64 of a secret: the given one, else the one in the cluster, else a new one.
Takes (list $ SECRET KEY GIVEN).
*/}}
{{- define "coracle.secretValue" -}}
{{- $live := lookup "v1" "Secret" (first .).Release.Namespace (index . 1) | dig "data" (index . 2) "" }}
{{- last . | b64enc | default $live | default (randAlphaNum 40 | b64enc) }}
{{- end }}

{{/* Returns "true" if the members run with another setting of TLS than this revision's. Without `lookup`, it can't tell. */}}
{{- define "coracle.switchesTls" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "coracle.fullname" .) }}
{{- $args := (first .spec.template.spec.containers).args }}
{{- $tls := $.Values.tls }}
{{- $sameTls := eq (has "--cert-file=/etc/coracle/tls.crt" $args) $tls.enabled }}
{{- $sameClients := eq (has "--client-cert-auth" $args) (and $tls.enabled $tls.clientCertAuth) }}
{{- if not (and $sameTls $sameClients) }}true{{ end }}
{{- end }}
{{- end }}
