# The size isn't part of the pod template, so that a change of it restarts no pod. Change it together with `replicas`.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coracle.metadata" (list . "member" "") | nindent 2 }}
  {{- /* It tells the next install how many of the kept volumes belong to members: see checks.yaml. */}}
  annotations:
    helm.sh/resource-policy: keep
data:
  size: {{ quote .Values.replicaCount }}
