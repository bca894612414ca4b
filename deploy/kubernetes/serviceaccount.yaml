# Generated from deploy/helm/coracle by `./dev generate`. deploy/README.md explains how to use it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: coracle
  labels:
    app.kubernetes.io/component: member
    app.kubernetes.io/instance: coracle
    app.kubernetes.io/name: coracle
    app.kubernetes.io/version: 0.12.0
automountServiceAccountToken: false
