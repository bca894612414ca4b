storageClass: local-path
