# Generated from deploy/helm/coracle by `./dev generate`. deploy/README.md explains how to use it.
# The size isn't part of the pod template, so that a change of it restarts no pod. Change it together with `replicas`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: coracle
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: coracle
    app.kubernetes.io/name: coracle
    app.kubernetes.io/version: 0.12.0
data:
  size: "3"
---
# Gets the key `had-data` once a pod has been ready. From then on, empty volumes start no new cluster unasked.
apiVersion: v1
kind: ConfigMap
metadata:
  name: coracle-had-data
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: coracle
    app.kubernetes.io/name: coracle
    app.kubernetes.io/version: 0.12.0
