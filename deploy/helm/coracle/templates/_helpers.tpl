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
The same for a container's environment. It has the pod's own namespace, since a copy of the release in another one must
not reach the original. A resolver first appends the namespace's search domain, and gives up if that makes a name longer
than 253 characters, so the longest names go without a namespace.
*/}}
{{- define "coracle.ownPodDomain" -}}
{{- $name := include "coracle.fullname" . }}
{{- $searched := printf "%s-0.%s.%s.svc.%s" $name (include "coracle.podDomain" .) .Release.Namespace .Values.clusterDomain }}
{{- $name }}-peers{{ if le (len $searched) 253 }}.$(POD_NAMESPACE).svc{{ end }}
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

{{/*
Prometheus's job. The alerts and the dashboard tell clusters apart by it, and the alerts need "coracle" in it.
Takes (list $ NAMESPACE).
*/}}
{{- define "coracle.prometheusJob" -}}
coracle/{{ last . }}/{{ include "coracle.fullname" (first .) }}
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

{{/* Takes (list $ COMPONENT SUFFIX), and optionally a dict with more `labels`, `annotations`, or another `name`. */}}
{{- define "coracle.metadata" -}}
{{- $ := first . }}
{{- $more := slice . 3 | first | default dict -}}
name: {{ $more.name | default (print (include "coracle.fullname" $) (index . 2)) }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "coracle.labels" (list $ (index . 1) (default dict $more.labels)) | nindent 2 }}
{{- with merge dict (default dict $more.annotations) (default dict $.Values.commonAnnotations) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* ==== Values that may lack their defaults, after `helm upgrade --reuse-values` from a chart that didn't have them ==== */}}

{{/* Takes (list $ NAME). Returns the JSON of {"value": global.NAME}, or of {} if the release ignores it. */}}
{{- define "coracle.global" -}}
{{- $values := (first .).Values }}
{{- $isIgnored := has (last .) (default list $values.ignoreGlobal) }}
{{- ternary dict (dict "value" (get (default dict $values.global) (last .))) $isIgnored | toJson }}
{{- end }}

{{- define "coracle.isPersistent" -}}
{{- if dig "enabled" true .Values.persistence }}true{{ end }}
{{- end }}

{{- define "coracle.usesApi" -}}
{{- if dig "create" true (default dict .Values.rbac) }}true{{ end }}
{{- end }}

{{/* Returns "true" if OpenShift assigns the user and group IDs. */}}
{{- define "coracle.hasAssignedIds" -}}
{{- $compatibility := (include "coracle.global" (list . "compatibility") | fromJson).value | default dict }}
{{- $mode := dig "openshift" "adaptSecurityContext" "disabled" $compatibility | toString }}
{{- if not (has $mode (list "disabled" "auto" "force")) }}
{{- fail (printf "global.compatibility.openshift.adaptSecurityContext is %q; set it to disabled, auto or force" $mode) }}
{{- end }}
{{- if or (eq $mode "force") (and (eq $mode "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}true{{ end }}
{{- end }}

{{/* ==== What all pods have in common ==== */}}

{{/* Takes (list $ CONTEXT). */}}
{{- define "coracle.securityContext" -}}
{{- $context := default dict (last .) }}
{{- if include "coracle.hasAssignedIds" (first .) }}
{{- $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{- define "coracle.podSettings" -}}
enableServiceLinks: false
securityContext:
  {{- include "coracle.securityContext" (list . .Values.podSecurityContext) | nindent 2 }}
{{- $pullSecrets := default list .Values.imagePullSecrets }}
{{- $globalSecrets := (include "coracle.global" (list . "imagePullSecrets") | fromJson).value | default list }}
{{- if not (kindIs "slice" $globalSecrets) }}
{{- fail "global.imagePullSecrets must be a list of names, such as [registry-login]" }}
{{- end }}
{{- range $globalSecrets }}
{{- $pullSecrets = append $pullSecrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- with uniq $pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" "dnsPolicy" "dnsConfig" }}
{{- with get $.Values $field }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- define "coracle.image" -}}
{{- $repository := .Values.image.repository }}
{{- if regexMatch "[:@][^/]*$" $repository }}
{{- fail (printf "image.repository is %q; put its tag into image.tag, or its digest into image.digest" $repository) }}
{{- end }}
{{- with (include "coracle.global" (list . "imageRegistry") | fromJson).value }}
{{- if contains "://" . }}
{{- fail (printf "global.imageRegistry is %q; omit the scheme, as in registry.example.org" .) }}
{{- end }}
{{- /* The first part of a name is a registry if it has a dot or a port, or is localhost. */}}
{{- $registry := printf "%s/" (trimSuffix "/" .) }}
{{- if not (hasPrefix $registry $repository) }}
{{- $repository = print $registry (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "") }}
{{- end }}
{{- end }}
{{- with .Values.image -}}
image: "{{ $repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ default $.Chart.AppVersion .tag }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "coracle.containerSettings" -}}
{{ include "coracle.image" . }}
securityContext:
  {{- include "coracle.securityContext" (list . .Values.securityContext) | nindent 2 }}
{{- end }}

{{/* Takes (list $ COMPONENT). */}}
{{- define "coracle.jobPodMetadata" -}}
{{- $jobs := (first .).Values.jobs -}}
labels:
  {{- include "coracle.podLabels" (append . (default dict $jobs.podLabels)) | nindent 2 }}
{{- with $jobs.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/*
A Job that isn't a hook, so that it runs while Helm or Argo CD waits for the pods. A Job can't be changed and runs once, so
its name has a hash of its spec, of the revision, and of INPUT. It has no TTL, since Argo CD and Flux would recreate it.
Takes (list $ COMPONENT SPEC INPUT).
*/}}
{{- define "coracle.job" -}}
{{- $ := first . }}
{{- $name := include "coracle.fullname" $ }}
{{- $hash := list $name $.Release.Revision (rest .) | toJson | sha256sum | trunc 8 -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- $short := printf "%s-%s-%s" (trunc 45 $name | trimSuffix "-") (index . 1) $hash }}
  {{- include "coracle.metadata" (list $ (index . 1) "" (dict "name" $short)) | nindent 2 }}
spec:
  {{- index . 2 | nindent 2 }}
{{- end }}

{{/* Takes (list $ COMPONENT EVENTS), and optionally more annotations. */}}
{{- define "coracle.hookMetadata" -}}
{{- $annotations := dict "helm.sh/hook" (index . 2) "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- range slice . 3 }}{{ $annotations = merge $annotations . }}{{ end }}
{{- include "coracle.metadata" (list (first .) (index . 1) (print "-" (index . 1)) (dict "annotations" $annotations)) }}
{{- end }}

{{/*
Takes (list $ SETTINGS LIVE), where LIVE is the spec of the existing claim or claim template, or empty. Its class can't be
changed, so it takes the place of global.storageClass.
*/}}
{{- define "coracle.claimSpec" -}}
{{- $settings := index . 1 }}
{{- $global := (include "coracle.global" (list (first .) "storageClass") | fromJson).value | default "" }}
{{- with last . }}
{{- $global = hasKey . "storageClassName" | ternary (default "-" .storageClassName) "" }}
{{- end -}}
accessModes: {{ default (list "ReadWriteOnce") $settings.accessModes | toJson }}
{{- with default $global $settings.storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ $settings.size }}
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

{{/* The variables by which commands recognize the release's pods. They come first, since others refer to them. */}}
{{- define "coracle.identityEnv" -}}
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: CORACLE_STATEFULSET
  value: $(POD_NAMESPACE)/{{ include "coracle.fullname" . }}
{{- end }}

{{/* The variables that name root's files. */}}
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

{{/* The environment of the Jobs and the archiver. It lists all seven pods, so it doesn't depend on replicaCount. */}}
{{- define "coracle.clientEnv" -}}
{{- $endpoints := list }}
{{- range until 7 }}
{{- $host := printf "%s-%d.%s" (include "coracle.fullname" $) . (include "coracle.ownPodDomain" $) }}
{{- $endpoints = append $endpoints (printf "%s://%s:2379" (include "coracle.scheme" $) $host) }}
{{- end -}}
{{ include "coracle.identityEnv" . }}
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

{{/* Returns "true" if `lookup` works, which it doesn't under Argo CD and `helm template`. Even an empty list has fields. */}}
{{- define "coracle.canLookUp" -}}
{{- if lookup "v1" "Service" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Neither an uninstall nor Argo CD may delete what belongs with the volumes, such as their passwords. */}}
{{- define "coracle.keepAnnotations" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
argocd.argoproj.io/compare-options: IgnoreExtraneous
{{- end }}

{{/* Returns the JSON for `coracle k8s prepare --secrets`: the secrets that the templates can't generate safely. */}}
{{- define "coracle.secretsForJob" -}}
{{- $wanted := list }}
{{- if not .Values.clusterSecret.existingSecret }}
{{- $wanted = append $wanted (list "member" "" (dict "key" "cluster-secret")) }}
{{- end }}
{{- if not (or .Values.auth.existingSecret .Values.auth.rootPassword) }}
{{- $wanted = append $wanted (list "member" "" (dict "key" "root-password")) }}
{{- end }}
{{- range .Values.users }}
{{- if not (or .existingSecret .password) }}
{{- $wanted = append $wanted (list "user" (print "-user-" .name) (dict "key" "password" "username" .name)) }}
{{- end }}
{{- end }}
{{- $secrets := list }}
{{- range include "coracle.canLookUp" . | empty | ternary $wanted list }}
{{- $metadata := dict "name" (print (include "coracle.fullname" $) (index . 1)) }}
{{- $_ := set $metadata "labels" (include "coracle.podLabels" (list $ (first .)) | fromYaml) }}
{{- $_ = set $metadata "annotations" (merge (include "coracle.keepAnnotations" $ | fromYaml) (default dict $.Values.commonAnnotations)) }}
{{- $secrets = append $secrets (set (last .) "metadata" $metadata) }}
{{- end }}
{{- toJson $secrets }}
{{- end }}

{{/*
Returns the Base64 of a secret: the given one, else the one in the cluster, else a new one.
Takes (list $ SECRET KEY GIVEN).
*/}}
{{- define "coracle.secretValue" -}}
{{- $live := lookup "v1" "Secret" (first .).Release.Namespace (index . 1) | dig "data" (index . 2) "" }}
{{- last . | b64enc | default $live | default (randAlphaNum 40 | b64enc) }}
{{- end }}

{{/* ==== The running release ==== */}}

{{/*
Returns "true" if no pod is ready, and the pods that a lower replicaCount drops have never started on their volumes. They
aren't members then, and there may be no cluster that could confirm that. Without `lookup`, it can't tell.
*/}}
{{- define "coracle.dropsOnlyUnusedPods" -}}
{{- $name := include "coracle.fullname" . }}
{{- $size := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "size" "0" | int }}
{{- $ready := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "status" "readyReplicas" 0 | int }}
{{- $areUnused := and (gt $size (int .Values.replicaCount)) (eq $ready 0) }}
{{- range untilStep (int .Values.replicaCount) $size 1 }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}
{{- $areUnused = and $areUnused (eq (dig "status" "phase" "" $pod) "Pending") (not (dig "spec" "dataSource" "" $claim)) }}
{{- if and $areUnused (eq (dig "status" "phase" "" $claim) "Bound") }}
{{- /* The StatefulSet creates a claim just before the first pod that uses it. */}}
{{- $times := list }}
{{- range list $pod $claim }}
{{- $times = append $times (toDate "2006-01-02T15:04:05Z07:00" .metadata.creationTimestamp | unixEpoch) }}
{{- end }}
{{- $areUnused = le (sub (first $times) (last $times)) 2 }}
{{- end }}
{{- end }}
{{- if $areUnused }}true{{ end }}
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
