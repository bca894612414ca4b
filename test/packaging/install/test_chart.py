#!/usr/bin/env python3
"""Tests the Helm chart and the plain manifests by rendering them, and by giving the binary what its containers would get.
test/compat/kubernetes/test_helm.py runs the chart on a cluster."""

# suite: nightly
# needs: helm promtool python3-yaml

import base64
import functools
import http.client
import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import threading
import unittest.mock

from support import cluster as e2e
from support.archiver import encoded
from support.guide import Page
from tools import manifests

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
CHART = manifests.CHART
PROMTOOL = shutil.which("promtool") or REPOSITORY / "build/promtool/usr/bin/promtool"
# Debian's python3-yaml is for Debian's interpreter, which may not be the one that runs this test.
PYTHONS = sys.executable, "/usr/bin/python3"
YAML_PYTHON = next(python for python in PYTHONS if subprocess.run([python, "-c", "import yaml"], capture_output=True).returncode == 0)
TO_JSON = "import json, sys, yaml; json.dump(list(yaml.load_all(sys.stdin, getattr(yaml, 'CSafeLoader', yaml.SafeLoader))), sys.stdout)"

APP = {"name": "app", "permissions": [{"prefix": "/app/", "access": "readwrite"}]}
S3 = {"endpoint": "https://s3.example.org", "region": "north", "existingSecret": "own-s3", "caSecret": "own-s3-ca"}
OWN_SECRETS = {"auth": {"existingSecret": "own-root", "existingSecretKey": "pw"}, "clusterSecret": {"existingSecret": "own-cluster"}}
MONITORING = {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}, "dashboard": {"enabled": True}}

# Between them, these take each branch of the templates. The names of objects that the user brings begin with "own".
RELEASES = {
    "default": {},
    "open": {"auth": {"enabled": False}, "replicaCount": 1, "podAntiAffinity": "none", "podDisruptionBudget": {"enabled": False}},
    "larger": {"replicaCount": 7},
    "gitops": {
        **OWN_SECRETS,
        "users": [{**APP, "name": "App_1", "existingSecret": "own-app", "existingSecretKey": "pw"}],
        "trustedNetwork": False,
        "tls": {"enabled": True, "existingSecret": "own-tls", "clientCertAuth": True},
        "archive": {"enabled": True, "url": "s3://b/new", "s3": S3, "keySecret": "own-key", "serviceAccount": {"annotations": {"role": "r"}}},
        "restore": {"from": "s3://b/old", "s3": S3, "keySecret": "own-key", "time": "2026-12-24T14:02:00Z", "withoutUsers": True},
        "networkPolicy": {"enabled": True, "clients": [], "metrics": []},
        "serviceAccount": {"create": False, "name": "own-account"},
        "podAntiAffinity": "hard",
        "persistence": {"storageClass": "-"},
        "image": {"digest": "sha256:" + "0" * 64},
    },
    "everything": {
        "users": [APP, {**APP, "name": "other", "password": "given"}],
        "quotas": [{"prefix": "/app/", "bytes": "2Gi", "keys": 10_000_000}],
        "trustedNetwork": False,
        "tls": {"enabled": True, "certManager": {"enabled": True}},
        "archive": {"enabled": True, "extraArgs": ["--new-timeline=2"]},
        "restore": {"from": "last.db", "existingClaim": "own-snapshot", "keepRevisions": True},
        "networkPolicy": {"enabled": True},
        "metrics": MONITORING,
        "commonLabels": {"team": "a", "app.kubernetes.io/component": "member"},
        "podLabels": {"raft-cluster/id": "wrong"},
        "commonAnnotations": {"owner": "a"},
        "jobs": {"podAnnotations": {"sidecar.istio.io/inject": "false"}, "podLabels": {"egress": "api"}},
        "service": {"type": "NodePort", "nodePort": 32379, "trafficDistribution": "PreferClose"},
        "imagePullSecrets": [{"name": "own-registry"}],
        "nodeSelector": {"disk": "ssd"},
        "dnsConfig": {"options": [{"name": "timeout", "value": "1"}]},
        "trustedProxies": ["10.1.0.0/16", "fd00::7"],
        "extraArgs": ["--auto-compaction-retention=1h"],
    },
}


def parse_yaml(text):
    output = subprocess.run([YAML_PYTHON, "-c", TO_JSON], input=text, stdout=subprocess.PIPE, text=True, check=True).stdout
    return [document for document in json.loads(output) if document]


def helm(*arguments, values, is_complete=False):
    """Unless the values are complete, they are added to the least that the chart accepts."""
    values = values if is_complete else {"trustedNetwork": True, **values}
    return subprocess.run(["helm", *arguments, "--values=-"], input=json.dumps(values), capture_output=True, text=True)


def render(values, *flags, name="coracle", namespace="shop"):
    """Returns {(kind, name): object}."""
    result = helm("template", name, CHART, f"--namespace={namespace}", *flags, values=values)
    assert result.returncode == 0, result.stderr
    documents = parse_yaml(result.stdout)
    objects = {(document["kind"], document["metadata"]["name"]): document for document in documents}
    assert len(objects) == len(documents), "two objects have one name"
    return objects


@functools.cache
def release(name):
    """Renders as Argo CD does, without `lookup`."""
    return render(RELEASES[name])


def pods(objects):
    """Returns {name of the workload: its pod}."""
    kinds = "StatefulSet", "Deployment", "Job", "Pod"
    return {name: found["spec"].get("template", found) for (kind, name), found in objects.items() if kind in kinds}


def all_pods():
    return [(release(name), workload, pod) for name in RELEASES for workload, pod in pods(release(name)).items()]


def containers(pod):
    return pod["spec"].get("initContainers", []) + pod["spec"]["containers"]


def selected(objects, labels):
    return {name for name, pod in pods(objects).items() if labels.items() <= pod["metadata"]["labels"].items()}


def mounted_files(objects, pod, container):
    """Returns {path: the source in a projected volume}."""
    volumes, files = {volume["name"]: volume for volume in pod["spec"].get("volumes", [])}, {}
    for mount in container.get("volumeMounts", []):
        for source in volumes.get(mount["name"], {}).get("projected", {}).get("sources", []):
            (settings,) = source.values()
            paths = [item["path"] for item in settings["items"]] if "items" in settings else objects["ConfigMap", settings["name"]]["data"]
            for path in paths:
                assert f"{mount['mountPath']}/{path}" not in files, f"{path} has two sources"
                files[f"{mount['mountPath']}/{path}"] = source
    return files


def hooks(objects, job):
    return objects["Job", job]["metadata"]["annotations"]["helm.sh/hook"].split(",")


def job(objects, component):
    """Returns the name of the Job that isn't a hook."""
    (name,) = [name for kind, name in objects if kind == "Job" and re.search(rf"-{component}-[0-9a-f]{{8}}$", name)]
    return name


def rendered_secrets(objects):
    found = {name: secret["data"] for (kind, name), secret in objects.items() if kind == "Secret"}
    return {(name, key): base64.b64decode(value).decode() for name, data in found.items() for key, value in data.items() if key != "username"}


def secrets(objects):
    """Also has those that the Job would generate."""
    (container,) = containers(pods(objects)[job(objects, "prepare")])
    wanted = json.loads(container["args"][-1].removeprefix("--secrets="))
    return rendered_secrets(objects) | {(secret["metadata"]["name"], secret["key"]): secret["key"].ljust(32, "x") for secret in wanted}


def examples():
    """Returns the chart's values that the manual shows as YAML. Those within commands are run on a cluster. The last two are complete."""
    manual = "".join(page.read_text() for page in sorted(REPOSITORY.glob("docs/*/*.md")))
    blocks = re.findall(r"```yaml\n# Coracle's values\n(.*?)```", manual, re.S)
    gitops = "---\n".join(re.findall(r"```yaml\n(apiVersion: .*?)```", (REPOSITORY / "docs/guides/kubernetes.md").read_text(), re.S))
    application, *_, helm_release = parse_yaml(gitops)
    return [*parse_yaml("---\n".join(blocks)), application["spec"]["source"]["helm"]["valuesObject"], helm_release["spec"]["values"]]


class FilesTest(e2e.TestCase):
    def test_lint(self):
        result = helm("lint", "--strict", CHART, values=RELEASES["everything"])
        self.assertEqual(result.returncode, 0, result)

    def test_generated_files_are_current(self):
        expected = manifests.generated_files()
        paths = {*expected, *REPOSITORY.glob("deploy/kubernetes/*")}
        self.assertEqual([path for path in paths if not path.exists() or path.read_text() != expected.get(path)], [], "run ./dev generate")

    def test_the_plain_manifests_need_only_the_documented_secrets(self):
        text = "---\n".join(path.read_text() for path in REPOSITORY.glob("deploy/kubernetes/*"))
        objects = {(found["kind"], found["metadata"]["name"]): found for found in parse_yaml(text)}
        self.assertEqual({kind for kind, _ in objects}, {"ConfigMap", "PodDisruptionBudget", "Service", "ServiceAccount", "StatefulSet"})
        self.assertNotRegex(text, r"placeholder|Helm|helm\.sh|argocd|TRUSTED_NETWORK")
        (pod,) = pods(objects).values()
        sources = [source["secret"] for source in mounted_files(objects, pod, *containers(pod)).values() if "secret" in source]
        block = Page(None, "guides/kubernetes", "Without Helm").block("kubectl apply")
        commands = re.findall(r"kubectl create secret generic (\S+) ((?:.*\\\n)*.*)", block)
        documented = {(name, key) for name, flags in commands for key in re.findall(r"--from-(?:literal|file)=([a-z.-]+)", flags)}
        self.assertEqual({(source["name"], source["items"][0]["key"]) for source in sources}, documented)

    def test_each_value_is_in_the_table(self):
        documented = {name for name, _, _ in manifests.documented_values()}

        def undocumented(name, value):
            if name in documented:
                return []
            if not isinstance(value, dict) or not value:
                return [name]
            return [missing for key, inner in value.items() for missing in undocumented(f"{name}.{key}".lstrip("."), inner)]

        self.assertEqual(undocumented("", *parse_yaml((CHART / "values.yaml").read_text())), [])

    def test_the_examples_of_the_docs_are_accepted(self):
        self.assertGreater(len(all_values := examples()), 4)
        for values in all_values:
            result = helm("template", CHART, values=values, is_complete=values in all_values[-2:] or "tls" in values)
            self.assertEqual(result.returncode, 0, (values, result.stderr))

    def test_the_command_of_the_chart_s_readme_is_accepted(self):
        (command,) = re.findall(r"(?m)^helm install (.*) --wait$", (CHART / "README.md").read_text())
        e2e.run("env", "-C", REPOSITORY, "helm", "template", *command.split())

    def test_the_version_is_the_project_s(self):
        (chart,) = parse_yaml((CHART / "Chart.yaml").read_text())
        (version,) = re.findall(r"^    version: '(.*)',$", (REPOSITORY / "meson.build").read_text(), re.M)
        self.assertEqual((chart["version"], chart["appVersion"]), (version, version))


class ValuesTest(e2e.TestCase):
    def test_it_needs_tls_and_credentials_or_a_trusted_network(self):
        tls, no_auth = {"enabled": True, "existingSecret": "own-tls"}, {"auth": {"enabled": False}}
        for values, missing in [
            ({}, ["tls.enabled=true"]),
            ({"trustedNetwork": None}, ["tls.enabled=true"]),  # as after --reuse-values from a chart without this value
            (no_auth, ["tls.enabled=true", "auth.enabled=true"]),
            ({**no_auth, "tls": tls}, ["auth.enabled=true"]),
            ({"tls": tls}, []),
            ({**no_auth, "tls": {**tls, "clientCertAuth": True}}, []),
        ]:
            result = helm("template", CHART, values=values, is_complete=True)
            self.assertEqual(result.returncode != 0, bool(missing), result)
            self.assertEqual(re.findall(r"(?:tls|auth)\.enabled=true", result.stderr), missing)
            self.assertEqual("trustedNetwork=true" in result.stderr, bool(missing))
            self.assertNotIn("TRUSTED_NETWORK", result.stdout)

    def test_a_trusted_network_only_adds_a_variable(self):
        """The previous release would reject a flag."""
        closed, trusted = (pods(render({**RELEASES["gitops"], "trustedNetwork": value}))["coracle"] for value in (False, True))
        trusted["spec"]["containers"][0]["env"].remove({"name": "CORACLE_TRUSTED_NETWORK", "value": "true"})
        self.assertEqual(trusted, closed)

    def test_only_the_service_for_clients_prefers_a_zone(self):
        self.assertEqual(release("everything")["Service", "coracle"]["spec"]["trafficDistribution"], "PreferClose")
        self.assertNotIn("trafficDistribution", release("everything")["Service", "coracle-peers"]["spec"])
        self.assertNotIn("trafficDistribution", release("default")["Service", "coracle"]["spec"])  # Kubernetes 1.26 would reject it

    def test_the_notes_and_the_values_for_apisix_list_all_members(self):
        def addresses(values):
            result = helm("install", "coracle", CHART, "--namespace=shop", "--dry-run=client", values=values)
            self.assertEqual(result.returncode, 0, result.stderr)
            return re.findall(r"^  (http\S+)$", result.stdout.partition("\nNOTES:")[2], re.M)

        (documented,) = parse_yaml(Page(None, "guides/from-bitnami").block("# APISIX's values", "yaml").replace("NAMESPACE", "shop"))
        self.assertEqual(addresses({}), documented["externalEtcd"]["host"])

        objects = release("everything")
        domain = f"{objects['StatefulSet', 'coracle']['spec']['serviceName']}.shop.svc.cluster.local"
        self.assertEqual(addresses({**RELEASES["everything"], "replicaCount": 5}), [f"https://coracle-{i}.{domain}:2379" for i in range(5)])
        self.assertIn(f"*.{domain}", objects["Certificate", "coracle"]["spec"]["dnsNames"])

    def test_mistakes_are_rejected(self):
        for values, message in [
            ({"replicaCount": 0}, "replicaCount"),
            ({"replicaCount": 8}, "replicaCount"),
            ({"auth": {"rbac": {"create": False}}}, "rbac"),  # Bitnami's
            ({"auth": {"enabled": "false"}}, "enabled"),
            ({"trustedNetwork": "false"}, "trustedNetwork"),
            ({"auth": {"rootPassword": "x" * 73}}, "rootPassword"),
            ({"auth": {"rootPassword": "x", "existingSecret": "own"}}, "either auth.rootPassword or"),
            ({"fullnameOverride": "mine", "auth": {"existingSecret": "mine"}}, "is this release's own"),
            ({"users": [{**APP, "name": "root"}]}, "root is configured in"),
            ({"users": [{**APP, "name": "../x"}]}, "name"),
            ({"users": [{**APP, "name": "App_1"}]}, "give this user an existingSecret"),
            ({"users": [APP, APP]}, "listed twice"),
            ({"quotas": [{"prefix": "/a/"}]}, "needs bytes or keys"),
            ({"quotas": [{"prefix": "/a/*", "keys": 1}]}, "only at its end"),
            ({"quotas": [{"prefix": "/a/", "keys": 1}] * 2}, "listed twice"),
            ({"image": {"repository": "registry.example.org:5000/coracle:0.12.0"}}, "into image.tag"),
            ({"global": {"imageRegistry": "https://registry.example.org"}}, "omit the scheme"),
            ({"global": {"imagePullSecrets": "login"}}, "must be a list"),
            ({"global": {"compatibility": {"openshift": {"adaptSecurityContext": True}}}}, "disabled, auto or force"),
            ({"tls": {"enabled": True}}, "needs either tls.existingSecret or"),
            ({"tls": {"existingSecret": "own", "clientCertAuth": True}}, "needs tls.enabled"),
            ({"archive": {"url": "/backup"}}, "url"),
            ({"archive": {"keySecret": "own-key", "noEncryption": True}}, "noEncryption"),
            ({"restore": {"from": "last.db"}}, "a path within restore.existingClaim"),
            ({"restore": {"existingClaim": "own"}}, "would start empty"),
            ({"metrics": {"prometheusRule": {"enabled": True}}}, "needs metrics.serviceMonitor.enabled"),
            ({"rbac": {"create": False}}, "nothing can generate passwords"),
            ({"service": {"trafficDistribution": "Close"}}, "trafficDistribution"),
            ({"service": {"nodePort": 32379}}, "needs the service.type"),
            ({"persistence": {"enabled": False}, "replicaCount": 2}, "lose their quorum"),
            ({"fullnameOverride": "1st"}, "isn't a valid name"),
        ]:
            result = helm("template", CHART, values=values)
            self.assertNotEqual(result.returncode, 0, values)
            self.assertIn(message, result.stderr)

    def test_the_longest_names_fit(self):
        first, second = (render(RELEASES["everything"], name="r" * 52 + end, namespace="n" * 63) for end in "12")
        self.assertEqual(set(first) & set(second), set())
        for (kind, name), found in first.items():
            self.assertLessEqual(len(name), {"StatefulSet": 52, "Service": 63, "Job": 63, "Pod": 63}.get(kind, 253), kind)
            self.assertEqual(found["metadata"]["namespace"], "n" * 63)
        for pod in pods(first).values():
            self.assertLessEqual(max(map(len, pod["metadata"]["labels"].values())), 63)

    def test_scaling_restarts_no_pod(self):
        self.assertEqual(pods(release("default"))["coracle"], pods(release("larger"))["coracle"])
        self.assertEqual(release("larger")["StatefulSet", "coracle"]["spec"]["replicas"], 7)
        self.assertEqual(release("larger")["ConfigMap", "coracle"]["data"], {"size": "7"})
        self.assertEqual(containers(pods(release("larger"))["coracle-scale"])[0]["args"][:3], ["k8s", "scale", "7"])

    def test_other_values_change_no_immutable_field(self):
        default, other = (release(name)["StatefulSet", "coracle"]["spec"] for name in ("default", "everything"))
        self.assertEqual({**default, "template": None}, {**other, "template": None})

    def test_global_values_apply_unless_they_are_ignored(self):
        shared = {"imageRegistry": "mirror.example.org", "imagePullSecrets": ["a", {"name": "own-registry"}], "storageClass": "fast", "other": 1}
        shared["compatibility"] = {"openshift": {"adaptSecurityContext": "auto"}}
        objects = render({**RELEASES["everything"], "global": shared}, "--api-versions=security.openshift.io/v1")
        for pod in pods(objects).values():
            self.assertEqual({container["image"].partition(":")[0] for container in containers(pod)}, {"mirror.example.org/coracle"})
            self.assertEqual(pod["spec"]["imagePullSecrets"], [{"name": "own-registry"}, {"name": "a"}])
            self.assertNotRegex(json.dumps(pod), '"(runAsUser|runAsGroup|fsGroup)"')
        self.assertEqual(re.findall(r'"storageClassName": "(\w*)"', json.dumps(list(objects.values()))), ["fast", "fast"])
        self.assertEqual(render({"global": shared, "ignoreGlobal": sorted(set(shared) - {"other"})}), release("default"))

    def test_a_repository_may_already_name_the_global_registry(self):
        objects = render({"global": {"imageRegistry": "example.org/proxy"}, "image": {"repository": "example.org/proxy/coracle", "tag": "1"}})
        self.assertEqual({container["image"] for pod in pods(objects).values() for container in containers(pod)}, {"example.org/proxy/coracle:1"})

    def test_an_archive_in_s3_is_unencrypted_only_on_request(self):
        for value in False, True:
            deployment = render({"archive": {"enabled": True, "url": "s3://b/new", "noEncryption": value}})["Deployment", "coracle-archiver"]
            self.assertEqual("--no-encryption" in deployment["spec"]["template"]["spec"]["containers"][0]["args"], value)

    def test_argo_cd_keeps_the_volume_of_the_archive(self):
        claim = render({"archive": {"enabled": True}})["PersistentVolumeClaim", "coracle-archive"]
        self.assertIn("Prune=false", claim["metadata"]["annotations"]["argocd.argoproj.io/sync-options"])

    def test_common_annotations_and_the_labels_of_jobs(self):
        objects = release("everything")
        self.assertEqual({found["metadata"]["annotations"]["owner"] for found in objects.values()}, {"a"})
        self.assertEqual(set(pods(objects)) - selected(objects, {"egress": "api"}), {"coracle", "coracle-archiver"})

    def test_a_job_gets_a_new_name_when_it_must_run_again(self):
        before, after = release("everything"), render({**RELEASES["everything"], "logLevel": "debug"})
        self.assertNotEqual(job(before, "prepare"), job(after, "prepare"))
        self.assertEqual(before["Job", job(before, "users")], after["Job", job(after, "users")])
        after = render({**RELEASES["everything"], "users": [APP, {**APP, "name": "other", "password": "changed"}]})
        self.assertNotEqual(job(before, "users"), job(after, "users"))

    def test_users_and_quotas_are_declared(self):
        def declared(name):
            return json.loads(release(name)["ConfigMap", "coracle-users"]["data"]["provision.json"])

        self.assertEqual(declared("open"), {"auth": "off", "users": [], "quotas": []})
        everything = declared("everything")
        self.assertEqual(everything["users"][0], {**APP, "password_file": "/etc/coracle/users/app"})
        self.assertEqual(json.dumps(everything["quotas"]), '[{"bytes": "2Gi", "keys": 10000000, "prefix": "/app/"}]')
        self.assertEqual(hooks(release("everything"), "coracle-provision"), ["post-install", "post-upgrade", "post-rollback"])
        self.assertEqual(hooks(release("default"), "coracle-provision"), ["post-upgrade", "post-rollback"])


class PodsTest(e2e.TestCase):
    def test_all_meet_the_restricted_standard(self):
        for _, workload, pod in all_pods():
            spec = pod["spec"]
            self.assertIs(spec["automountServiceAccountToken"], workload.startswith("coracle-prepare"), workload)
            self.assertIs(spec["securityContext"]["runAsNonRoot"], True)
            self.assertEqual(spec["securityContext"]["seccompProfile"], {"type": "RuntimeDefault"})
            for volume in spec.get("volumes", []):
                self.assertLessEqual(set(volume), {"name", "projected", "emptyDir", "persistentVolumeClaim"})
            for container in containers(pod):
                expected = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
                self.assertEqual(container["securityContext"], expected)

    def test_each_named_file_is_mounted_and_has_a_source(self):
        for objects, workload, pod in all_pods():
            issued = {found["spec"]["secretName"] for (kind, _), found in objects.items() if kind == "Certificate"}
            for container in containers(pod):
                files = mounted_files(objects, pod, container)
                text = json.dumps([container["args"], container["env"]])
                if container["name"] == "provision":
                    text += objects["ConfigMap", "coracle-users"]["data"]["provision.json"]
                self.assertLessEqual(set(re.findall(r'/etc/coracle/[^"]+', text)), set(files), workload)
                for source in (source["secret"] for source in files.values() if "secret" in source):
                    if not source["name"].startswith("own") and source["name"] not in issued:
                        self.assertIn((source["name"], source["items"][0]["key"]), secrets(objects))

    def test_secret_files_are_private_and_updated(self):
        for pod in (pod for _, workload, pod in all_pods() if not workload.startswith("coracle-prepare")):  # it mounts none
            self.assertEqual(pod["spec"]["securityContext"]["fsGroup"], 10001)
            modes = {volume["projected"].get("defaultMode") for volume in pod["spec"]["volumes"] if '"secret"' in json.dumps(volume)}
            self.assertEqual(modes, {0o440})
            self.assertNotIn("subPath", json.dumps(pod))  # the kubelet doesn't update such a file

    def test_only_members_are_behind_the_services_and_the_budget(self):
        objects = release("everything")
        self.assertEqual(len(pods(objects)), 8)
        for name in "coracle", "coracle-peers":
            self.assertEqual(selected(objects, objects["Service", name]["spec"]["selector"]), {"coracle"})
        for kind, name in ("PodDisruptionBudget", "coracle"), ("StatefulSet", "coracle"), ("Deployment", "coracle-archiver"):
            self.assertEqual(selected(objects, objects[kind, name]["spec"]["selector"]["matchLabels"]), {name})
        self.assertEqual(objects["PodDisruptionBudget", "coracle"]["spec"]["maxUnavailable"], 1)

    def test_members_find_each_other_before_they_are_ready(self):
        objects = release("everything")
        spec = objects["StatefulSet", "coracle"]["spec"]
        headless = objects["Service", spec["serviceName"]]["spec"]
        self.assertEqual((headless["clusterIP"], headless["publishNotReadyAddresses"], spec["podManagementPolicy"]), ("None", True, "Parallel"))
        labels = spec["template"]["metadata"]["labels"]
        self.assertEqual((labels["raft-cluster/id"], labels["raft-cluster/svcName"]), ("coracle", "coracle-peers.shop.svc"))

    def test_members_share_a_machine_unless_that_is_forbidden(self):
        self.assertNotRegex(json.dumps(pods(release("default"))), "requiredDuring|DoNotSchedule")
        self.assertIn("requiredDuring", json.dumps(pods(release("gitops"))["coracle"]))

    def test_the_network_policy_admits_the_release_and_nobody_else(self):
        objects = release("gitops")
        rules = objects["NetworkPolicy", "coracle"]["spec"]["ingress"]
        admitted = {rule["ports"][0]["port"]: [selected(objects, peer["podSelector"]["matchLabels"]) for peer in rule["from"]] for rule in rules}
        self.assertEqual(admitted, {2380: [{"coracle"}], 2379: [set(pods(objects))], 2381: [{job(objects, "prepare")}]})

    def test_the_certificate_covers_all_endpoints(self):
        objects = release("everything")
        names = objects["Certificate", "coracle"]["spec"]["dnsNames"]
        hosts = re.findall(r"https://([^:]+):2379", json.dumps(pods(objects)).replace("$(POD_NAMESPACE)", "shop"))
        self.assertIn("coracle-6.coracle-peers.shop.svc", hosts)
        self.assertEqual([host for host in hosts if "*." + host.partition(".")[2] not in names], [])
        self.assertIn("coracle.shop.svc", names)

    def test_the_role_names_only_the_release_s_objects(self):
        def allowed(name):
            rules = release(name)["Role", "coracle-prepare"]["rules"]
            return {f"{resource}/{name}" for rule in rules for resource in rule["resources"] for name in rule["resourceNames"]}

        always = {"statefulsets/coracle", "configmaps/coracle-had-data", *(f"pods/coracle-{i}" for i in range(7))}
        history = {"configmaps/coracle-provision", "persistentvolumeclaims/data-coracle-0"}
        self.assertEqual(allowed("gitops"), always)
        self.assertEqual(allowed("everything"), always | history | {"secrets/coracle", "secrets/coracle-user-app"})

    def test_the_record_of_data_outlives_the_release_and_reaches_pod_0(self):
        objects = release("gitops")
        record = objects["ConfigMap", "coracle-had-data"]
        self.assertNotIn("data", record)  # a key that is rendered would be reset by an upgrade
        self.assertEqual(record["metadata"]["annotations"]["helm.sh/resource-policy"], "keep")
        self.assertEqual(record["metadata"]["annotations"]["argocd.argoproj.io/sync-options"], "Prune=false,Delete=false")
        (writer,) = containers(pods(objects)[job(objects, "prepare")])
        self.assertIn({"name": "CORACLE_HAD_DATA_CONFIGMAP", "value": "coracle-had-data"}, writer["env"])

        # The Job can write any key, so only this one is mounted.
        pod = pods(objects)["coracle"]
        self.assertEqual([container["name"] for container in containers(pod)], ["restore", "coracle"])
        for container in containers(pod):
            source = mounted_files(objects, pod, container)["/etc/podinfo/had-data"]["configMap"]
            self.assertEqual(source, {"name": "coracle-had-data", "optional": True, "items": [{"key": "had-data", "path": "had-data"}]})

    def test_a_restore_gets_roots_password_only_with_authentication(self):
        """Data without users then comes back with authentication, or needs restore.withoutUsers."""
        for enabled in True, False:
            objects = render({"restore": {"from": "s3://b/old"}, "auth": {"enabled": enabled}})
            pod = pods(objects)["coracle"]
            restore = containers(pod)[0]
            self.assertEqual("--root-password-file=/etc/coracle/root-password" in restore["args"], enabled)
            self.assertEqual("/etc/coracle/root-password" in mounted_files(objects, pod, restore), enabled)
            self.assertNotIn("--without-users", restore["args"])

    def test_without_persistence_a_release_may_start_empty(self):
        objects = render({"persistence": {"enabled": False}})
        self.assertNotIn(("ConfigMap", "coracle-had-data"), objects)
        self.assertNotIn("had-data", json.dumps(pods(objects)))

    def test_the_role_can_neither_get_a_token_nor_change_what_root_provisions(self):
        for objects in release("default"), release("everything"), render({"auth": {"rootPassword": "given"}}):
            rules = {rule["resources"][0]: rule for rule in objects["Role", "coracle-prepare"]["rules"]}
            self.assertEqual(rules["secrets"]["verbs"], ["get", "patch"])
            for secret in (objects["Secret", name] for name in rules["secrets"]["resourceNames"]):
                self.assertEqual((secret["type"], secret["metadata"]["annotations"]["argocd.argoproj.io/sync-wave"]), ("Opaque", "-2"))
            writable = [rule for rule in objects["Role", "coracle-prepare"]["rules"] if rule["resources"] == ["configmaps"]]
            for name in {name for rule in writable for name in rule["resourceNames"]} - {"coracle-had-data"}:  # the case above has that one
                self.assertEqual(objects["ConfigMap", name]["data"], {})
                self.assertNotIn(f'"{name}"', json.dumps([pod["spec"].get("volumes") for pod in pods(objects).values()]))

    def test_a_copy_in_another_namespace_doesn_t_reach_the_original(self):
        for _, workload, pod in all_pods():
            self.assertNotIn("shop", json.dumps(containers(pod)), workload)
        self.assertEqual(release("gitops")["Deployment", "coracle-archiver"]["metadata"]["labels"]["velero.io/exclude-from-backup"], "true")

    def test_the_scale_hook_starts_before_anything_else_exists(self):
        pod = pods(release("everything"))["coracle-scale"]
        self.assertNotIn("serviceAccountName", pod["spec"])
        sources = mounted_files(release("everything"), pod, *containers(pod)).values()
        self.assertEqual({source["secret"].get("optional") for source in sources}, {True})


class Container:
    """A rendered container's arguments, variables and files, in a directory instead of a pod. `own` has the user's Secrets, as
    {(name, key): text}."""

    def __init__(self, test, objects, workload, own=None):
        pod, self.root = pods(objects)[workload], test.directory()
        (container,) = pod["spec"]["containers"]
        known = secrets(objects) | (own or {})
        labels = "\n".join(f'{key}="{value}"' for key, value in pod["metadata"]["labels"].items())
        downward = {"labels": labels, "k8s-ns": "shop", "pod-uid": "0b0e7a52-5f0c-4c7e-9d55-3f6f1c2a9e10", "consent": ""}
        for path, source in mounted_files(objects, pod, container).items():
            if source.get("configMap", {}).get("optional"):  # the chart renders it without keys
                continue
            file = self.root / path.lstrip("/")
            file.parent.mkdir(parents=True, exist_ok=True)
            if "secret" in source:
                file.write_text(known[source["secret"]["name"], source["secret"]["items"][0]["key"]])
            else:
                data = objects["ConfigMap", source["configMap"]["name"]]["data"] if "configMap" in source else downward
                file.write_text(self.relocate(data[file.name]))
            file.chmod(0o440)

        self.environment = {}
        for variable in container["env"]:
            if secret := variable.get("valueFrom", {}).get("secretKeyRef"):
                self.environment[variable["name"]] = known[secret["name"], secret["key"]]
            else:
                self.environment[variable["name"]] = self.expand(variable.get("value", "coracle-0"))
        self.arguments = [self.expand(argument) for argument in container["args"]]

    def relocate(self, text):
        return re.sub(r"/etc/(coracle|podinfo)|/var/lib/coracle", lambda found: f"{self.root}{found[0]}", text)

    def expand(self, text):
        return re.sub(r"\$\((\w+)\)", lambda found: self.environment[found[1]], self.relocate(text))

    def run(self, *arguments):
        """Like `kubectl exec`. Returns the output."""
        result = e2e.coracle(*arguments, environment=self.environment, cwd=self.root)
        assert result.returncode == 0, result
        return result.stdout


class BinaryTest(e2e.TestCase):
    def own_secrets(self):
        """Returns the Secrets that the releases expect of the user or of cert-manager."""
        directory = self.directory() / "certs"
        e2e.run(e2e.BINARY, "cert", "init", "tls", f"--cert-dir={directory}")
        tls = {(name, key): (directory / key).read_text() for name in ("own-tls", "coracle-tls") for key in ("ca.crt", "tls.crt", "tls.key")}
        return {**tls, ("own-root", "pw"): "pass:word", ("own-cluster", "cluster-secret"): "s" * 32}

    def start(self, member, *clients):
        """Starts a single node with the member's settings for passwords and TLS, and points the containers at it."""
        cluster = self.cluster(1, {"bcrypt-cost": 4, "api-timeout": 60000})
        (node,) = cluster.nodes
        node.flags += [flag for flag in member.arguments if re.match("--(root-password|cert|key|client-cert|trusted-ca)-", flag)]
        node.environment = dict(member.environment)
        cluster.start()
        for container in member, *clients:
            del container.environment["CORACLE_STATEFULSET"]  # this node is no pod
            for name in {"CORACLE_ENDPOINTS", "ETCDCTL_ENDPOINTS"} & set(container.environment):
                container.environment[name] = re.sub("//.*", f"//localhost:{node.api_port}", container.environment[name])
        return node

    def test_it_accepts_a_member_s_arguments(self):
        own = self.own_secrets()
        for name in "default", "open", "gitops", "everything":
            member = Container(self, release(name), "coracle", own)
            member.run(*member.arguments, "--check")
            self.assertEqual(any(flag.startswith("--root-password-file=") for flag in member.arguments), name != "open")
            self.assertEqual("--trusted-proxies=10.1.0.0/16,fd00::7" in member.arguments, name == "everything")

    def test_it_would_reject_what_the_chart_rejects(self):
        member = Container(self, release("default"), "coracle")
        del member.environment["CORACLE_TRUSTED_NETWORK"]
        self.assertEqual(e2e.coracle(*member.arguments, "--check", environment=member.environment, cwd=member.root).returncode, 2)

    def test_commands_in_a_member_s_pod_run_as_root(self):
        own = self.own_secrets()
        for name in "open", "gitops":
            member = Container(self, release(name), "coracle", own)
            self.start(member)
            e2e.wait_until(lambda member=member: e2e.coracle("put", "boat", "wicker", environment=member.environment).returncode == 0, "a write")
            self.assertEqual(member.run("etcdctl", "--command-timeout=60s", "get", "boat"), "boat\nwicker\n")

    def test_the_documented_user_may_do_what_apisix_does(self):
        # These requests follow APISIX's `init_etcd` and lua-resty-etcd. They have no Content-Type, and no word before the token.
        (values,) = [values for values in examples() if any(user["name"] == "apisix" for user in values.get("users", []))]
        objects = render(values)
        member, hook = (Container(self, objects, workload) for workload in ("coracle", "coracle-provision"))
        node = self.start(member, hook)
        hook.run(*hook.arguments)
        headers = {"TE": "trailers", "Connection": "close, TE"}

        def send(path, **body):
            connection = http.client.HTTPConnection(node.api_host, node.api_port, timeout=e2e.WAIT_S)
            connection.request("POST", f"/v3/{path}", json.dumps(body), headers)
            return self.enterContext(connection.getresponse())

        def post(path, status=200, **body):
            response = send(path, **body)
            text = response.read()
            self.assertEqual(response.status, status, text)
            return json.loads(text)

        self.assertRegex(node.request("GET", "/version", headers=headers).json()["etcdcluster"], r"^3\.[4-9]\.\d+$")
        password = secrets(objects)["coracle-user-apisix", "password"]
        headers["Authorization"] = post("auth/authenticate", name="apisix", password=password)["token"]
        post("kv/put", key=encoded("/apisix/routes/"), value=encoded("init_dir"))
        post("kv/put", 403, key=encoded("/other"), value=encoded("{}"))

        # A worker loads everything, and watches from there. It sends all fields of a range, with numbers for the enums.
        fields = {"limit": 0, "revision": 0, "sort_order": 0, "sort_target": 0, "serializable": False, "keys_only": False, "count_only": False}
        loaded = post("kv/range", key=encoded("/apisix"), range_end=encoded("/apisiy"), **fields)
        self.assertEqual([item["key"] for item in loaded["kvs"]], [encoded("/apisix/routes/")])
        watched = {"key": encoded("/apisix/"), "range_end": encoded("/apisix0"), "start_revision": int(loaded["header"]["revision"]) + 1}
        lines = send("watch", create_request=watched)
        self.assertIs(json.loads(lines.readline())["result"]["created"], True)

        # The Admin API creates a route with a TTL, patches it, and deletes it.
        route, lease = encoded("/apisix/routes/1"), post("lease/grant", TTL=3600, ID=0)["ID"]
        created = post("kv/put", key=route, value=encoded("{}"), lease=lease, prev_kv=True)["header"]["revision"]
        self.assertEqual(post("lease/keepalive", ID=lease)["result"]["ID"], lease)
        unchanged = {"key": route, "target": "MOD", "result": "EQUAL", "mod_revision": created}
        self.assertIs(post("kv/txn", compare=[unchanged], success=[{"requestPut": {"key": route, "value": encoded("[]")}}])["succeeded"], True)
        self.assertEqual(post("kv/deleterange", key=route)["deleted"], "1")
        events = []
        while len(events) < 3:
            events += json.loads(lines.readline())["result"]["events"]
        self.assertEqual([(event.get("type"), event["kv"].get("value")) for event in events], [(None, encoded("{}")), (None, encoded("[]")), ("DELETE", None)])

    def test_it_knows_the_other_commands_and_their_flags(self):
        used = {}
        for _, _, pod in all_pods():
            for arguments in (container["args"] for container in containers(pod)):
                command = tuple(arguments[: 2 if arguments[0] == "k8s" else 1])
                used.setdefault(command, set()).update(re.findall(r"(?<!\S)--[a-z-]+", " ".join(arguments)))
        common = e2e.coracle("connection").stdout
        for command, flags in used.items():
            result = e2e.coracle(*command, "--help")
            self.assertEqual(result.returncode, 0, result)
            known = result.stdout + common
            if command == ("k8s", "restore"):
                known += e2e.coracle("restore", "--help").stdout + e2e.coracle("serve", "--help").stdout
            self.assertEqual(flags - set(re.findall(r"--[a-z-]+", known)), set(), command)


class RolledBackVolumesTest(e2e.TestCase):
    """The guide's commands that mark restored volumes. A script stands in for kubectl, and directories for the volumes."""

    # A member's pod exists while there is a file of its name.
    KUBECTL = """#!/bin/sh
case "$1 $2" in
"wait --for=delete") [ ! -e "${3#pod/}" ] ;;
"create -f") echo --- && cat ;;
"wait --for=jsonpath={.status.phase}=Succeeded") ;;
delete*) echo "${2#pod/}" >>deleted ;;
*) exit 2 ;;
esac
"""

    def setUp(self):
        self.home = self.directory()
        (self.home / "kubectl").write_text(self.KUBECTL)
        (self.home / "kubectl").chmod(0o755)
        self.statefulset = release("default")["StatefulSet", "coracle"]["spec"]
        self.member = self.statefulset["template"]["spec"]

    def paste(self):
        """Returns the pods that the commands have created."""
        block = Page(None, "guides/kubernetes-restore").block("member/rolled-back")
        return parse_yaml(e2e.run("env", f"--chdir={self.home}", f"PATH={self.home}:{os.environ['PATH']}", "bash", "-euc", block))

    def run_pod(self, pod):
        ((container,), (volume,)) = pod["spec"]["containers"], pod["spec"]["volumes"]
        (mount,) = container["volumeMounts"]
        self.assertEqual(mount["name"], volume["name"])
        claim = self.home / volume["persistentVolumeClaim"]["claimName"]
        e2e.run(*(word.replace(mount["mountPath"], str(claim)) for word in container["command"]))

    def test_the_members_jump_once(self):
        (container,), (template,) = self.member["containers"], self.statefulset["volumeClaimTemplates"]
        (mount,) = [mount["mountPath"] for mount in container["volumeMounts"] if mount["name"] == template["metadata"]["name"]]
        (data_dir,) = [flag.partition("=")[2] for flag in container["args"] if flag.startswith("--data-dir=")]
        cluster = self.cluster(self.statefulset["replicas"])
        for i, node in enumerate(cluster.nodes):
            node.data_dir = self.home / f"{template['metadata']['name']}-coracle-{i}" / os.path.relpath(data_dir, mount)

        def start_put_and_stop():
            cluster.start().wait_until_writable()
            revision = cluster.nodes[0].request("PUT", "/v1/data/key", b"value").json()["revision"]
            cluster.wait_until_equal()
            self.assertEqual([node.stop() for node in cluster.nodes], [0, 0, 0])
            return revision

        before = start_put_and_stop()
        for pod in self.paste() + self.paste():
            self.run_pod(pod)
        jumped = start_put_and_stop()
        self.assertGreater(jumped, before + 1000)
        self.assertLess(start_put_and_stop(), jumped + 1000)

    def test_the_volume_of_a_running_member_is_not_marked(self):
        for i in range(3):
            (self.home / f"coracle-{i}").touch()
        self.assertEqual(self.paste(), [])

    def test_the_pods_are_as_restricted_as_a_member_and_cannot_act_again(self):
        created = self.paste()
        self.assertEqual((self.home / "deleted").read_text().split(), [pod["metadata"]["name"] for pod in created])
        self.assertEqual(len(created), 3)
        for spec in (pod["spec"] for pod in created):
            self.assertEqual(spec["restartPolicy"], "Never")
            self.assertEqual(spec["securityContext"], {key: value for key, value in self.member["securityContext"].items() if "fsGroup" not in key})
            self.assertEqual(spec["containers"][0]["securityContext"], self.member["containers"][0]["securityContext"])


class MonitoringTest(e2e.TestCase):
    def test_alerts_fire_only_for_their_release(self):
        objects, directory = release("everything"), self.directory()
        job = objects["ServiceMonitor", "coracle"]["spec"]["endpoints"][0]["relabelings"][0]["replacement"].replace("$1", "shop")
        (directory / "rules.json").write_text(json.dumps(objects["PrometheusRule", "coracle"]["spec"]))
        series = [{"series": f'up{{job="{name}", instance="coracle-0"}}', "values": "0x10"} for name in (job, "coracle/other/coracle")]
        firing = {"expr": 'count by (job, namespace) (ALERTS{alertstate="firing"})', "eval_time": "6m"}
        firing["exp_samples"] = [{"labels": f'{{job="{job}", namespace="shop"}}', "value": 2}]  # a member, and the majority
        # The series end after ten minutes, as if the pods were gone.
        vanished = {**firing, "eval_time": "30m", "exp_samples": [{**firing["exp_samples"][0], "value": 1}]}
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [firing, vanished]}
        (directory / "test.json").write_text(json.dumps({"rule_files": ["rules.json"], "tests": [test]}))
        e2e.run(PROMTOOL, "test", "rules", directory / "test.json")

    def test_each_member_is_scraped_once(self):
        objects = release("everything")
        labels = objects["ServiceMonitor", "coracle"]["spec"]["selector"]["matchLabels"].items()
        services = [name for (kind, name), found in objects.items() if kind == "Service" and labels <= found["metadata"]["labels"].items()]
        self.assertEqual(services, ["coracle-peers"])

    def test_the_dashboard_is_unchanged(self):
        text = release("everything")["ConfigMap", "coracle-dashboard"]["data"]["coracle.json"]
        self.assertEqual(json.loads(text), json.loads((REPOSITORY / "deploy/grafana/coracle.json").read_text()))


class ApiServer(http.server.BaseHTTPRequestHandler):
    """As much of Kubernetes' API as a dry run with `lookup` needs. It serves `server.pages`."""

    def do_GET(self):
        page = self.server.pages.get(self.path.partition("?")[0])
        self.send_response(200 if page else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(page or {"kind": "Status", "apiVersion": "v1", "code": 404, "reason": "NotFound"}).encode())

    def log_message(self, *_):
        pass


def api_pages(objects):
    """Returns {path: response} for a cluster that has these objects, and knows all kinds that the chart renders."""

    def base(found):
        return f"/{'apis' if '/' in found['apiVersion'] else 'api'}/{found['apiVersion']}"

    pages = {"/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"}, "/api": {"versions": ["v1"]}}
    pages["/api/v1/namespaces/shop/services"] = {"apiVersion": "v1", "kind": "ServiceList", "items": []}
    for kind, found in {kind: found for (kind, _), found in release("everything").items()}.items():
        resources = pages.setdefault(base(found), {"groupVersion": found["apiVersion"], "resources": []})["resources"]
        resources.append({"name": f"{kind.lower()}s", "kind": kind, "namespaced": True, "verbs": ["get"]})
    versions = [page["groupVersion"] for path, page in pages.items() if path.startswith("/apis/")]
    pages["/apis"] = {"groups": [{"name": version.partition("/")[0], "versions": [{"groupVersion": version, "version": "v1"}]} for version in versions]}
    owner = {"meta.helm.sh/release-name": "coracle", "meta.helm.sh/release-namespace": "shop"}
    for (kind, name), found in objects.items():
        pages[f"{base(found)}/namespaces/shop/{kind.lower()}s/{name}"] = {**found, "metadata": {**found["metadata"], "annotations": owner}}
    return pages


class UpgradeTest(e2e.TestCase):
    def cluster_with(self, objects):
        """Returns helm's flags for a cluster that has these objects."""
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), ApiServer)
        server.pages = api_pages(objects)
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.enterContext(unittest.mock.patch.dict(os.environ, KUBECACHEDIR=str(self.directory())))
        return "--dry-run=server", "--disable-openapi-validation", "--kubeconfig=/dev/null", f"--kube-apiserver=http://127.0.0.1:{server.server_port}"

    def install(self, name):
        """Renders as `helm install` does, with `lookup`."""
        return render(RELEASES[name], *self.cluster_with({}))

    def test_an_install_on_kept_volumes_has_all_their_members(self):
        installed = self.install("default")
        kept = {key: found for key, found in installed.items() if "helm.sh/resource-policy" in found["metadata"].get("annotations", {})}
        claim = {("PersistentVolumeClaim", "data-coracle-2"): {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-coracle-2"}}}
        flags = self.cluster_with(kept | claim)
        self.assertEqual(secrets(render({}, *flags)), secrets(installed))
        result = helm("template", "coracle", CHART, "--namespace=shop", *flags, values={"replicaCount": 1})
        self.assertIn("data-coracle-2 belongs to a cluster of 3 members", result.stderr)
        render({"replicaCount": 1}, "--is-upgrade", *flags)
        render({"replicaCount": 1}, *self.cluster_with(kept))

    def test_secrets_are_generated_once_and_kept(self):
        installed = self.install("everything")
        before = rendered_secrets(installed)
        self.assertEqual(secrets(installed), before)
        self.assertEqual(len({*before.values(), *rendered_secrets(self.install("default")).values()}), 6)
        self.assertEqual(before["coracle-user-other", "password"], "given")
        after = render({**RELEASES["everything"], "auth": {"enabled": False}, "trustedNetwork": True}, "--is-upgrade", *self.cluster_with(installed))
        self.assertEqual(secrets(after), before)
        for (kind, _), found in after.items():
            if kind in ("Secret", "PersistentVolumeClaim"):
                self.assertEqual(found["metadata"]["annotations"]["helm.sh/resource-policy"], "keep")

    def test_a_deleted_password_isn_t_replaced(self):
        installed = self.install("everything")
        for name, message in ("coracle", "Set auth.existingSecret or auth.rootPassword"), ("coracle-user-app", "a password or an existingSecret"):
            flags = "--is-upgrade", *self.cluster_with({key: found for key, found in installed.items() if key != ("Secret", name)})
            self.assertIn(message, helm("template", "coracle", CHART, "--namespace=shop", *flags, values=RELEASES["everything"]).stderr)
            render({"auth": {"rootPassword": "known"}, "users": [{**APP, "password": "known"}]}, *flags)

    def test_nothing_is_random_without_lookup(self):
        self.assertEqual(secrets(release("gitops")), {})
        self.assertEqual(rendered_secrets(release("everything")), {("coracle-user-other", "password"): "given"})
        self.assertEqual(render(RELEASES["everything"]), release("everything"))

    def test_a_global_storage_class_changes_no_existing_claim(self):
        values = {**RELEASES["everything"], "global": {"storageClass": "fast"}}
        for installed in self.install("everything"), render(values, *self.cluster_with({})):
            after = render(values, "--is-upgrade", *self.cluster_with(installed))
            for key in ("StatefulSet", "coracle"), ("PersistentVolumeClaim", "coracle-archive"):
                self.assertEqual(after[key]["spec"], installed[key]["spec"])

    def test_an_upgrade_doesn_t_take_over_a_default_storage_class(self):
        installed, key = self.install("everything"), ("PersistentVolumeClaim", "coracle-archive")
        installed[key]["spec"]["storageClassName"] = "standard"
        for field, expected in ("f:accessModes", None), ("f:storageClassName", "standard"):
            installed[key]["metadata"]["managedFields"] = [{"manager": "helm", "fieldsV1": {"f:spec": {field: {}}}}]
            after = render({**RELEASES["everything"], "global": {"storageClass": "fast"}}, "--is-upgrade", *self.cluster_with(installed))
            self.assertEqual(after[key]["spec"].get("storageClassName"), expected)

    def test_switching_tls_doesn_t_shrink_the_cluster(self):
        flags, tls = ("--is-upgrade", *self.cluster_with(self.install("default"))), {"tls": RELEASES["everything"]["tls"]}
        self.assertEqual(hooks(render({"replicaCount": 1}, *flags), "coracle-scale"), ["pre-upgrade", "pre-rollback"])
        self.assertEqual(hooks(render(tls, *flags), "coracle-scale"), ["pre-rollback"])
        result = helm("template", "coracle", CHART, "--namespace=shop", *flags, values={**tls, "replicaCount": 1})
        self.assertIn("make two upgrades", result.stderr)


if __name__ == "__main__":
    e2e.main()
