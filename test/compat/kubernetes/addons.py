"""A real storage driver and a real operator for the cluster of real_cluster.py: local-path-provisioner and cert-manager, from the Go module in addons/.

Their pods use the cluster's only image, and mount the binaries from the host."""

import json
import pathlib

import yaml
from real_cluster import NODE_IP, TOOLS_IMAGE
from releases import run
from support import cluster as e2e

MODULE = pathlib.Path(__file__).resolve().parent / "addons"
PROGRAMS = e2e.REPOSITORY / "build/addons"
DRIVER, OPERATOR = "github.com/rancher/local-path-provisioner", "github.com/cert-manager/cert-manager"


def build():
    """Needs the network. Returns the directories of the sources, by module."""
    go = "env", "CGO_ENABLED=0", "GOTOOLCHAIN=auto", "go", "-C", MODULE  # the driver requires a newer Go than ./dev does
    flags = "-trimpath", "-gcflags=all=-N -l", "-ldflags=-s -w"  # without optimization, it compiles sooner
    run(*go, "build", *flags, "-o", f"{PROGRAMS}/", "./cert-manager", DRIVER)
    return {module: pathlib.Path(run(*go, "list", "-m", "-f", "{{.Dir}}", module).strip()) for module in (DRIVER, OPERATOR)}


def create(*objects):
    run("kubectl", "create", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def use_host_binary(deployment):
    """Also lets the pod reach the API server without kube-proxy, which not every kernel can run."""
    pod = deployment["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    pod.setdefault("volumes", []).append({"name": "programs", "hostPath": {"path": str(PROGRAMS)}})
    container.setdefault("volumeMounts", []).append({"name": "programs", "mountPath": "/programs"})
    container.setdefault("env", []).extend([{"name": "KUBERNETES_SERVICE_HOST", "value": NODE_IP}, {"name": "KUBERNETES_SERVICE_PORT", "value": "6443"}])
    container["image"] = TOOLS_IMAGE
    container["command"][0] = f"/programs/{container['command'][0]}"


def install_driver(sources, volumes):
    """Each volume is a directory in `volumes`. The storage class `local-path` has the reclaim policy Delete, and `kept` has Retain."""
    text = (sources[DRIVER] / "deploy/local-path-storage.yaml").read_text()
    text = text.replace("/opt/local-path-provisioner", str(volumes)).replace("docker.io/library/busybox", TOOLS_IMAGE)
    objects = {one["kind"]: one for one in yaml.safe_load_all(text)}
    use_host_binary(objects["Deployment"])
    create(*objects.values(), {**objects["StorageClass"], "metadata": {"name": "kept"}, "reclaimPolicy": "Retain"})


def install_operator(sources):
    run("kubectl", "create", f"--filename={sources[OPERATOR]}/deploy/crds")
    run("kubectl", "wait", "customresourcedefinitions", "--all", "--for=condition=Established", f"--timeout={e2e.WAIT_S}s")
    run("kubectl", "create", "namespace", "cert-manager")
    run("kubectl", "create", "clusterrolebinding", "cert-manager", "--clusterrole=cluster-admin", "--serviceaccount=cert-manager:default")
    command = "create", "deployment", "cert-manager", "--namespace=cert-manager", f"--image={TOOLS_IMAGE}", "--dry-run=client", "--output=json"
    deployment = json.loads(run("kubectl", *command, "--", "cert-manager"))
    use_host_binary(deployment)
    create(deployment)
