"""A Kubernetes of one node with real pods, in namespaces and control groups of its own. By default, Coracle is its etcd. Needs root and amd64.
Run it with ./dev python:

  real_cluster.py up DIR                  starts it in the new directory DIR, which gets its data and its logs
  real_cluster.py exec DIR -- COMMAND...  runs a command in its network, with KUBECONFIG and with kubectl in PATH
  real_cluster.py down DIR                stops it, and removes its control groups and DIR

It has containerd, CoreDNS, a default storage class, encrypted Secrets, and kube-proxy if the kernel supports its rules. No network interface leads out of
it, and it can't write the kernel's global settings. Nothing in it enforces network policies. DIR/pod-logs keeps the logs of all
containers, also of deleted ones.

A test can ask for a control plane like kubeadm's. Then etcd requires client certificates, and the administrator depends on a ClusterRoleBinding. DIR/cp-1 and
DIR/cp-2 stand for /etc/kubernetes on two machines. Each has a kube-controller-manager with leader election, which is restarted when it exits, and stopped
while its manifest is missing. Nothing provisions volumes, so the test must install a storage driver.

The programs come from conda-forge, because compiling them takes very long. They are kept in build/kubernetes."""

import base64
import contextlib
import ctypes
import http.client
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys
import time
from pathlib import Path

from support import cluster as e2e

CONDA_PACKAGES = ("kubernetes-server ==1.34.3", "kubernetes-node ==1.34.3", "kubernetes-client ==1.34.3", "coredns ==1.8.4", "etcd ==3.4.16")
CONDA_CLIENT = "py-rattler==0.28.0"  # Debian 12 has none
TOOLS = e2e.REPOSITORY / "build/kubernetes"

NODE_IP, POD_NETWORK, SERVICE_NETWORK = "10.88.0.1", "10.88.0.0/16", "10.89.0.0/24"
TOOLS_IMAGE = "localhost/tools:1"  # busybox, coredns, etcd and etcdctl
ETCD_URL = "http://127.0.0.1:4001"
KUBEADM_ETCD_URL = "https://127.0.0.1:2379"
MACHINES = "cp-1", "cp-2"
TOKEN = "a-token-for-the-test"
WAIT_S = 600
CLONE_NEWNET = 0x40000000

FETCH = """
import asyncio, os, sys, rattler
records = asyncio.run(rattler.solve(["conda-forge"], sys.argv[2:], virtual_packages=rattler.VirtualPackage.detect()))
asyncio.run(rattler.install(records, sys.argv[1], show_progress=False))
os._exit(0)  # after a complete installation, the ordinary exit has failed without a message
"""

# The kubelet insists on three settings of the kernel, and finds them in plain files. Those below /proc/sys/net belong to the namespace.
ISOLATE = f"""
hostname node
for path in /proc/sys/*; do [ $path = /proc/sys/net ] || mount --bind -o ro $path $path; done
for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    file=$(mktemp -p .) && echo ${{setting#*=}} >$file && mount --bind $file /proc/sys/${{setting%=*}}
done
mkdir log lib lib-work
mount --bind log /var/log
mount -t overlay -o lowerdir=/var/lib,upperdir=$PWD/lib,workdir=$PWD/lib-work none /var/lib
mount -t tmpfs none /run
umount --lazy /sys && mount -t sysfs -o ro none /sys && mount -t tmpfs none /sys/fs/cgroup

ip link set lo up
ip link add cni0 address 02:00:00:00:00:01 type bridge && ip address add {NODE_IP}/16 dev cni0 && ip link set cni0 up
ip route add default dev cni0
"""


def fetch_programs():
    """Returns the directory with the programs of CONDA_PACKAGES."""
    stamp, wanted = TOOLS / "fetched", "\n".join(CONDA_PACKAGES)
    if not stamp.exists() or stamp.read_text() != wanted:
        print("fetching Kubernetes from conda-forge", flush=True)
        e2e.run(sys.executable, "-m", "venv", "--clear", TOOLS)
        e2e.run(TOOLS / "bin/pip", "install", "--quiet", CONDA_CLIENT)
        e2e.run("env", f"RATTLER_CACHE_DIR={TOOLS}/cache", TOOLS / "bin/python", "-c", FETCH, TOOLS / "conda", *CONDA_PACKAGES)
        stamp.write_text(wanted)
    return TOOLS / "conda/bin"


def cgroup_mounts():
    """Returns (path, type, options) for each hierarchy of control groups."""
    return re.findall(r"^\S+ (/sys/fs/cgroup\S*) (cgroup2?) (\S+)", Path("/proc/mounts").read_text(), re.MULTILINE)


def api(method, path, body=None):
    """Sends a request to the API server, from within the cluster's network. Returns the status and the JSON response."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    with contextlib.closing(http.client.HTTPSConnection(NODE_IP, 6443, timeout=WAIT_S, context=tls)) as connection:
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        connection.request(method, path, body and json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, json.load(response)


def items(path):
    status, response = api("GET", path)
    assert status == 200, (path, response)
    return response["items"]


class RealCluster:
    """The cluster in a directory, from the outside."""

    def __init__(self, directory):
        self.directory = Path(directory).resolve()
        self.cgroup = "coracle-test" + str(self.directory).replace("/", "-")
        self.process = self.cleaner = None

    def up(self, outlive=False, etcd=e2e.BINARY, like_kubeadm=False):
        """Starts the cluster, with this program as its etcd. Unless it is to outlive this process, it is removed when this process exits, even by SIGKILL."""
        assert os.geteuid() == 0, "only root can run a kubelet"
        programs = fetch_programs()
        self.directory.mkdir(parents=True)
        shutil.copytree(programs, self.directory / "bin", copy_function=os.symlink)
        (self.directory / "store").mkdir()
        (self.directory / "store/etcd").symlink_to(os.path.abspath(etcd))
        for machine in MACHINES if like_kubeadm else ():
            (self.directory / machine / "manifests").mkdir(parents=True)
        log = self.directory / "init.log"
        log.touch()
        if not outlive:  # `read` returns when this process has exited, and thereby closed the pipe
            down = ["sh", "-c", 'read -r _; exec "$@"', "sh", sys.executable, "-B", Path(__file__).resolve(), "down", self.directory]
            self.cleaner = subprocess.Popen(down, stdin=subprocess.PIPE, start_new_session=True)

        groups = [Path(path, self.cgroup) for path, _, _ in cgroup_mounts()]
        for group in groups:
            group.mkdir()
            for name in "cpuset.cpus", "cpuset.mems":  # version 1 admits no process until they are set
                if (group / "tasks").exists() and (group / name).exists():
                    (group / name).write_text((group.parent / name).read_text())
        join = "".join(f"echo $$ >'{group}/cgroup.procs' && " for group in groups) + 'exec "$@"'
        namespaces = ["unshare", "--cgroup", "--ipc", "--mount", "--net", "--pid", "--uts", "--kill-child", "--mount-proc"]
        command = ["sh", "-c", join, "sh", *namespaces, sys.executable, "-B", Path(__file__).resolve(), "init", self.directory]
        environment = {
            "PATH": f"{self.directory}/bin:/usr/sbin:/sbin:{os.environ['PATH']}",
            "CORACLE_BINARY": os.path.abspath(e2e.BINARY),
            "HOME": str(self.directory),
            "PYTHONPATH": str(e2e.REPOSITORY / "test"),
        }
        with open(log, "wb") as output:
            self.process = process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
        (self.directory / "pid").write_text(str(process.pid))
        e2e.wait_until(lambda: (self.directory / "ready").exists() or process.poll() is not None, "Kubernetes", 2 * WAIT_S, 0.2)
        assert process.poll() is None, f"Kubernetes didn't start:\n{log.read_text()}"

    def down(self):
        """Also cleans up after a cluster that failed to start, or was killed. Its mounts disappear with its last process."""
        groups = [Path(path, self.cgroup) for path, _, _ in cgroup_mounts()]

        def removed():
            for group in groups:
                for directory, _, _ in os.walk(group, topdown=False):
                    with contextlib.suppress(OSError):  # it is busy until its processes have exited, and runc may remove it first
                        for pid in Path(directory, "cgroup.procs").read_text().split():
                            os.kill(int(pid), signal.SIGKILL)
                        os.rmdir(directory)
            return not any(group.exists() for group in groups)

        e2e.wait_until(removed, "the exit of the cluster's processes", WAIT_S, 0.2)
        if (self.directory / "init.log").exists():
            shutil.rmtree(self.directory)
        for child in filter(None, (self.process, self.cleaner)):
            child.communicate()

    def enter(self):
        """Moves this thread, and the threads and processes that it starts later, into the cluster's network for good."""
        with open(f"/proc/{(self.directory / 'pid').read_text()}/ns/net") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")
        os.environ.update(
            PATH=f"{self.directory}/bin:{os.environ['PATH']}",
            KUBECONFIG=f"{self.directory}/kubeconfig",
            HOME=str(self.directory),  # for the caches of kubectl and helm
            no_proxy="*",
            NO_PROXY="*",
        )

    def has_kube_proxy(self):
        return (self.directory / "kube-proxy.log").exists()

    def import_image(self, archive, name):
        """Imports the one image in an OCI archive, and gives it this name."""
        ctr = ("ctr", f"--address={self.directory}/containerd.sock", "--namespace=k8s.io", "images")
        imported = re.search(r"unpacking (\S+)", e2e.run(*ctr, "import", archive))[1]
        if imported != name:
            e2e.run(*ctr, "tag", "--force", imported, name)


class Init:
    """The first process in the cluster's namespaces. When it exits, the kernel kills all others."""

    def __init__(self, directory):
        self.directory = directory
        self.daemons = {}  # names by pid
        self.processes = []
        self.like_kubeadm = (directory / MACHINES[0]).exists()
        self.managers = {}  # processes by machine

    def run(self):
        os.chdir(self.directory)
        self.isolate()
        self.start_runtime()
        self.start_control_plane()
        self.import_tools()
        self.start_node()
        self.wait_until(self.node_is_ready, "the node")
        storage_class = {
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
        }
        assert api("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)[0] == 201
        Path("pod-logs").mkdir()
        Path("ready").touch()
        while True:
            self.reap()
            self.supervise_managers()
            self.keep_logs()
            if not self.like_kubeadm:
                with contextlib.suppress(OSError, AssertionError):  # the API server may be overloaded
                    self.provision_volumes()
            time.sleep(0.5)

    def isolate(self):
        mounts = cgroup_mounts()
        e2e.run("sh", "-ec", ISOLATE)
        for path, kind, options in mounts:
            os.makedirs(path, exist_ok=True)
            e2e.run("mount", "-t", kind, "-o", options, "none", path)
        e2e.run("mount", "--make-rshared", "/")

    def start(self, name, *command):
        with open(f"{name}.log", "wb") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log))
        self.daemons[self.processes[-1].pid] = name

    def reap(self):
        """Reaps orphans, and exits if a daemon has exited."""
        while pid := os.waitpid(-1, os.WNOHANG)[0]:
            if name := self.daemons.get(pid):
                sys.exit(f"{name} has exited:\n{Path(f'{name}.log').read_text()[-3000:]}")

    def supervise_managers(self):
        """Does what a kubelet does for a static pod, but restarts it without a delay. The manifest holds only the command."""
        for machine in MACHINES:
            manager = self.managers.get(machine)
            is_running = manager and manager.poll() is None
            try:
                command = json.loads(Path(machine, "manifests/kube-controller-manager.yaml").read_text())
            except FileNotFoundError:
                if is_running:
                    manager.terminate()
                continue
            if not is_running:
                with open(f"kube-controller-manager-{machine}.log", "ab") as log:
                    self.managers[machine] = subprocess.Popen(command, stdout=log, stderr=log)

    def wait_until(self, condition, what):
        def holds():
            self.reap()
            self.supervise_managers()
            with contextlib.suppress(OSError, AssertionError):
                return condition()

        e2e.wait_until(holds, what, WAIT_S, 0.5)

    def start_runtime(self):
        bridge = {"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True, "ipam": {"type": "host-local", "subnet": POD_NETWORK}}
        Path("cni").mkdir()
        Path("cni/pods.conflist").write_text(json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}))
        Path("containerd.toml").write_text(f"""
            version = 2
            root = "{self.directory}/containerd"
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            grpc.address = "{self.directory}/containerd.sock"
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{TOOLS_IMAGE}"
            restrict_oom_score_adj = true
            disable_apparmor = true
            cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{self.directory}/cni" }}
        """)
        self.start("containerd", "containerd", "--config=containerd.toml")

    def start_control_plane(self):
        e2e.run("openssl", "genrsa", "-out", "accounts.key", "2048")
        self.add_user("kubeconfig", TOKEN, "admin", "system:masters")
        if self.like_kubeadm:
            self.add_user("cp-1/admin.conf", f"{TOKEN}-admin", "kubernetes-admin", "kubeadm:cluster-admins")
            self.add_user("manager.conf", f"{TOKEN}-manager", "system:kube-controller-manager", "managers")

        key = {"name": "first", "secret": base64.b64encode(os.urandom(32)).decode()}
        encrypted = {"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}]}
        encryption = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [encrypted]}
        Path("encryption.json").write_text(json.dumps(encryption))

        etcd_flags = self.start_etcd()
        self.start(
            "kube-apiserver",
            "kube-apiserver",
            *etcd_flags,
            "--encryption-provider-config=encryption.json",
            "--cert-dir=certs",
            f"--advertise-address={NODE_IP}",
            f"--service-cluster-ip-range={SERVICE_NETWORK}",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            "--service-account-issuer=https://node",
            "--kubelet-preferred-address-types=InternalIP",
        )
        self.wait_until(lambda: api("GET", "/api/v1/namespaces/default/services/kubernetes")[0] == 200, "the API server")
        common = "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"
        own = "--service-account-private-key-file=accounts.key", "--root-ca-file=certs/apiserver.crt", "--flex-volume-plugin-dir=plugins"
        if self.like_kubeadm:
            binding = "clusterrolebinding", "kubeadm:cluster-admins", "--clusterrole=cluster-admin", "--group=kubeadm:cluster-admins"
            e2e.run("kubectl", "--kubeconfig=kubeconfig", "create", *binding)
            command = "kube-controller-manager", "--kubeconfig=manager.conf", "--use-service-account-credentials", "--secure-port=0", *own
            for machine in MACHINES:
                Path(machine, "manifests/kube-controller-manager.yaml").write_text(json.dumps(command))
        else:
            self.start("kube-controller-manager", "kube-controller-manager", *common, *own)
        self.start("kube-scheduler", "kube-scheduler", *common)

        # Records, and their absence, are cached for five seconds, which is CoreDNS's default.
        Path("Corefile").write_text(f".:53 {{\n bind {NODE_IP}\n kubernetes cluster.local {{\n kubeconfig kubeconfig test\n }}\n cache 30\n}}\n")
        self.start("coredns", "coredns", "-conf", "Corefile")

    @staticmethod
    def add_user(path, token, name, group):
        """Writes the user's kubeconfig to this path."""
        with open("tokens.csv", "a") as tokens:
            print(token, name, name, group, sep=",", file=tokens)
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": f"https://{NODE_IP}:6443", "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        Path(path).touch(0o600)
        Path(path).write_text(json.dumps(kubeconfig))

    def start_etcd(self):
        """Returns the flags with which the API server connects to it."""
        url, server_flags, client_flags = ETCD_URL, (), ()
        if self.like_kubeadm:
            url, pki = KUBEADM_ETCD_URL, self.directory / "cp-1/pki/etcd"
            configuration = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "kubernetesVersion": "1.34.3"}
            Path("kubeadm.json").write_text(json.dumps({**configuration, "certificatesDir": str(pki.parent)}))
            for name in "etcd-ca", "etcd-server", "etcd-healthcheck-client":
                e2e.run("kubeadm", "init", "phase", "certs", name, "--config=kubeadm.json")
            server_flags = "--client-cert-auth", f"--trusted-ca-file={pki}/ca.crt", f"--cert-file={pki}/server.crt", f"--key-file={pki}/server.key"
            client_flags = f"--etcd-cafile={pki}/ca.crt", f"--etcd-certfile={pki}/server.crt", f"--etcd-keyfile={pki}/server.key"
        self.start("etcd", "store/etcd", "--data-dir=etcd", f"--listen-client-urls={url}", f"--advertise-client-urls={url}", *server_flags)
        return f"--etcd-servers={url}", *client_flags

    def import_tools(self):
        Path("tools/bin").mkdir(parents=True)
        for name in "coredns", "etcd", "etcdctl":
            shutil.copy(f"bin/{name}", "tools/bin")
        shutil.copy("/bin/busybox", "tools/bin")
        for name in set(e2e.run("/bin/busybox", "--list").split()) - {"busybox"}:
            Path("tools/bin", name).symlink_to("busybox")
        image = f"--image=layout:{TOOLS_IMAGE}"
        e2e.run("umoci", "init", "--layout=layout")
        e2e.run("umoci", "new", image)
        e2e.run("umoci", "insert", image, "tools", "/")
        e2e.run("umoci", "config", image, "--config.env=PATH=/bin", "--config.cmd=sleep", "--config.cmd=100000000")
        e2e.run("tar", "-C", "layout", "-cf", "tools.tar", ".")
        RealCluster(self.directory).import_image("tools.tar", TOOLS_IMAGE)

    def start_node(self):
        # In version 2, a control group can't have both processes and children with controllers.
        if Path("/sys/fs/cgroup/cgroup.controllers").exists():
            Path("/sys/fs/cgroup/daemons").mkdir()
            for pid in Path("/sys/fs/cgroup/cgroup.procs").read_text().split():
                Path("/sys/fs/cgroup/daemons/cgroup.procs").write_text(pid)

        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": f"unix://{self.directory}/containerd.sock",
            "volumePluginDir": f"{self.directory}/plugins",
            "clusterDNS": [NODE_IP],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "failSwapOn": False,
            "cgroupDriver": "cgroupfs",
            "cgroupsPerQOS": False,
            "enforceNodeAllocatable": [],
            "featureGates": {"KubeletInUserNamespace": True},  # tolerates settings that it can't change
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"nodefs.available": "1%", "imagefs.available": "1%"},
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
        }
        Path("kubelet.json").write_text(json.dumps(kubelet))
        paths = "--config=kubelet.json", "--kubeconfig=kubeconfig", f"--root-dir={self.directory}/kubelet", "--cert-dir=kubelet-certs"
        self.start("kubelet", "kubelet", *paths, f"--node-ip={NODE_IP}")

        if self.choose_iptables():
            no_settings = "--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0"
            self.start("kube-proxy", "kube-proxy", "--kubeconfig=kubeconfig", "--proxy-mode=iptables", f"--cluster-cidr={POD_NETWORK}", *no_settings)

    @staticmethod
    def choose_iptables():
        """Puts a variant of iptables first in PATH with which the kernel accepts kube-proxy's rules. Returns False if there is none."""
        rule = "OUTPUT -t nat -p tcp --dport 9 -m comment --comment probe -m statistic --mode nth --every 2 --packet 0 -j DNAT --to-destination 127.0.0.1"
        for variant in "legacy", "nft":
            if subprocess.run([f"iptables-{variant}", "-A", *rule.split()]).returncode == 0 and Path("/proc/sys/net/bridge").exists():
                e2e.run(f"iptables-{variant}", "-D", *rule.split())
                for name in "iptables", "iptables-save", "iptables-restore", "ip6tables", "ip6tables-save", "ip6tables-restore":
                    Path("bin", name).symlink_to(shutil.which(f"xtables-{variant}-multi"))
                return True
        return False

    @staticmethod
    def node_is_ready():
        return any(not node["spec"].get("taints") for node in items("/api/v1/nodes"))

    def provision_volumes(self):
        """Gives each claim a new directory that belongs to root, like a new disk, and deletes it with the claim."""
        for claim in items("/api/v1/persistentvolumeclaims"):
            path = self.directory / "volumes" / claim["metadata"]["uid"]
            if claim["status"]["phase"] == "Pending":
                path.mkdir(parents=True, exist_ok=True)
                spec = {
                    "local": {"path": str(path)},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}},
                    "claimRef": {field: claim["metadata"][field] for field in ("namespace", "name", "uid")},
                    "capacity": claim["spec"]["resources"]["requests"],
                    "accessModes": claim["spec"]["accessModes"],
                    "storageClassName": "local",
                }
                api("POST", "/api/v1/persistentvolumes", {"metadata": {"name": path.name}, "spec": spec})
        for volume in items("/api/v1/persistentvolumes"):
            if volume["status"]["phase"] == "Released":
                api("DELETE", f"/api/v1/persistentvolumes/{volume['metadata']['name']}")
                shutil.rmtree(volume["spec"]["local"]["path"], ignore_errors=True)

    @staticmethod
    def keep_logs():
        """Links each container's log into pod-logs, as NAMESPACE_POD_UID_CONTAINER_RESTARTS.log."""
        with contextlib.suppress(FileNotFoundError):
            for log in Path("log/pods").glob("*/*/*.log"):
                with contextlib.suppress(FileExistsError):
                    os.link(log, Path("pod-logs", "_".join(log.parts[2:])))


def main(arguments):
    match arguments:
        case ["up", directory]:
            RealCluster(directory).up(outlive=True)
        case ["exec", directory, "--", *command] if command:
            RealCluster(directory).enter()
            os.execvp(command[0], command)
        case ["down", directory]:
            RealCluster(directory).down()
        case ["init", directory] if os.getpid() == 1:
            Init(Path(directory)).run()
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
