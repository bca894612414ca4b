package main

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// The objects in this file are encoded like those of k8s.io/api, whose field numbers they use.

const heartbeatBytes = 485

var (
	namespace   = join("ns-", blank(perDeployment, "namespace", 2))
	application = join("app-", blank(perDeployment, "application", 8))
	replicaSet  = join(application, "-", blank(perDeployment, "template hash", 10))
	podName     = join(replicaSet, "-", blank(serial, "", serialDigits))
	podUID      = blank(perObject, "uid", 36)
	podNode     = join("node-", blank(perObject, "node", 6))

	labels = strings.Fields(`app.kubernetes.io/component app.kubernetes.io/instance app.kubernetes.io/managed-by
		app.kubernetes.io/name app.kubernetes.io/version cost-center helm.sh/chart pod-template-hash team tier`)
	annotations = strings.Fields(`backup.velero.io/backup-volumes checksum/config config.linkerd.io/proxy-cpu-request
		karpenter.sh/do-not-disrupt kubectl.kubernetes.io/default-container kubectl.kubernetes.io/restartedAt
		linkerd.io/inject prometheus.io/port prometheus.io/scrape`)
	downwardVariables = [][2]string{{"K8S_NAMESPACE", "metadata.namespace"}, {"K8S_NODE", "spec.nodeName"}, {"K8S_POD", "metadata.name"}}
	variables         = strings.Fields("DATABASE_DSN FEATURE_FLAGS KAFKA_BROKERS LOG_LEVEL OTEL_EXPORTER_OTLP_ENDPOINT")
	conditions        = strings.Fields("PodReadyToStartContainers Initialized Ready ContainersReady PodScheduled")
)

func pods() *resource {
	return &resource{*root + "/pods/", join(namespace, "/", podName), pod(false), pod(true)}
}

// object wraps an object as the API server does before it stores it.
func object(version, kind string, parts ...any) template {
	return join("k8s\x00", field(1, field(1, version), field(2, kind)), field(2, parts...), field(3), field(4))
}

func each[T any](items []T, encode func(T) template) (all template) {
	for _, item := range items {
		all = join(all, encode(item))
	}
	return all
}

// managed returns a set of managed fields as JSON. A word is a field without children; anything else is JSON already.
func managed(entries ...string) string {
	var members []string
	for _, entry := range entries {
		if strings.HasPrefix(entry, `"`) {
			members = append(members, entry)
			continue
		}
		for _, name := range strings.Fields(entry) {
			members = append(members, `"f:`+name+`":{}`)
		}
	}
	return strings.Join(members, ",")
}

func managedField(name string, children ...string) string {
	return `"f:` + name + `":{".":{},` + managed(children...) + "}"
}

func managedItem(key, value string, children ...string) string {
	return `"k:{\"` + key + `\":\"` + value + `\"}":{".":{},` + managed(children...) + "}"
}

func manager(name, subresource string, entries ...string) template {
	return field(17, field(1, name), field(2, "Update"), field(3, "v1"), timestamp(4, updatedAt), field(6, "FieldsV1"),
		field(7, field(1, "{"+managed(entries...)+"}")), field(8, subresource))
}

func podManagers() template {
	const common = "image imagePullPolicy name terminationMessagePath terminationMessagePolicy"
	var environment, states []string
	for _, variable := range downwardVariables {
		environment = append(environment, managedItem("name", variable[0], "name", managedField("valueFrom", "fieldRef")))
	}
	for _, name := range variables {
		environment = append(environment, managedItem("name", name, "name value"))
	}
	for _, name := range conditions {
		states = append(states, managedItem("type", name, "lastProbeTime lastTransitionTime observedGeneration status type"))
	}
	container := []string{managedField("env", environment...), common,
		managedField("resources", managedField("limits", "memory"), managedField("requests", "cpu memory")),
		managedField("readinessProbe", "failureThreshold", managedField("httpGet", "path port scheme"), "periodSeconds"),
		managedField("volumeMounts", managedItem("mountPath", "/etc/settings", "mountPath name"))}

	return join(
		manager("kube-controller-manager", "",
			managedField("metadata", managedField("annotations", annotations...), "generateName",
				managedField("labels", labels...), "ownerReferences"),
			managedField("spec",
				managedField("containers", managedItem("name", "server", container...), managedItem("name", "proxy", container...)),
				"dnsPolicy enableServiceLinks",
				managedField("initContainers", managedItem("name", "migrate", "command", common),
					managedItem("name", "warm-up", "command", common)),
				"imagePullSecrets priorityClassName readinessGates restartPolicy runtimeClassName schedulerName securityContext",
				"terminationGracePeriodSeconds tolerations topologySpreadConstraints",
				managedField("volumes", managedItem("name", "settings", managedField("configMap", "defaultMode name"), "name")))),
		manager("kubelet", "status", managedField("status", managedField("conditions", states...),
			"containerStatuses hostIP hostIPs initContainerStatuses observedGeneration phase podIP podIPs startTime")))
}

func image(container string) template {
	return join("registry.example.com/", application, "@sha256:", blank(perDeployment, container, 64))
}

func mounts(number protowire.Number) template {
	return join(field(number, field(1, "settings"), integer(2, 0), field(3, "/etc/settings")),
		field(number, field(1, "kube-api-access"), integer(2, 1), field(3, "/var/run/secrets/kubernetes.io/serviceaccount")))
}

func container(name string, parts ...any) template {
	return join(field(1, name), field(2, image(name)), join(parts...), mounts(9), field(13, "/dev/termination-log"),
		field(14, "IfNotPresent"), integer(16, 0), integer(17, 0), integer(18, 0), field(20, "File"))
}

func quantity(number protowire.Number, name, amount string) template {
	return field(number, field(1, name), field(2, field(1, amount)))
}

func podSpec(node template) template {
	return field(2,
		field(1, field(1, "settings"), field(2, field(19, field(1, field(1, application)), integer(3, 0o644)))),
		field(1, field(1, "kube-api-access"), field(2, field(26,
			field(1, field(4, integer(2, 3607), field(3, "token"))),
			field(1, field(3, field(1, field(1, "kube-root-ca.crt")), field(2, field(1, "ca.crt"), field(2, "ca.crt"))))))),
		each([]string{"server", "proxy"}, func(name string) template {
			return field(2, container(name,
				each(downwardVariables, func(variable [2]string) template {
					return field(7, field(1, variable[0]), field(2), field(3, field(1, field(1, "v1"), field(2, variable[1]))))
				}),
				each(variables, func(variable string) template {
					return field(7, field(1, variable), field(2, blank(perDeployment, name+variable, 33)))
				}),
				field(8, quantity(1, "memory", "512Mi"), quantity(2, "cpu", "250m"), quantity(2, "memory", "256Mi")),
				field(11, field(1, field(2, field(1, "/readyz"), field(2, integer(2, 8080)), field(4, "HTTP"))), integer(4, 10))))
		}),
		field(3, "Always"), integer(4, 30), field(6, "ClusterFirst"), field(8, "default"), field(9, "default"), field(10, node),
		field(15, field(1, "registry-pull-credentials")), field(19, "default-scheduler"),
		each([]string{"migrate", "warm-up"}, func(name string) template {
			return field(20, container(name, field(3, "/usr/local/bin/"+name), field(4, "--wait=5m"), field(4, "--config=/etc/settings/"+name+".yaml")))
		}),
		each([]string{"not-ready", "unreachable"}, func(taint string) template {
			return field(22, field(1, "node.kubernetes.io/"+taint), field(2, "Exists"), field(4, "NoExecute"), integer(5, 300))
		}),
		field(24, "business-critical"), field(28, field(1, "target-health.elbv2.k8s.aws/ingress")), field(29, "gvisor"),
		field(31, "PreemptLowerPriority"),
		field(33, integer(1, 1), field(2, "topology.kubernetes.io/zone"), field(3, "ScheduleAnyway")))
}

func runningStatus() template {
	hostIP, podIP := join("10.0.", blank(perObject, "host", 6)), join("10.", blank(perObject, "address", 9))
	status := func(name string, state, id template) template {
		return join(field(1, name), field(2, state), integer(4, 1), field(6, "sha256:", blank(perDeployment, name+" config", 64)),
			field(7, image(name)), field(8, "containerd://", id), integer(9, 1), quantity(10, "cpu", "250m"), quantity(10, "memory", "256Mi"))
	}
	return field(3, field(1, "Running"),
		each(conditions, func(name string) template {
			return field(2, field(1, name), field(2, "True"), field(3), timestamp(4, updatedAt), field(5), field(6))
		}),
		field(5, hostIP), field(6, podIP), timestamp(7, createdAt),
		each([]string{"proxy", "server"}, func(name string) template {
			lastState := field(3, field(3, integer(1, 137), field(3, "OOMKilled"), timestamp(6, updatedAt),
				field(7, "containerd://", blank(perVersion, name+" before", 64))))
			return field(8, status(name, field(2, timestamp(1, updatedAt)), blank(perVersion, name, 64)), lastState, mounts(12))
		}),
		field(9, "Burstable"),
		each([]string{"migrate", "warm-up"}, func(name string) template {
			return field(10, status(name, field(3, integer(1, 0), field(3, "Completed")), blank(perObject, name, 64)))
		}),
		field(12, field(1, podIP)), field(16, field(1, hostIP)))
}

// pod returns a pod of a deployment, with two containers and two init containers.
func pod(running bool) template {
	pairs := func(number protowire.Number, keys []string) template {
		return each(keys, func(key string) template {
			return field(number, field(1, key), field(2, blank(perDeployment, key, 17)))
		})
	}
	metadata := field(1, field(1, podName), field(2, replicaSet, "-"), field(3, namespace), field(5, podUID), integer(7, 1),
		timestamp(8, createdAt), pairs(11, labels), pairs(12, annotations),
		field(13, field(1, "ReplicaSet"), field(3, replicaSet), field(4, blank(perDeployment, "owner", 36)), field(5, "apps/v1")),
		podManagers())
	if running {
		return object("v1", "Pod", metadata, podSpec(podNode), runningStatus())
	}
	return object("v1", "Pod", metadata, podSpec(template{}), field(3, field(1, "Pending"), field(9, "Burstable")))
}

func events() *resource {
	name := join(replicaSet, ".", blank(serial, "", serialDigits))
	event := object("v1", "Event",
		field(1, field(1, name), field(3, namespace), field(5, blank(perObject, "event", 36)), timestamp(8, createdAt),
			manager("kube-scheduler", "", "count firstTimestamp involvedObject lastTimestamp message reason source type")),
		field(2, field(1, "Pod"), field(2, namespace), field(3, podName), field(4, podUID), field(5, "v1")),
		field(3, "Scheduled"), field(4, "Successfully assigned ", namespace, "/", podName, " to ", podNode),
		field(5, field(1, "default-scheduler")), timestamp(6, createdAt), timestamp(7, createdAt), integer(8, 1), field(9, "Normal"))
	return &resource{*root + "/events/", join(namespace, "/", name), event, event}
}

// nodeLeases are the Lease objects that kubelets renew as their heartbeat.
func nodeLeases() *resource {
	name := join("node-", blank(serial, "", serialDigits))
	lease := func(holder template) template {
		return object("coordination.k8s.io/v1", "Lease",
			field(1, field(1, name), field(3, "kube-node-lease"), field(5, blank(perObject, "lease", 36)), timestamp(8, createdAt),
				field(13, field(1, "Node"), field(3, name), field(4, blank(perObject, "node", 36)), field(5, "v1")),
				manager("kubelet", "", managedField("metadata", "ownerReferences"),
					managedField("spec", "holderIdentity leaseDurationSeconds renewTime"))),
			field(2, field(1, holder), integer(2, 40), timestamp(4, updatedAt)))
	}
	padded := lease(join(name, blank(perObject, "holder", heartbeatBytes-len(lease(name).bytes))))
	return &resource{*root + "/leases/kube-node-lease/", name, padded, padded}
}
