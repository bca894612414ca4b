{{- /* Rejects combinations of values that values.schema.json can't explain well. This file renders nothing. */}}

{{- with .Values.tls }}
{{- if and .enabled (eq (empty .existingSecret) (not .certManager.enabled)) }}
{{- fail "tls.enabled needs either tls.existingSecret or tls.certManager.enabled" }}
{{- end }}
{{- if and (not .enabled) .clientCertAuth }}
{{- fail "tls.clientCertAuth needs tls.enabled" }}
{{- end }}
{{- end }}

{{- /* The members would exit, or reject all clients. Members always have credentials for each other. */}}
{{- $hasCredentials := or .Values.auth.enabled .Values.tls.clientCertAuth }}
{{- if not (or .Values.trustedNetwork (and .Values.tls.enabled $hasCredentials)) }}
{{- $risk := $hasCredentials | ternary "clients would send their passwords and data in clear text" "whoever reaches port 2379 could read and change everything" }}
{{- $needed := .Values.tls.enabled | ternary list (list "tls.enabled=true with tls.certManager.enabled=true or tls.existingSecret") }}
{{- $needed = $hasCredentials | ternary $needed (append $needed "auth.enabled=true or tls.clientCertAuth=true") }}
{{- fail (printf "%s. Either set %s. Or, if you trust the network and all that can reach the pods, set trustedNetwork=true, which switches nothing off, and keeps the clients of an existing release working. See 'TLS or a trusted network' in docs/guides/kubernetes.md" $risk (join ", and " $needed)) }}
{{- end }}

{{- if and .Values.auth.rootPassword .Values.auth.existingSecret }}
{{- fail "set either auth.rootPassword or auth.existingSecret" }}
{{- end }}

{{- /* The chart would still manage that Secret for its other key, so Helm would delete this key from it. */}}
{{- $name := include "coracle.fullname" . }}
{{- $existing := list .Values.auth.existingSecret .Values.clusterSecret.existingSecret }}
{{- if and (has $name $existing) (has "" $existing) }}
{{- fail (printf "the Secret %s is this release's own, and is reused anyway; set both auth.existingSecret and clusterSecret.existingSecret, or neither" $name) }}
{{- end }}

{{- $names := list }}
{{- range .Values.users }}
{{- if eq .name "root" }}
{{- fail "users: root is configured in `auth`" }}
{{- else if has .name $names }}
{{- fail (printf "users: %s is listed twice" .name) }}
{{- else if and .password .existingSecret }}
{{- fail (printf "users: give %s either password or existingSecret" .name) }}
{{- else if not (or .existingSecret (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" .name)) }}
{{- fail (printf "users: %s can't be part of a Secret's name; give this user an existingSecret" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}

{{- if and (not (include "coracle.usesApi" .)) (include "coracle.secretsForJob" . | fromJsonArray) }}
{{- fail "this tool can't read the cluster, and rbac.create is off, so nothing can generate passwords; set auth.existingSecret, clusterSecret.existingSecret, and each user's existingSecret" }}
{{- end }}

{{- /* A new password for existing data would lock out its owner. Claims that the chart hasn't created may be empty. */}}
{{- $liveSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $firstClaim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
{{- if or $liveSet (eq (dig "metadata" "labels" "app.kubernetes.io/component" "" $firstClaim) "member") }}
{{- if not (or .Values.auth.existingSecret .Values.auth.rootPassword (lookup "v1" "Secret" .Release.Namespace $name | dig "data" "root-password" "")) }}
{{- fail (printf "the Secret %s lacks root's password, and the release's data wouldn't accept a new one. Set auth.existingSecret or auth.rootPassword; any password will do if there is no data. If it is lost, and a pod still runs, first choose another: kubectl -n %s exec -it %s-0 -- coracle user passwd root" $name .Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- $declared := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-users") }}
{{- $provisioned := dig "data" "provision.json" "" $declared }}
{{- range .Values.users }}
{{- $secret := include "coracle.userSecret" (list $ .) }}
{{- if and (contains (printf "\"name\":%q" .name) $provisioned) (not (or .password .existingSecret (lookup "v1" "Secret" $.Release.Namespace $secret | dig "data" "password" ""))) }}
{{- fail (printf "users: the Secret %s is missing, and a new password would lock out the clients of %s; give this user a password or an existingSecret" $secret .name) }}
{{- end }}
{{- end }}

{{- $prefixes := list }}
{{- range .Values.quotas }}
{{- if not (or (hasKey . "bytes") (hasKey . "keys")) }}
{{- fail (printf "quotas: %s needs bytes or keys" .prefix) }}
{{- else if contains "*" (trimSuffix "*/" .prefix) }}
{{- fail (printf "quotas: %s may have a * only at its end, as in /tenants/*/" .prefix) }}
{{- else if has .prefix $prefixes }}
{{- fail (printf "quotas: %s is listed twice" .prefix) }}
{{- end }}
{{- $prefixes = append $prefixes .prefix }}
{{- end }}

{{- if and .Values.service.nodePort (eq .Values.service.type "ClusterIP") }}
{{- fail "service.nodePort needs the service.type NodePort or LoadBalancer" }}
{{- end }}

{{- if and (not (include "coracle.isPersistent" .)) (eq (int .Values.replicaCount) 2) }}
{{- fail "without persistence, two members lose their quorum for good when a pod is replaced; set replicaCount to 1, or to 3 or more" }}
{{- end }}

{{- if and (include "coracle.hasAssignedIds" .) (dig "enabled" false (default dict .Values.volumePermissions)) }}
{{- fail "volumePermissions.enabled needs root and a fixed user ID, so it doesn't work with OpenShift's assigned IDs" }}
{{- end }}

{{- if and .Values.archive.keySecret .Values.archive.noEncryption }}
{{- fail "archive.keySecret and archive.noEncryption are mutually exclusive" }}
{{- end }}

{{- with .Values.restore }}
{{- if and .from (eq (hasPrefix "s3://" .from) (not (empty .existingClaim))) }}
{{- fail "restore.from must be either s3://BUCKET/PREFIX, or a path within restore.existingClaim" }}
{{- end }}
{{- if and (not .from) (or .existingClaim .time) }}
{{- fail "restore.existingClaim and restore.time need restore.from; without it, the cluster would start empty" }}
{{- end }}
{{- end }}

{{- if and .Values.metrics.prometheusRule.enabled (not .Values.metrics.serviceMonitor.enabled) }}
{{- fail "metrics.prometheusRule.enabled needs metrics.serviceMonitor.enabled, whose job the alerts select" }}
{{- end }}

{{- /*
An install removes no member. With fewer pods than before, the cluster may have no quorum. If pod 0 has lost its volume, it
might even start a second cluster, since it doesn't see the pods that have the data.
*/}}
{{- if .Release.IsInstall }}
{{- $before := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "size" "0" | int }}
{{- if gt $before (int .Values.replicaCount) }}
{{- range until $before }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}
{{- fail (printf "data-%s-%d belongs to a cluster of %d members; install with replicaCount=%d and then scale down, or delete all its volumes" $name . $before $before) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The hook that removes members connects with the new settings to pods that still have the old ones. */}}
{{- if include "coracle.switchesTls" . }}
{{- if lt (int .Values.replicaCount) (int $liveSet.spec.replicas) }}
{{- fail "one upgrade can't both switch TLS and lower replicaCount; make two upgrades" }}
{{- end }}
{{- end }}
