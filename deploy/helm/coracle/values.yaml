# docs/guides/kubernetes.md and docs/reference/chart.md explain how to use these values.
# A comment that begins with "--" is also a row of the table in README.md.

# -- The number of members, from 1 to 7. Three survive the loss of one, and five the loss of two. You can raise or lower the number later.
replicaCount: 3

# A parent chart shares these with all its subcharts.
global:
  # -- Replaces the registry in `image.repository`.
  imageRegistry: ""
  # -- More Secrets for the registry, as names or as `{name: …}`.
  imagePullSecrets: []
  # -- The storage class of the volumes whose own `storageClass` isn't set. Helm leaves the class of an existing release as it is.
  storageClass: ""
  compatibility:
    openshift:
      # -- `force` leaves the user and group IDs to OpenShift, and `auto` does so if it finds OpenShift's API.
      adaptSecurityContext: disabled
# -- The keys of `global` that this chart should ignore, such as `[storageClass]`.
ignoreGlobal: []

image:
  # -- Coracle's image, in a registry that the cluster can pull from.
  repository: localhost/coracle
  # -- Defaults to the chart's `appVersion`.
  tag: ""
  # -- A digest such as `sha256:…`, which takes precedence over the tag.
  digest: ""
  # -- `Always`, `IfNotPresent` or `Never`.
  pullPolicy: IfNotPresent
# -- Secrets for the registry, as `[{name: …}]`.
imagePullSecrets: []

# -- Replaces the chart's name in names and labels. It can't be changed later.
nameOverride: ""
# -- The name of the StatefulSet and of the Service for clients. It can't be changed later.
fullnameOverride: ""
# -- Labels for all objects and pods.
commonLabels: {}
# -- Annotations for all objects, but not for the pods and claims that Kubernetes creates from them.
commonAnnotations: {}
# -- The cluster's DNS domain, for the names in cert-manager's certificate and in the release's notes.
clusterDomain: cluster.local

# -- Lets the members serve clients without TLS, or without credentials. It disables neither TLS nor authentication. Without this value, the chart requires `tls.enabled`, and either `auth.enabled` or `tls.clientCertAuth`.
trustedNetwork: false

auth:
  # -- Clients must log in, and no data is served before authentication is on.
  enabled: true
  # -- Root's first password. It is generated if neither this nor `existingSecret` is set.
  rootPassword: ""
  # -- A Secret with root's password.
  existingSecret: ""
  # -- The key within `existingSecret`.
  existingSecretKey: root-password

clusterSecret:
  # -- A Secret with the cluster secret, which admits members: one line of at least 32 characters. It is generated if this isn't set.
  existingSecret: ""
  # -- The key within `existingSecret`.
  existingSecretKey: cluster-secret

# -- Users, each with `name`, `permissions` and optionally `password`, or `existingSecret` and `existingSecretKey`. A user that the chart has created is deleted when it is removed here.
users: []
#  - name: apisix
#    permissions:
#      - prefix: /apisix
#        access: readwrite   # or read, or write

# -- Quotas, each with `prefix`, and `bytes` or `keys` or both. A quota that the chart has created is deleted when it is removed here.
quotas: []
#  - prefix: /apisix
#    bytes: 1GiB
#    keys: 100000

tls:
  # -- Clients must use TLS. Members always use TLS among themselves. Needs `existingSecret` or `certManager.enabled`.
  enabled: false
  # -- A Secret with `tls.crt`, `tls.key` and `ca.crt`. The members reload it without a restart.
  existingSecret: ""
  # -- Clients must also present a certificate of the CA in `ca.crt`.
  clientCertAuth: false
  certManager:
    # -- cert-manager issues and renews the certificate.
    enabled: false
    # -- The issuer, as `{name: …, kind: …}`. It must provide `ca.crt`. By default, the chart creates a CA for this release.
    issuerRef: {}
    # -- How long the certificate is valid.
    duration: 2160h
    # -- How long before its expiry the certificate is renewed. Members warn about a certificate that expires within 30 days.
    renewBefore: 840h
    # -- Names that the certificate covers in addition to those of the Services and the pods.
    extraDnsNames: []

persistence:
  # -- Stores each member's data on a persistent volume. If false, the data is lost with the pod, which suits only tests. This value can't be changed later.
  enabled: true
  # -- The size of each member's volume: five times the data, plus 1 GB. Kubernetes rejects a later change.
  size: 10Gi
  # -- Defaults to the cluster's default class; `-` means none. Each write waits for an fsync, so SSDs are best.
  storageClass: ""
  # -- Annotations for the volume claims.
  annotations: {}

volumePermissions:
  # -- An init container, which runs as root, gives the volume to the member's user. It is for storage that ignores `fsGroup`.
  enabled: false

# -- Resources of a member. All data is in memory. The current data plus 1.5 times the history should fit into 60 % of the memory limit.
resources:
  requests:
    cpu: 100m
    memory: 512Mi
  limits:
    memory: 2Gi

# -- `debug`, `info`, `warn` or `error`.
logLevel: info
# -- `json` or `text`.
logFormat: json
# -- The addresses or CIDR ranges of an ingress controller, whose `X-Forwarded-For` names the client. Don't list an address that a client could have.
trustedProxies: []
# -- More flags of `coracle serve`, such as `--auto-compaction-retention=1h`.
extraArgs: []
# -- More environment variables for the members.
extraEnv: []
# -- More init containers for the members. They run before a restore, may mount the volume `data`, and need their own `securityContext`.
initContainers: []
# -- More volumes for the members.
extraVolumes: []
# -- Where the members mount `extraVolumes`.
extraVolumeMounts: []
# -- Labels for the members' pods.
podLabels: {}
# -- Annotations for the members' pods. `coracle/replace-lost-data` lets a release that has lost all its volumes start again.
podAnnotations: {}

# -- `soft` prefers a machine for each member, `hard` requires it, and `none` adds no rule.
podAntiAffinity: soft
# -- The members' affinity. If it has `podAntiAffinity`, that replaces the rule from the value `podAntiAffinity`.
affinity: {}
# -- How members are spread. A constraint without a `labelSelector` selects the members' pods.
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
# -- The node selector of all pods.
nodeSelector: {}
# -- The tolerations of all pods.
tolerations: []
# -- The priority class of all pods.
priorityClassName: ""
# -- The DNS policy of all pods.
dnsPolicy: ""
# -- The DNS configuration of all pods. Their search domains must have no wildcard record.
dnsConfig: {}
# -- The security context of all pods.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
# -- The security context of the chart's own containers.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

serviceAccount:
  # -- Creates a service account for the members. It has no permissions, and its token isn't mounted.
  create: true
  # -- Defaults to the StatefulSet's name, or to `default` if none is created.
  name: ""
  # -- For example `eks.amazonaws.com/role-arn`, for a restore from S3.
  annotations: {}

rbac:
  # -- Runs the Job that records that the release has had data, replaces outdated pods that can't start, and generates passwords under Argo CD. Its Role names only this release's objects.
  create: true

service:
  # -- The type of the Service for clients, whose port is 2379.
  type: ClusterIP
  # -- The Service's port on the machines, with the type `NodePort` or `LoadBalancer`. By default, Kubernetes chooses one.
  nodePort: 0
  # -- `PreferClose` keeps clients in their zone while it has a ready member. It needs Kubernetes 1.31; from 1.34 on, use `PreferSameZone` or `PreferSameNode`.
  trafficDistribution: ""
  # -- The Service's annotations.
  annotations: {}

podDisruptionBudget:
  # -- Creates a PodDisruptionBudget, so that only one member is evicted at a time.
  enabled: true

networkPolicy:
  # -- Creates a NetworkPolicy. Only members then reach the peer port, and `clients` and `metrics` say who reaches the other two ports.
  enabled: false
  # -- Who reaches port 2379 besides the release's own pods, as `from` of a NetworkPolicy. The default is the release's namespace.
  clients:
    - podSelector: {}
  # -- Who reaches port 2381, which serves metrics and health. The default is all namespaces.
  metrics:
    - namespaceSelector: {}

metrics:
  # -- The address of port 2381, for probes and metrics. Use `[::]` if pods have IPv6 addresses only.
  listenHost: 0.0.0.0
  serviceMonitor:
    # -- Creates a ServiceMonitor for the Prometheus Operator.
    enabled: false
    # -- The labels by which your Prometheus selects it.
    labels: {}
    # -- The scrape interval.
    interval: 15s
  prometheusRule:
    # -- Creates a PrometheusRule with Coracle's alerts, for this release. Needs the ServiceMonitor.
    enabled: false
    # -- The labels by which your Prometheus selects it.
    labels: {}
  dashboard:
    # -- Creates a ConfigMap with the dashboard, for Grafana's sidecar.
    enabled: false
    # -- The labels by which the sidecar selects it.
    labels:
      grafana_dashboard: "1"

archive:
  # -- Runs the archiver, which backs up each change within seconds.
  enabled: false
  # -- `s3://BUCKET/PREFIX`. Without it, the archive is the directory `archive` on a volume.
  url: ""
  # -- The retention: by default, each point in time for seven days, and a base backup for each of four weeks.
  keep: 7d,4w
  # -- A Secret whose key `key` encrypts the archive. Keep a copy of it outside the cluster.
  keySecret: ""
  # -- Allows a new archive in S3 without `keySecret`. Everyone who can read the bucket can then read all data.
  noEncryption: false
  s3:
    # -- The URL of a server other than Amazon's.
    endpoint: ""
    # -- The bucket's region.
    region: ""
    # -- A Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Without it, the service account's role is used.
    existingSecret: ""
    # -- A Secret with the server's CA in `ca.crt`.
    caSecret: ""
  persistence:
    # -- The size of the archive's volume, which an uninstall keeps.
    size: 20Gi
    # -- Defaults to the cluster's default class; `-` means none.
    storageClass: ""
    # -- The access modes of the archive's volume.
    accessModes: [ReadWriteOnce]
    # -- An existing volume claim for the archive, instead of a new one.
    existingClaim: ""
  serviceAccount:
    # -- Creates a service account for the archiver.
    create: true
    # -- Defaults to the archiver's name, or to `default` if none is created.
    name: ""
    # -- For example `eks.amazonaws.com/role-arn`.
    annotations: {}
  # -- More flags of `coracle archive`, such as `--new-timeline=2`.
  extraArgs: []
  # -- More environment variables for the archiver.
  extraEnv: []
  # -- Annotations for the archiver's pod.
  podAnnotations: {}
  # -- The archiver's resources.
  resources:
    requests:
      cpu: 20m
      memory: 128Mi

restore:
  # -- What a new cluster starts from: `s3://BUCKET/PREFIX`, or the path of an archive, a backup or etcd's snapshot within `existingClaim`.
  from: ""
  # -- The volume claim that contains the path in `restore.from`. Each member's pod mounts it.
  existingClaim: ""
  # -- Restores an archive to this time, such as `2026-12-24T14:02:00Z`. The default is its newest state.
  time: ""
  # -- Keeps the revisions, so that watches resume. Use it only if nothing was written after the snapshot.
  keepRevisions: false
  # -- Drops the restored users and roles. If you keep them, the values in `auth` must have the restored root's password. Set this value if the backup was saved without its users, and `auth.enabled` is false.
  withoutUsers: false
  # -- A Secret whose key `key` decrypts the archive.
  keySecret: ""
  s3:
    # -- The URL of a server other than Amazon's.
    endpoint: ""
    # -- The bucket's region.
    region: ""
    # -- A Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Without it, the role of `serviceAccount` is used.
    existingSecret: ""
    # -- A Secret with the server's CA in `ca.crt`.
    caSecret: ""
  # -- More flags of `coracle restore`, such as `--revision=N` or `--timeline=N`.
  extraArgs: []
  # -- More environment variables for the restore.
  extraEnv: []

jobs:
  # -- Labels for the pods of the Jobs and of `helm test`.
  podLabels: {}
  # -- Annotations for the pods of the Jobs and of `helm test`, for example to keep a service mesh's sidecar out.
  podAnnotations: {}
  # -- Resources of the pods of the Jobs and of `helm test`.
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 128Mi
