apiVersion: v2
name: coracle
description: A replicated, strongly consistent key-value store that serves etcd's API
type: application
version: 0.12.0
appVersion: "0.12.0"
kubeVersion: ">=1.26.0-0"
keywords: [coracle, etcd, key-value, raft]
