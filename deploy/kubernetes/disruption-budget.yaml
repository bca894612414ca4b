# Generated from deploy/helm/coracle by `./dev generate`. deploy/README.md explains how to use it.
# A quorum must stay up while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coracle
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: coracle
    app.kubernetes.io/name: coracle
    app.kubernetes.io/version: 0.12.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "coracle"
      app.kubernetes.io/instance: "coracle"
      app.kubernetes.io/component: member
