{{- /*
Removes the members that the StatefulSet is about to lose. It is rendered in each revision, because a rollback runs the
stored hooks of its target. It runs before the revision's other objects exist, and Argo CD even runs it before the first
install. So it needs no service account, and its Secrets are optional.
*/ -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coracle.metadata" (list . "scale" "-scale") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ if not (include "coracle.switchesTls" .) }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # If Helm has given up, this Job must not remove members later.
  activeDeadlineSeconds: 290
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "coracle.podLabels" (list . "scale") | nindent 8 }}
      {{- with .Values.jobs.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      {{- include "coracle.podSettings" . | nindent 6 }}
      containers:
        - name: scale
          {{- include "coracle.containerSettings" . | nindent 10 }}
          args: [k8s, scale, {{ quote .Values.replicaCount }}, --previous=$(PREVIOUS_SIZE)]
          env:
            - name: PREVIOUS_SIZE
              valueFrom:
                configMapKeyRef:
                  name: {{ include "coracle.fullname" . }}
                  key: size
                  optional: true
            {{- include "coracle.clientEnv" . | nindent 12 }}
          resources:
            {{- toYaml .Values.jobs.resources | nindent 12 }}
          volumeMounts:
            - name: secrets
              mountPath: /etc/coracle
              readOnly: true
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              {{- include "coracle.rootFiles" (list . true) | nindent 14 }}
