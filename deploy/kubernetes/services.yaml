# Generated from deploy/helm/coracle by `./dev generate`. deploy/README.md explains how to use it.
# Gives each pod a name, by which the other members find it.
apiVersion: v1
kind: Service
metadata:
  name: coracle-peers
  labels:
    app.kubernetes.io/component: peers
    app.kubernetes.io/instance: coracle
    app.kubernetes.io/name: coracle
    app.kubernetes.io/version: 0.12.0
spec:
  clusterIP: None
  # Pods become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "coracle"
    app.kubernetes.io/instance: "coracle"
    app.kubernetes.io/component: member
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
  name: coracle
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: coracle
    app.kubernetes.io/name: coracle
    app.kubernetes.io/version: 0.12.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "coracle"
    app.kubernetes.io/instance: "coracle"
    app.kubernetes.io/component: member
  ports:
    - name: client
      port: 2379
      targetPort: client
