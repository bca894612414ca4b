# Two services: coracle-peers gives each pod a name by which the other nodes find it, and coracle is for clients.
apiVersion: v1
kind: Service
metadata:
  name: coracle-peers
  labels:
    app: coracle
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, since they become ready only after they have bootstrapped the cluster.
  publishNotReadyAddresses: true
  selector:
    app: coracle
  ports:
    - name: rpc
      port: 6666
      targetPort: rpc
    - name: api
      port: 7777
      targetPort: api
---
apiVersion: v1
kind: Service
metadata:
  name: coracle
  labels:
    app: coracle
spec:
  selector:
    app: coracle
  ports:
    - name: api
      port: 7777
      targetPort: api
