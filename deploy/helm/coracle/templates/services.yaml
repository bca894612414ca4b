# Gives each pod a name, by which the other members find it.
apiVersion: v1
kind: Service
metadata:
  {{- include "coracle.metadata" (list . "peers" "-peers") | nindent 2 }}
spec:
  clusterIP: None
  # Pods become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "coracle.selectorLabels" (list . "member") | nindent 4 }}
  ports:
    - name: client
      port: 2379
      targetPort: client
    - name: peer
      port: 2380
      targetPort: peer
    - name: metrics
      port: 2381
      targetPort: metrics
---
# Sends clients to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "coracle.metadata" (list . "member" "" (pick .Values.service "annotations")) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  selector:
    {{- include "coracle.selectorLabels" (list . "member") | nindent 4 }}
  ports:
    - name: client
      port: 2379
      targetPort: client
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
