"""Three control plane machines under a real systemd, with kubeadm's certificates and manifests, and a real etcd. Needs root and amd64.

Each runs etcd, kube-apiserver, kube-controller-manager and kube-scheduler. The kubelet, crictl and scp are stand-ins, so no other pod runs.
"""

import json
import pathlib
import platform
import re
import shutil

from real_cluster import fetch_programs
from support import booted
from support import cluster as e2e
from support.machine_guides import Machine
from support.real_etcd import build_programs

ETCD_RELEASE = "3.6.18"  # this Kubernetes comes with etcd 3.6
ADDRESSES = {f"cp-{i}": f"10.0.0.{i}" for i in (1, 2, 3)}
KUBECTL = "kubectl --kubeconfig=/etc/kubernetes/super-admin.conf"

# A static pod is the transient service pod-NAME, which runs the manifest's command.
KUBELET = r"""#!/bin/bash
while sleep 1; do
    for name in etcd kube-apiserver kube-controller-manager kube-scheduler; do
        manifest=/etc/kubernetes/manifests/$name.yaml unit=/run/systemd/transient/pod-$name.service
        if [[ -e $manifest && ! -e $unit ]]; then
            systemd-run --unit=pod-$name --collect -p Restart=always -p RestartSec=3 -p TimeoutStopSec=10 $name $(sed -n 's/^ *- --/--/p' $manifest)
        elif [[ ! -e $manifest && -e $unit ]]; then
            systemctl stop --no-block pod-$name
        fi
    done
done
"""
CRICTL = r"""#!/bin/bash
[[ $1 != logs ]] || exec journalctl --no-pager --output=cat --unit="pod-${!#}"
[[ $* =~ --name=([^ ]*) ]]
ls /run/systemd/transient | sed -n 's/^pod-\(.*\)\.service$/\1/p' | grep -E "${BASH_REMATCH[1]}" || true
"""


def make_system(test_class):
    """Returns a root directory with the programs of a control plane machine."""
    suite = platform.freedesktop_os_release()["VERSION_CODENAME"]
    system = booted.make_root(test_class, suite, {"curl", "openssl", "prometheus-node-exporter", "systemd"})
    (system / "etc/systemd/system/multi-user.target.wants/prometheus-node-exporter.service").unlink()
    kubernetes, etcd = fetch_programs(), build_programs(ETCD_RELEASE)
    for name in "kubeadm", "kubectl", "kube-apiserver", "kube-controller-manager", "kube-scheduler":
        shutil.copy(kubernetes / name, system / "usr/bin")
    for name in "etcd", "etcdctl", "etcdutl":
        shutil.copy(etcd / name, system / "usr/bin")
    return system


def install_coracle(machine):
    """Installs the files of the package that the archiver needs, without the time for building one."""
    shutil.copy(e2e.BINARY, machine.root / "usr/bin/coracle")
    for library in re.findall(r"=> /(\S+)", e2e.run("ldd", e2e.BINARY)):
        if not (machine.root / library).exists():
            shutil.copy(f"/{library}", machine.root / library)
    shutil.copy(e2e.REPOSITORY / "deploy/systemd/coracle-archive.service", machine.root / "usr/lib/systemd/system")
    shutil.copy(e2e.REPOSITORY / "deploy/systemd/coracle.sysusers", machine.root / "usr/lib/sysusers.d/coracle.conf")
    machine.run("systemd-sysusers; mkdir /etc/coracle")


def extra_args(flags):
    return {"extraArgs": [{"name": name, "value": value} for name, value in flags.items()]}


def run_kubeadm(machine, compaction_interval):
    members = ",".join(f"{name}=https://{address}:2380" for name, address in ADDRESSES.items())
    etcd_flags = {"initial-cluster": members, "election-timeout": "3000"}  # a busy host must not cause elections
    own = {"kind": "InitConfiguration", "nodeRegistration": {"name": machine.name}, "localAPIEndpoint": {"advertiseAddress": machine.address}}
    common = {
        "kind": "ClusterConfiguration",
        "kubernetesVersion": machine.run("kubeadm version --output=short"),
        "encryptionAlgorithm": "ECDSA-P256",  # RSA keys take much longer to generate
        "etcd": {"local": {"imageTag": f"{ETCD_RELEASE}-0", **extra_args(etcd_flags)}},
        "apiServer": extra_args({"etcd-compaction-interval": compaction_interval}),
    }
    (machine.root / "etc/kubeadm.yaml").write_text("\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **one}) for one in (own, common)))
    for phase in "certs all", "kubeconfig all", "etcd local", "control-plane all":
        machine.run(f"kubeadm init phase {phase} --config=/etc/kubeadm.yaml")


def copy_shared_keys(source, machine):
    """As `kubeadm join --control-plane` does."""
    pki = pathlib.Path("etc/kubernetes/pki")
    (machine.root / pki / "etcd").mkdir(parents=True)
    for pattern in "*ca.*", "sa.*", "etcd/ca.*":
        for file in (source.root / pki).glob(pattern):
            shutil.copy(file, machine.root / file.relative_to(source.root))


def start_kubelet(machine):
    for name, script in ("kubelet", KUBELET), ("crictl", CRICTL):
        (machine.root / "usr/bin" / name).write_text(script)
        (machine.root / "usr/bin" / name).chmod(0o755)
    machine.run("systemd-run --unit=kubelet kubelet")


def start_machines(test, system, compaction_interval="5m"):
    """Returns the machines once their API servers are ready. Only the first one has Coracle."""
    network, directory = test.network(len(ADDRESSES)), test.directory()
    machines = [Machine(test, system, directory, namespace, *host) for namespace, host in zip(network.names, ADDRESSES.items())]
    first, *others = machines
    install_coracle(first)
    run_kubeadm(first, compaction_interval)
    for machine in others:
        copy_shared_keys(first, machine)
        run_kubeadm(machine, compaction_interval)

    for machine in machines:
        machine.wait_s, machine.interval_s = 3 * e2e.WAIT_S, 2
        start_kubelet(machine)
    wait_for_api_servers(machines)
    first.paste(f"{KUBECTL} create clusterrolebinding kubeadm:cluster-admins --clusterrole=cluster-admin --group=kubeadm:cluster-admins")
    return machines


def wait_for_api_servers(machines):
    for machine in machines:
        machine.paste_until(f"curl -fsS --max-time 10 --cacert /etc/kubernetes/pki/ca.crt https://{machine.address}:6443/readyz")
