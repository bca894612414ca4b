{{- /*
Generates the secrets that the templates can't, records that the release has had data, and replaces outdated pods that can't
start (src/cli/cluster/k8s_prepare.c). This is the only pod that uses Kubernetes' API, and only for the objects that its Role names.
*/}}
{{- define "coracle.prepareSpec" -}}
# Exit code 4 means that a request to Kubernetes has failed. Other errors are final.
backoffLimit: 6
podFailurePolicy:
  rules:
    - action: FailJob
      onExitCodes:
        operator: In
        values: [1, 2]
template:
  metadata:
    {{- include "coracle.jobPodMetadata" (list . "prepare") | nindent 4 }}
  spec:
    restartPolicy: Never
    serviceAccountName: {{ include "coracle.fullname" . }}-prepare
    automountServiceAccountToken: true
    # The command has nothing to clean up, and ignores SIGTERM as a container's first process.
    terminationGracePeriodSeconds: 1
    {{- include "coracle.podSettings" . | nindent 4 }}
    containers:
      - name: prepare
        {{- include "coracle.containerSettings" . | nindent 8 }}
        args:
          - k8s
          - prepare
          - {{ include "coracle.secretsForJob" . | print "--secrets=" | quote }}
        env:
          {{- include "coracle.identityEnv" . | nindent 10 }}
          {{- if include "coracle.isPersistent" . }}
          - name: CORACLE_HAD_DATA_CONFIGMAP
            value: {{ include "coracle.fullname" . }}-had-data
          {{- end }}
        resources:
          {{- toYaml .Values.jobs.resources | nindent 10 }}
{{- end }}

{{- if include "coracle.usesApi" . }}
{{- $name := include "coracle.fullname" . }}
{{- $secrets := include "coracle.secretsForJob" . | fromJsonArray }}
{{- $beforeHook := empty $secrets | ternary dict (dict "annotations" (dict "argocd.argoproj.io/sync-wave" "-2")) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "coracle.metadata" (list . "prepare" "-prepare" $beforeHook) | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "coracle.metadata" (list . "prepare" "-prepare" $beforeHook) | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get]
    resourceNames: [{{ quote $name }}]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, delete]
    resourceNames:
      {{- range until 7 }}
      - {{ $name }}-{{ . }}
      {{- end }}
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, patch]
    resourceNames: [{{ $name }}-had-data]
  {{- with $secrets }}
  {{- $names := list }}
  {{- range . }}{{ $names = append $names .metadata.name }}{{ end }}
  # Whoever may create a Secret can have Kubernetes fill it with any service account's token.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, patch]
    resourceNames: {{ uniq $names | toJson }}
  # These tell whether a missing password is already in use.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, patch]
    resourceNames: [{{ $name }}-provision]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get]
    resourceNames: [data-{{ $name }}-0]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "coracle.metadata" (list . "prepare" "-prepare" $beforeHook) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-prepare
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-prepare
    namespace: {{ .Release.Namespace | quote }}
---
{{- /* Under Argo CD, the revision is always 1. There, a change of the StatefulSet makes the Job run again. */}}
{{ include "coracle.job" (list . "prepare" (include "coracle.prepareSpec" .) (include (print .Template.BasePath "/statefulset.yaml") .)) }}
{{- /*
Helm 4 stops waiting if a pod is in a crash loop and all other objects are ready, as a Job is once it runs. So while a release
has such pods and no ready one, a Pod follows the repair, too. Helm waits for its end, since nothing opens its readiness gate.
*/}}
{{- $hasCrashed := false }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $live (not (dig "status" "readyReplicas" 0 $live)) (not (hasPrefix "v3." .Capabilities.HelmVersion.Version)) }}
{{- range until (int $live.spec.replicas) }}
{{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "status" "containerStatuses" list }}
{{- $hasCrashed = or $hasCrashed (gt (int .restartCount) 0) .lastState }}
{{- end }}
{{- end }}
{{- end }}
{{- if $hasCrashed }}
{{- $pod := (include "coracle.prepareSpec" . | fromYaml).template }}
---
apiVersion: v1
kind: Pod
metadata:
  {{- include "coracle.metadata" (list . "prepare" (print "-repair-" .Release.Revision) $pod.metadata) | nindent 2 }}
spec:
  readinessGates:
    - conditionType: coracle/repaired
  {{- toYaml $pod.spec | nindent 2 }}
{{- end }}
{{- if $secrets }}
---
{{- /*
Each sync must notice a deleted Secret, even one that changes nothing. Argo CD runs this hook in a wave after the Role, and
before it changes or prunes anything else. For other tools, it is a Helm hook before the provisioning.
*/}}
{{- $early := dict "argocd.argoproj.io/hook" "Sync" "argocd.argoproj.io/sync-wave" "-1" "helm.sh/hook-weight" "-1" }}
{{- $spec := include "coracle.prepareSpec" . | fromYaml }}
{{- $container := first $spec.template.spec.containers }}
{{- $_ := set $container "args" (append $container.args "--secrets-only") }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coracle.hookMetadata" (list . "prepare" "post-install,post-upgrade" $early) | nindent 2 }}
spec:
  {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- end }}
