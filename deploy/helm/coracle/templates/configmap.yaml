# The size isn't part of the pod template, so that a change of it restarts no pod. Change it together with `replicas`.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- /* It tells the next install how many of the kept volumes belong to members: see checks.yaml. */}}
  {{- include "coracle.metadata" (list . "member" "" (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) | nindent 2 }}
data:
  size: {{ quote .Values.replicaCount }}
{{- if include "coracle.isPersistent" . }}
---
# Gets the key `had-data` once a pod has been ready. From then on, empty volumes start no new cluster unasked.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- /* The Job "prepare" writes that key, and must not be able to change the size. So this is another object. */}}
  {{- include "coracle.metadata" (list . "member" "-had-data" (dict "annotations" (include "coracle.keepAnnotations" . | fromYaml))) | nindent 2 }}
{{- end }}
