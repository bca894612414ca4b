#!/usr/bin/env python3
"""Tests the binary under the name `etcd`, with etcd's flags and environment variables."""

# suite: ci

import base64
import json
import pathlib
import re
import socket
import ssl
import subprocess
import urllib.error
import urllib.request

from support import cluster as e2e
from support.guide import Page
from support.name_server import NameServer
from support.upgrades import THIS_RELEASE
from support.writer import Writer


class AsEtcd(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.work_dir = self.directory()
        self.program = self.work_dir / "etcd"
        self.program.symlink_to(pathlib.Path(e2e.BINARY).resolve())

    def run_etcd(self, *flags, environment=None):
        environment = {**e2e.clean_environment(), **(environment or {})}
        return subprocess.run(
            [self.program, *flags], env=environment, capture_output=True, text=True, timeout=e2e.WAIT_S, cwd=self.work_dir
        )

    def start(self, name, *flags, environment=None, prefix=()):
        return self.start_process(name, f"--name={name}", *flags, environment=environment, prefix=prefix)

    def start_process(self, name, *arguments, environment=None, prefix=()):
        with open(self.work_dir / f"{name}.log", "wb") as log:
            environment = {**e2e.clean_environment(), **(environment or {})}
            process = subprocess.Popen(
                [*prefix, self.program, *arguments], env=environment, stdout=log, stderr=log, cwd=self.work_dir
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def wait_until_ready(self, name):
        log = self.work_dir / f"{name}.log"
        e2e.wait_until(lambda: "ready to serve client requests" in log.read_text(), f"{name} to be ready")

    def post(self, port, path, body):
        request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", json.dumps(body).encode())
        return json.load(urllib.request.urlopen(request, timeout=e2e.WAIT_S))

    def test_version_and_explanations(self):
        self.assertRegex(self.run_etcd("--version").stdout, r"^etcd Version: 3\.\d+\.\d+\n")
        explained = self.run_etcd("--explain-flags").stdout.splitlines()
        self.assertGreater(len(explained), 100)
        for line in explained:
            self.assertRegex(line, r"^--[a-z0-9-]+ +(obeyed|no effect|rejected) +\S")

    def test_explaining_flags_checks_them_and_creates_nothing(self):
        place = self.directory()
        flags = ["etcd", "--explain-flags", f"--data-dir={place}/data", f"--log-outputs={place}/log", "--initial-cluster-state=existing"]
        done = e2e.coracle(*flags, environment={"ETCD_MAX_WALS": "5"})
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual({line.split()[0] for line in done.stdout.splitlines()}, {"--max-wals", *(flag.split("=")[0] for flag in flags[2:])})
        https = ["--listen-client-urls=https://127.0.0.1:1", "--key-file=missing"]
        for wrong in ["--name=etcd:1"], ["--proxy=true"], ["--auto-compaction-mode=often"], [*https, "--cert-file=missing"]:
            done = e2e.coracle(*flags, *wrong)
            self.assertEqual(done.returncode, 2, wrong)
            self.assertIn(wrong[-1].split("=")[1], done.stderr)
        self.assertEqual(list(place.iterdir()), [])

    def test_explaining_a_file_names_all_ignored_and_rejected_keys_at_once(self):
        path = self.directory() / "etcd.yaml"
        path.write_text("cert-file: a.crt\nClientTLSInfo: {CRLFile: a.der}\nPeerTLSInfo: {CRLFile: b.der}\n")
        done = e2e.coracle("etcd", "--explain-flags", f"--config-file={path}")
        self.assertEqual(done.returncode, 2, done)
        for said in "cert-file has no effect", "ClientTLSInfo: is not supported", "PeerTLSInfo: is not supported":
            self.assertIn(said, done.stderr)

    def test_client_certificates_need_a_ca_file(self):
        certificates = self.make_certificates()
        client, peer = e2e.free_ports(2)
        flags = ["--client-cert-auth", f"--cert-file={certificates}/node-1.crt", f"--key-file={certificates}/node-1.key"]
        flags += [f"--listen-peer-urls=http://127.0.0.1:{peer}"]
        with_tls = f"--listen-client-urls=https://127.0.0.1:{client}"

        rejected = self.run_etcd(*flags, with_tls)
        self.assertEqual(rejected.returncode, 2, rejected)
        self.assertRegex(rejected.stderr, "any public CA.*--client-cert-auth.*set --trusted-ca-file")
        self.assertFalse((self.work_dir / "default.etcd/member/state").exists())

        # As in etcd, the flag has no effect without a TLS listener.
        for name, more in ("plain", [f"--listen-client-urls=http://127.0.0.1:{client}"]), ("ca", [with_tls, f"--trusted-ca-file={certificates}/ca.crt"]):
            process = self.start(name, *flags, *more)
            self.wait_until_ready(name)
            process.terminate()
            process.wait(e2e.WAIT_S)

    def test_no_password_without_tls(self):
        """An administrator connects with TLS. The member list contains a plaintext address, where an attacker listens."""
        certificates = self.make_certificates()
        clients, peers = e2e.free_ports(2), e2e.free_ports(2)
        trap = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(trap.close)
        trap.settimeout(0)
        advertised = [f"https://127.0.0.1:{clients[0]}", f"http://127.0.0.1:{trap.getsockname()[1]}"]
        members = ",".join(f"m{i}=http://127.0.0.1:{port}" for i, port in enumerate(peers))
        for i in range(2):
            self.start(
                f"m{i}",
                f"--listen-peer-urls=http://127.0.0.1:{peers[i]}",
                f"--initial-advertise-peer-urls=http://127.0.0.1:{peers[i]}",
                f"--listen-client-urls=https://127.0.0.1:{clients[i]}",
                f"--advertise-client-urls={advertised[i]}",
                f"--initial-cluster={members}",
                f"--cert-file={certificates}/node-1.crt",
                f"--key-file={certificates}/node-1.key",
            )
        for i in range(2):
            self.wait_until_ready(f"m{i}")
        member_list = ("etcdctl", "member", "list", f"--endpoints={advertised[0]}", f"--cacert={certificates}/ca.crt")
        e2e.wait_until(lambda: advertised[1] in e2e.coracle(*member_list).stdout, "m1 to have published its URL")
        for command in "endpoint health", "endpoint status", "endpoint hashkv", "defrag", "status":
            words = command.split() if command == "status" else ["etcdctl", *command.split(), "--cluster"]
            for endpoint in advertised[0], advertised[0].removeprefix("https://"):
                flags = [f"--endpoints={endpoint}", f"--cacert={certificates}/ca.crt", "--user=root"]
                done = e2e.coracle(*words, *flags, environment={"CORACLE_PASSWORD": "pw", "ETCDCTL_PASSWORD": "pw"})
                self.assertIn(advertised[0].removeprefix("https://"), done.stdout, done.stderr)
                if command != "status":
                    self.assertEqual(done.returncode, 1, done.stderr)
                    self.assertIn(f"skipping {advertised[1]} of member m1: it has no TLS", done.stderr)
                    self.assertRaises(BlockingIOError, trap.accept)
        while True:  # `status` only attempts a TLS handshake there
            try:
                connection = trap.accept()[0]
            except BlockingIOError:
                break
            with connection:
                self.assertIn(connection.recv(1), (b"\x16", b""))

    def test_three_members(self):
        clients, peers, more = e2e.free_ports(3), e2e.free_ports(3), e2e.free_ports(1)[0]
        urls = [f"http://127.0.0.1:{port}" for port in clients]
        processes = []
        members = ",".join(f"m{i}=http://127.0.0.1:{port}" for i, port in enumerate(peers))
        for i in range(3):
            flags = [
                f"--listen-peer-urls=http://127.0.0.1:{peers[i]}",
                f"--initial-advertise-peer-urls=http://127.0.0.1:{peers[i]}",
                f"--listen-client-urls={urls[i]}" + (f",http://127.0.0.1:{more}" if i == 0 else ""),
                f"--initial-cluster={members}",
                "--watch-progress-notify-interval=5s",
            ]
            environment = {"ETCD_ADVERTISE_CLIENT_URLS": urls[i], "ETCD_DATA_DIR": f"data-{i}"}
            processes.append(self.start(f"m{i}", *flags, environment=environment))
        for i in range(3):
            self.wait_until_ready(f"m{i}")
        self.post(more, "/v3/kv/put", {"key": "YQ==", "value": "MQ=="})
        self.assertEqual(self.post(clients[2], "/v3/kv/range", {"key": "YQ=="})["kvs"][0]["value"], "MQ==")

        def client_urls():
            listed = self.post(clients[1], "/v3/cluster/member/list", {})["members"]
            return {member["name"]: member.get("clientURLs") for member in listed}

        with e2e.Client("127.0.0.1", clients[0]) as client:  # a new cluster has the newest format
            self.assertEqual(client.request("GET", "/v1/cluster").json()["cluster_release"], THIS_RELEASE)

        # Each member publishes its own client URLs when it is connected.
        e2e.wait_until(lambda: client_urls() == {f"m{i}": [urls[i]] for i in range(3)}, "all to have published their URLs")
        self.assertTrue((self.work_dir / "data-0" / "member" / "state").exists())
        # The flags for a new cluster may be dropped later. The members still know each other's addresses.
        for i in [0, 1, 2] * 2:
            processes[i].terminate()
            processes[i].wait(e2e.WAIT_S)
            listen = [f"--listen-peer-urls=http://127.0.0.1:{peers[i]}", f"--listen-client-urls={urls[i]}"]
            processes[i] = self.start(f"m{i}", *listen, f"--data-dir=data-{i}")
            self.wait_until_ready(f"m{i}")
        listed = self.post(clients[1], "/v3/cluster/member/list", {})["members"]
        found = {member["name"]: member["peerURLs"] for member in listed}
        self.assertEqual(found, {f"m{i}": [f"http://127.0.0.1:{peers[i]}"] for i in range(3)})
        # After a power failure, one member stays down. Clients must still be able to detect that.
        for process in processes:
            process.kill()
            process.wait()
        for i in (1, 2):
            listen = [f"--listen-peer-urls=http://127.0.0.1:{peers[i]}", f"--listen-client-urls={urls[i]}"]
            self.start(f"m{i}", *listen, f"--data-dir=data-{i}")
        for i in (1, 2):
            self.wait_until_ready(f"m{i}")
        self.assertEqual(client_urls(), {f"m{i}": [urls[i]] for i in range(3)})
        health = e2e.coracle("etcdctl", "endpoint", "health", "--cluster", "--command-timeout=1s", f"--endpoints={urls[1]}")
        self.assertEqual(health.returncode, 1, health)
        self.assertIn(f"{urls[0]} is unhealthy", health.stderr)

    def test_members_keep_their_peer_urls(self):
        """All members except the first are added, as kubeadm does it. kubeadm looks for members by their URLs, including the
        scheme."""
        certificates = self.make_certificates()
        context = self.context(certificates / "ca.crt", certificates)
        clients, peers = e2e.free_ports(3), [f"https://127.0.0.1:{port}" for port in e2e.free_ports(3)]
        files = {"cert-file": "node-1.crt", "key-file": "node-1.key", "trusted-ca-file": "ca.crt"}
        secure = [f"--{prefix}{flag}={certificates / file}" for prefix in ("", "peer-") for flag, file in files.items()]

        def start(i, *flags, wait=True):
            client = f"https://127.0.0.1:{clients[i]}"
            urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peers[i]}"]
            process = self.start(f"m{i}", f"--data-dir=data-{i}", *urls, *secure, *flags)
            if wait:
                self.wait_until_ready(f"m{i}")
            return process

        def post(i, what, body):
            url = f"https://127.0.0.1:{clients[i]}/v3/cluster/member/{what}"
            request = urllib.request.Request(url, json.dumps(body).encode())
            return json.load(urllib.request.urlopen(request, timeout=e2e.WAIT_S, context=context))

        def add(i):
            try:
                return post(0, "add", {"peerURLs": [peers[i]]})
            except urllib.error.HTTPError as error:  # the last member has only just joined
                self.assertEqual(error.code, 503)
                return None

        processes = []
        for i in range(3):
            if i > 0:
                e2e.wait_until(lambda: add(i), f"m{i} to be added")
            members = ",".join(f"m{j}={peers[j]}" for j in range(i + 1))
            state = "existing" if i > 0 else "new"
            flags = [f"--initial-advertise-peer-urls={peers[i]}", f"--initial-cluster={members}", f"--initial-cluster-state={state}"]
            processes.append(start(i, *flags))
        for process in processes:
            process.kill()
            process.wait()
        # The third member stays down, so it can't correct the URLs that the others have stored for it.
        for i in range(2):
            (self.work_dir / f"m{i}.log").unlink()
            start(i, wait=False)
        for i in range(2):
            self.wait_until_ready(f"m{i}")
            listed = post(i, "list", {})["members"]
            self.assertEqual({member["name"]: member["peerURLs"] for member in listed}, {f"m{j}": [peers[j]] for j in range(3)})

    def test_old_members_join_a_fork(self):
        """Follows step 5 of docs/guides/lost-quorum.md twice, while a client writes. The last member uses what `coracle member add` prints."""
        self.assertIn("members.md#under-coracle-etcd", Page(None, "guides/lost-quorum").text)
        steps = Page(None, "guides/members").text.partition("## Under `coracle etcd`")[2].partition("\n## ")[0]
        add, replaced_flags = re.search(r"`(etcdctl member add .*?)`", steps)[1], re.findall(r"`(--initial-[a-z-]+)`", steps)
        clients, peers = e2e.free_ports(3), [f"http://127.0.0.1:{port}" for port in e2e.free_ports(3)]
        members = ",".join(f"m{i}={url}" for i, url in enumerate(peers))
        flags = [
            {"--listen-client-urls": f"http://127.0.0.1:{clients[i]}", "--listen-peer-urls": peers[i], "--initial-advertise-peer-urls": peers[i]}
            | {"--initial-cluster": members, "--initial-cluster-state": "new"}
            for i in range(3)
        ]

        def start(i, **variables):
            variables |= {"CORACLE_RPC_TIMEOUT": "300", "CORACLE_STRICT_RECONFIG_CHECK": "false"}
            return self.start(f"m{i}", *(f"{flag}={value}" for flag, value in flags[i].items()), environment=variables)

        def add_with_etcdctl(i, endpoints):
            done = e2e.coracle(*add.replace("NAME", f"m{i}").replace("URL", peers[i]).split(), endpoints)
            self.assertEqual(done.returncode, 0, done)
            printed = {"--" + name.lower().replace("_", "-"): value for name, value in re.findall(r'^ETCD_(\w+)="(.*)"', done.stdout, re.M)}
            flags[i] |= {flag: printed[flag] for flag in replaced_flags}
            return start(i)

        def add_with_coracle(i, endpoints):
            done = e2e.coracle("member", "add", peers[i], endpoints)
            self.assertEqual(done.returncode, 0, done)
            flags[i] |= {"--initial-cluster": members} | dict(re.findall(r"(--[a-z-]+)=(\S+)", done.stdout))
            return start(i, **dict(re.findall(r"(CORACLE_\w+)=(\S+)", done.stdout)))

        processes = [start(i) for i in range(3)]
        with Writer(clients) as writer:
            for survivor, lost in (0, (1, 2)), (1, (0, 2)):
                for i in lost:
                    writer.wait_for_progress()  # so that the survivor has every acknowledged write
                    processes[i].kill()
                    processes[i].wait()
                recover = "recover", "--run", "--gone=m{},m{}".format(*lost), f"--data-dir={self.work_dir}/m{survivor}.etcd"
                e2e.wait_until(lambda: e2e.coracle(*recover).returncode == 0, "the fork", interval=0.2)
                for i, add_member in zip(lost, (add_with_etcdctl, add_with_coracle)):
                    writer.wait_for_progress()
                    (self.work_dir / f"m{i}.etcd/member").rename(self.work_dir / f"m{i}.etcd/member.old-{survivor}")
                    processes[i] = add_member(i, f"--endpoints=127.0.0.1:{clients[survivor]}")
                    self.wait_until_ready(f"m{i}")
                    e2e.wait_until(lambda: "isLearner" not in str(self.post(clients[survivor], "/v3/cluster/member/list", {})), f"m{i} votes")
            writer.wait_for_progress()
        for port in clients:
            self.assertEqual(writer.missing(port), set())

    def test_members_move(self):
        """The --initial- flags describe a new cluster. So they mustn't undo later changes of the peer URLs, which other moved members
        need to find this one."""
        clients, old, new = e2e.free_ports(3), e2e.free_ports(3), e2e.free_ports(3)
        members = ",".join(f"m{i}=http://127.0.0.1:{port}" for i, port in enumerate(old))

        def start(i, port):
            flags = [f"--listen-client-urls=http://127.0.0.1:{clients[i]}", f"--listen-peer-urls=http://127.0.0.1:{port}"]
            flags += [f"--initial-advertise-peer-urls=http://127.0.0.1:{old[i]}", f"--initial-cluster={members}"]
            return self.start(f"m{i}", f"--data-dir=data-{i}", *flags)

        def peer_urls():
            listed = self.post(clients[2], "/v3/cluster/member/list", {})["members"]
            return {member["name"]: member["peerURLs"] for member in listed}

        processes = [start(i, old[i]) for i in range(3)]
        for i in range(3):
            self.wait_until_ready(f"m{i}")
        ids = {member["name"]: member["ID"] for member in self.post(clients[0], "/v3/cluster/member/list", {})["members"]}
        for i in (1, 2):
            url = f"http://127.0.0.1:{new[i]}"
            self.post(clients[0], "/v3/cluster/member/update", {"ID": ids[f"m{i}"], "peerURLs": [url]})
            processes[i].terminate()
            processes[i].wait(e2e.WAIT_S)
            processes[i] = start(i, new[i])
            self.wait_until_ready(f"m{i}")
        for process in processes:
            process.kill()
            process.wait()
        for i in (1, 2):
            start(i, new[i])
        for i in (1, 2):
            self.wait_until_ready(f"m{i}")
        self.assertEqual(peer_urls(), {f"m{i}": [f"http://127.0.0.1:{port}"] for i, port in enumerate([old[0], *new[1:]])})

    def test_srv_records(self):
        """A new cluster finds its members by the domain's records, only once. --discovery-srv-name changes the service's name."""
        clients, peers = e2e.free_ports(3), e2e.free_ports(3)
        if not e2e.mounts_work():
            self.skipTest("needs a resolv.conf of its own, and port 53")
        server = NameServer("_etcd-server-db", peers)
        (self.work_dir / "resolv.conf").write_text(f"nameserver {server.ADDRESS}\n")
        own = f'mount --bind {self.work_dir}/resolv.conf /etc/resolv.conf && exec "$@"'
        prefix = ["unshare", "--mount", "sh", "-c", own, "sh"]

        def start(i, *flags):
            return self.start(
                f"m{i}",
                f"--listen-client-urls=http://127.0.0.1:{clients[i]}",
                f"--listen-peer-urls=http://127.0.0.1:{peers[i]}",
                f"--initial-advertise-peer-urls=http://m{i}.test:{peers[i]}",
                f"--data-dir=data-{i}",
                "--discovery-srv=test",
                *flags,
                prefix=prefix,
            )

        # A node that is stopped while it waits for the others has a state file, but no cluster yet.
        interrupted = start(0, "--discovery-srv-name=db")
        e2e.wait_until((self.work_dir / "data-0/member/state").exists, "the first node has saved its state")
        interrupted.terminate()
        interrupted.wait(e2e.WAIT_S)

        processes = [start(i, "--discovery-srv-name=db") for i in range(3)]
        for i in range(3):
            self.wait_until_ready(f"m{i}")
        listed = self.post(clients[0], "/v3/cluster/member/list", {})["members"]
        found = {member["name"]: member["peerURLs"] for member in listed}
        self.assertEqual(found, {f"m{i}": [f"http://m{i}.test:{peers[i]}"] for i in range(3)})
        # A member that has data doesn't look for records: there are none for this name.
        processes[2].terminate()
        processes[2].wait(e2e.WAIT_S)
        start(2)
        self.wait_until_ready("m2")
        wrong = subprocess.run(
            [*prefix, self.program, "--name=x", "--discovery-srv=test", "--discovery-srv-name=db", "--data-dir=new"],
            capture_output=True,
            text=True,
            cwd=self.work_dir,
        )
        self.assertIn('--name: "x" is not in --discovery-srv', wrong.stderr)
        server.socket.close()

    def test_a_joining_node_is_ready_when_it_has_the_data(self):
        """A new member reports that it is ready only after it has caught up, because tools wait for this message and then promote it."""
        clients, peers = e2e.free_ports(2), e2e.free_ports(2)

        def flags(number):
            urls = [f"--{flag}=http://127.0.0.1:{peers[number]}" for flag in ("listen-peer-urls", "initial-advertise-peer-urls")]
            return [*urls, f"--listen-client-urls=http://127.0.0.1:{clients[number]}"]

        self.start("a", *flags(0))
        self.wait_until_ready("a")
        for _ in range(40):
            value = base64.b64encode(e2e.incompressible(500_000).encode()).decode()
            self.post(clients[0], "/v3/kv/put", {"key": "YQ==", "value": value})
        added = self.post(clients[0], "/v3/cluster/member/add", {"peerURLs": [f"http://127.0.0.1:{peers[1]}"], "isLearner": True})
        members = f"--initial-cluster=a=http://127.0.0.1:{peers[0]},b=http://127.0.0.1:{peers[1]}"
        self.start("b", *flags(1), members, "--initial-cluster-state=existing")
        self.wait_until_ready("b")
        found = self.post(clients[1], "/v3/kv/range", {"key": "YQ==", "serializable": True})
        self.assertEqual(found["kvs"][0]["version"], "40")
        self.post(clients[0], "/v3/cluster/member/promote", {"ID": added["member"]["ID"]})

    def test_ephemeral_ports(self):
        """With port 0, the node listens on a free port, and publishes that one."""
        urls = [f"--{flag}=http://127.0.0.1:0" for flag in ("listen-peer-urls", "initial-advertise-peer-urls")]
        self.start("a", *urls, "--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:0")
        log = self.work_dir / "a.log"
        e2e.wait_until(lambda: "serving client traffic" in log.read_text(), "a to name its address")
        lines = [json.loads(line) for line in log.read_text().splitlines()]
        (address,) = [line["address"] for line in lines if line["msg"].startswith("serving client traffic")]
        (member,) = self.post(address.split(":")[1], "/v3/cluster/member/list", {})["members"]
        self.assertEqual(member["clientURLs"], [f"http://{address}"])

    def test_unix_sockets(self):
        """Clients on the same machine need no port. If a killed node left a socket behind, the next one must replace it."""
        client, peer = e2e.free_ports(2)
        urls = f"--listen-client-urls=unix://etcd.sock:1,unix://{self.work_dir}/other.sock,http://127.0.0.1:{client}"
        for _ in range(2):
            process = self.start("a", urls, f"--listen-peer-urls=http://127.0.0.1:{peer}")
            self.wait_until_ready("a")
            for path in ("etcd.sock:1", "other.sock"):
                with socket.socket(socket.AF_UNIX) as connection:
                    connection.connect(str(self.work_dir / path))
                    connection.sendall(b"GET /health HTTP/1.0\r\n\r\n")
                    self.assertIn(b'"health":"true"', connection.makefile("rb").read())
            for command in (["put", "k", "v"], ["etcdctl", "get", "k"], ["status"]):
                done = e2e.coracle(*command, f"--endpoints=unix://{self.work_dir}/other.sock")
                self.assertEqual((done.returncode, done.stderr), (0, ""), command)
            (member,) = self.post(client, "/v3/cluster/member/list", {})["members"]
            self.assertEqual(member["clientURLs"], [f"http://127.0.0.1:{client}"])
            process.kill()
            process.wait()

    def test_members_over_unix_sockets(self):
        """Members on one machine need no ports for each other. A member that was killed must be able to rejoin."""
        names, clients = "abc", e2e.free_ports(3)
        cluster = ",".join(f"{name}=unix://{name}.sock" for name in names)

        def start(name, client):
            urls = [f"--{flag}=unix://{name}.sock" for flag in ("listen-peer-urls", "initial-advertise-peer-urls")]
            return self.start(name, *urls, f"--listen-client-urls=http://127.0.0.1:{client}", f"--initial-cluster={cluster}")

        processes = [start(name, client) for name, client in zip(names, clients)]
        for name in names:
            self.wait_until_ready(name)
        members = self.post(clients[0], "/v3/cluster/member/list", {})["members"]
        self.assertEqual({member["peerURLs"][0] for member in members}, {f"unix://{name}.sock" for name in names})
        processes[2].kill()
        processes[2].wait()
        self.post(clients[0], "/v3/kv/put", {"key": "YQ==", "value": "MQ=="})
        start("c", clients[2])
        self.wait_until_ready("c")
        self.assertEqual(self.post(clients[2], "/v3/kv/range", {"key": "YQ=="})["count"], "1")

    def test_a_single_node_restarts(self):
        client, peer = e2e.free_ports(2)
        flags = [
            f"--listen-client-urls=http://127.0.0.1:{client}",
            f"--listen-peer-urls=http://127.0.0.1:{peer}",
            f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}",
        ]
        rejected = self.run_etcd("--name=one", *flags, "--initial-cluster-state=existing")
        self.assertEqual(rejected.returncode, 2)
        self.assertIn("--initial-cluster-state: requires existing data", rejected.stderr)
        empty = {"ETCD_INITIAL_CLUSTER": "", "ETCD_LISTEN_METRICS_URLS": "", "RUNNING_IN_K8S_ENV": "true"}
        process = self.start("one", *flags, environment=empty)
        self.wait_until_ready("one")
        self.post(client, "/v3/kv/put", {"key": "YQ==", "value": "MQ=="})
        process.terminate()
        self.assertEqual(process.wait(e2e.WAIT_S), 0)
        self.start("one", *flags, "--initial-cluster-state=existing")
        self.wait_until_ready("one")
        self.assertEqual(self.post(client, "/v3/kv/range", {"key": "YQ=="})["count"], "1")

    def test_all_commands_share_the_data_layout(self):
        """`coracle etcd` finds the data of `coracle serve` and `coracle restore`, and vice versa. Data written by etcd isn't touched."""
        client, peer = e2e.free_ports(2)
        flags = [f"--listen-client-urls=http://127.0.0.1:{client}", f"--listen-peer-urls=http://127.0.0.1:{peer}"]
        process = self.start("a", *flags, "--data-dir=first")
        self.wait_until_ready("a")
        self.post(client, "/v3/kv/put", {"key": "YQ==", "value": "MQ=="})
        e2e.coracle("backup", "saved", f"--endpoints=127.0.0.1:{client}", cwd=self.work_dir)
        process.terminate()
        process.wait(e2e.WAIT_S)
        shown = e2e.coracle("serve", "--id=a", "--data-dir=first", "--print-config", cwd=self.work_dir).stdout
        self.assertIn("first/member/state", shown)
        restored = e2e.coracle("restore", "saved", "--id=a", "--data-dir=second", cwd=self.work_dir)
        self.assertEqual(restored.returncode, 0, restored.stderr)
        self.assertIn("restored a: 1 key at revision", restored.stdout)
        self.start("a", *flags, "--data-dir=second")
        self.wait_until_ready("a")
        self.assertEqual(self.post(client, "/v3/kv/range", {"key": "YQ=="})["count"], "1")
        (self.work_dir / "third/member/snap").mkdir(parents=True)
        (self.work_dir / "third/member/snap/db").touch()
        rejected = self.run_etcd(*flags, "--data-dir=third")
        self.assertEqual(rejected.returncode, 2)
        self.assertIn("data_dir: contains etcd data", rejected.stderr)
        self.assertIn("move that directory away and import it with `coracle restore`", rejected.stderr)

    def test_defragmenting_needs_a_directory(self):
        """Scripts run this command before they start a member, so it must report a wrong path."""
        for arguments, code in ([], 2), ([f"--data-dir={self.work_dir}/missing"], 1), ([f"--data-dir={self.work_dir}"], 0):
            self.assertEqual(e2e.coracle("etcdutl", "defrag", *arguments).returncode, code, arguments)

    def test_no_node_starts_where_a_restore_failed(self):
        """Otherwise the node would bootstrap an empty cluster."""
        (self.work_dir / "last.db").write_bytes(b"no backup at all")
        arguments = ["--id=one", f"--data-dir={self.work_dir / 'data'}", f"--api-port={e2e.free_ports(1)[0]}"]
        for _ in range(2):  # the restore can be repeated
            self.assertEqual(e2e.coracle("restore", self.work_dir / "last.db", *arguments).returncode, 1)
        rejected = e2e.coracle("serve", *arguments)
        self.assertEqual(rejected.returncode, 2, rejected)
        self.assertIn("repeat it, or remove", rejected.stderr)

    def test_restored_members_know_each_other(self):
        """Restored members must form one cluster even without --initial-cluster."""
        client, peer = e2e.free_ports(2)
        flags = [f"--listen-client-urls=http://127.0.0.1:{client}", f"--listen-peer-urls=http://127.0.0.1:{peer}"]
        process = self.start("old", *flags, "--data-dir=old")
        self.wait_until_ready("old")
        e2e.coracle("backup", "saved", f"--endpoints=127.0.0.1:{client}", cwd=self.work_dir)
        process.terminate()
        process.wait(e2e.WAIT_S)
        clients, peers = e2e.free_ports(3), e2e.free_ports(3)
        members = [
            {"node_id": f"m{i}", "rpc_url": f"127.0.0.1:{peers[i]}", "api_url": f"127.0.0.1:{clients[i]}"} for i in range(3)
        ]
        (self.work_dir / "cluster.json").write_text(json.dumps(members))
        for i in range(3):
            work_dir = [f"--id=m{i}", f"--data-dir=new-{i}", "--cluster-config-path=cluster.json"]
            restored = e2e.coracle("restore", "saved", *work_dir, cwd=self.work_dir)
            self.assertEqual(restored.returncode, 0, restored.stderr)
        for i in range(3):
            listen = [f"--listen-client-urls=http://127.0.0.1:{clients[i]}", f"--listen-peer-urls=http://127.0.0.1:{peers[i]}"]
            self.start(f"m{i}", *listen, f"--data-dir=new-{i}")
        for i in range(3):
            self.wait_until_ready(f"m{i}")

        def have_one_leader():
            leaders = {self.post(port, "/v3/maintenance/status", {}).get("leader") for port in clients}
            return len(leaders) == 1 and None not in leaders

        e2e.wait_until(have_one_leader, "all to name the same leader")

    def test_names_are_labels(self):
        """Many guides restore a backup without a name, and then start the node with its own one. Machines are renamed, too."""
        client, peer = e2e.free_ports(2)
        url = f"http://127.0.0.1:{peer}"
        flags = [f"--listen-client-urls=http://127.0.0.1:{client}", f"--advertise-client-urls=http://127.0.0.1:{client}"]
        flags += [f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}", f"--initial-cluster=cp-1={url}"]
        process = self.start("cp-1", *flags, "--data-dir=old")
        self.wait_until_ready("cp-1")
        self.post(client, "/v3/kv/put", {"key": "YQ==", "value": "MQ=="})
        saved = e2e.coracle("etcdctl", "snapshot", "save", "saved.db", f"--endpoints=127.0.0.1:{client}", cwd=self.work_dir)
        self.assertEqual(saved.returncode, 0, saved)
        restored = e2e.coracle("etcdutl", "snapshot", "restore", "saved.db", "--data-dir=new", cwd=self.work_dir)
        self.assertEqual(restored.returncode, 0, restored)

        def member():
            (found,) = self.post(client, "/v3/cluster/member/list", {})["members"]
            return found["name"], found["peerURLs"]

        for name in "cp-1", "renamed":
            process.terminate()
            process.wait(e2e.WAIT_S)
            process = self.start(name, *flags, "--data-dir=new")
            self.wait_until_ready(name)
            self.assertEqual(self.post(client, "/v3/kv/range", {"key": "YQ=="})["count"], "1")
            e2e.wait_until(lambda name=name: member() == (name, [url]), "the member has its name and address")

    def test_commands_of_earlier_releases(self):
        """Manifests of kubeadm, OpenShift and Talos use flags that etcd has since renamed or removed."""
        client, peer, checks = e2e.free_ports(3)
        flags = [
            "--auto-tls",
            f"--listen-client-urls=https://127.0.0.1:{client},unixs://127.0.0.1:0",
            f"--advertise-client-urls=https://127.0.0.1:{client}",
            f"--listen-peer-urls=http://127.0.0.1:{peer}",
            f"--listen-metrics-urls=http://127.0.0.1:{checks}",
            "--experimental-initial-corrupt-check=true",
            "--experimental-compact-hash-check-enabled=true",
            "--experimental-watch-progress-notify-interval=5s",
            "--enable-v2=true",
            "--proxy=off",
        ]
        environment = {"ETCD_EXPERIMENTAL_MAX_LEARNERS": "3", "ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION": "1s"}
        self.start("a", *flags, environment=environment)
        self.wait_until_ready("a")
        log = (self.work_dir / "a.log").read_text()
        self.assertIn("ignored flags: warning-apply-duration, experimental-initial-corrupt-check, ", log)
        self.assertIn("--max-learners: reduced to the maximum of 2", log)
        self.assertNotIn("it matches no flag", log)
        with socket.socket(socket.AF_UNIX) as plain:
            plain.connect(str(self.work_dir / "127.0.0.1:0"))
            with ssl._create_unverified_context().wrap_socket(plain) as client:
                client.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
                self.assertIn(b" 200 ", client.recv(1000))

    def test_host_whitelist(self):
        client, peer, checks = e2e.free_ports(3)
        urls = [f"--listen-client-urls=http://127.0.0.1:{client}", f"--advertise-client-urls=http://127.0.0.1:{client}"]
        urls += [f"--listen-peer-urls=http://127.0.0.1:{peer}", f"--listen-metrics-urls=http://127.0.0.1:{checks}"]
        self.start("a", *urls, "--host-whitelist=db.test,::1")
        self.wait_until_ready("a")

        def status(port, host, path):
            with socket.create_connection(("127.0.0.1", port), e2e.WAIT_S) as stream:
                stream.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
                return int(stream.makefile("rb").readline().split()[1])

        for host, expected in (("db.test", 200), ("DB.test:1", 200), ("[::1]:1", 200), ("a.db.test", 421), ("localhost", 421), ("127.0.0.1", 421)):
            self.assertEqual(status(client, host, "/version"), expected, host)
        for port in (client, checks):
            self.assertEqual(status(port, "10.244.0.7:2379", "/livez"), 200, "the kubelet names the pod's address")
            self.assertEqual(status(port, "evil.test", "/livez"), 421)
        self.assertEqual(e2e.coracle("put", "a", "1", f"--endpoints=127.0.0.1:{client}").returncode, 0, "gRPC isn't checked")

    def test_quotes_and_line_endings(self):
        """A container engine keeps the quotes in an environment file, and a file from Windows has CRLF line endings."""
        client, peer = e2e.free_ports(2)
        settings = {
            "NAME": "one",
            "DATA_DIR": "data",
            "LISTEN_CLIENT_URLS": f"http://127.0.0.1:{client}",
            "ADVERTISE_CLIENT_URLS": f"http://127.0.0.1:{client}",
            "LISTEN_PEER_URLS": f"http://127.0.0.1:{peer}",
            "INITIAL_ADVERTISE_PEER_URLS": f"http://127.0.0.1:{peer}",
            "INITIAL_CLUSTER": f"one=http://127.0.0.1:{peer}",
            "INITIAL_CLUSTER_STATE": "new",
            "STRICT_RECONFIG_CHECK": "true",
        }
        for around in "%s\r", '"%s"', "'%s'\r":
            process = self.start_process("one", environment={f"ETCD_{name}": around % value for name, value in settings.items()})
            self.wait_until_ready("one")
            process.terminate()
            process.wait(e2e.WAIT_S)
            found = sorted(path.name for path in self.work_dir.iterdir())
            self.assertEqual(found, ["data", "etcd", "one.log"], around)

    def test_machines_are_set_up_one_after_the_other(self):
        """The first node notifies the service manager while it still waits for the second, so that provisioning continues with the next host."""
        clients, peers = e2e.free_ports(2), e2e.free_ports(2)
        members = ",".join(f"m{i}=http://127.0.0.1:{port}" for i, port in enumerate(peers))
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(self.work_dir / "notify"))
            manager.settimeout(e2e.WAIT_S)
            # A node reports that it waits after five election timeouts without a leader. The second one must never get that far.
            for i, (timeout_ms, state) in enumerate(((300, b"waiting for the other members"), (10000, b"serving clients"))):
                url = f"http://127.0.0.1:{peers[i]}"
                flags = [f"--listen-client-urls=http://127.0.0.1:{clients[i]}", f"--initial-cluster={members}", f"--listen-peer-urls={url}"]
                flags += [f"--initial-advertise-peer-urls={url}", f"--data-dir=data-{i}", f"--election-timeout={timeout_ms}", "--heartbeat-interval=50"]
                self.start(f"m{i}", *flags, environment={"NOTIFY_SOCKET": str(self.work_dir / "notify")})
                self.assertEqual(manager.recv(100), b"READY=1\nSTATUS=" + state)

    def test_service_manager(self):
        client, peer = e2e.free_ports(2)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(self.work_dir / "notify"))
            manager.settimeout(e2e.WAIT_S)
            flags = [f"--listen-client-urls=http://127.0.0.1:{client}", f"--listen-peer-urls=http://127.0.0.1:{peer}"]
            self.start("a", *flags, environment={"NOTIFY_SOCKET": str(self.work_dir / "notify"), "ETCD_NAMES": "x"})
            self.assertEqual(manager.recv(100), b"READY=1\nSTATUS=serving clients")
        self.assertIn("ETCD_NAMES has no effect", (self.work_dir / "a.log").read_text())

    def test_config_file(self):
        """If there is a configuration file, flags are ignored, as in etcd."""
        client, more, checks, peer = e2e.free_ports(4)
        text = f"""name: k3s-1
data-dir: {self.work_dir}/data
listen-client-urls: http://127.0.0.1:{client},http://127.0.0.1:{more}
advertise-client-urls: http://127.0.0.1:{client}
listen-metrics-urls: http://127.0.0.1:{checks}
listen-peer-urls: http://127.0.0.1:{peer}
initial-advertise-peer-urls: http://127.0.0.1:{peer}
initial-cluster: k3s-1=http://127.0.0.1:{peer}
initial-cluster-state: new
client-transport-security: {{cert-file: "", client-cert-auth: false}}
heartbeat-interval: 500
election-timeout: 5000
logger: zap
log-outputs:
- stderr
- {self.work_dir}/unused
experimental-initial-corrupt-check: true
watch-progress-notify-interval: 5000000000
"""
        file = self.work_dir / "config"
        file.write_text(text)
        environment = {"ETCD_CONFIG_FILE": str(file), "ETCD_DATA_DIR": "elsewhere"}
        self.start("other", environment=environment)
        self.wait_until_ready("other")
        self.post(more, "/v3/kv/put", {"key": "YQ==", "value": "MQ=="})
        (member,) = self.post(client, "/v3/cluster/member/list", {})["members"]
        self.assertEqual(member["name"], "k3s-1")
        urllib.request.urlopen(f"http://127.0.0.1:{checks}/readyz", timeout=e2e.WAIT_S)
        self.assertFalse((self.work_dir / "elsewhere").exists())
        self.assertFalse((self.work_dir / "unused").exists())
        self.assertIn("--name has no effect: --config-file overrides all flags and variables", (self.work_dir / "other.log").read_text())
        file.write_text(text.replace("5000\n", "no\n", 1).replace("k3s-1\n", "'a b'\n", 1).replace("false}", "maybe}"))
        rejected = self.run_etcd(f"--config-file={file}")
        self.assertEqual(rejected.returncode, 2)
        self.assertIn(f"(no, from {file}:12: election-timeout)", rejected.stderr)
        self.assertIn(f'("a b", from {file}:1: name)', rejected.stderr)
        self.assertIn(f"{file}:10: client-transport-security.client-cert-auth: is neither true nor false", rejected.stderr)

    def test_log(self):
        """Writes the log to a file in etcd's format."""
        client, peer = e2e.free_ports(2)
        urls = [f"--listen-client-urls=http://127.0.0.1:{client}", f"--listen-peer-urls=http://127.0.0.1:{peer}"]
        log = self.work_dir / "log"
        for flags, is_line in (
            ([], lambda line: {"level", "ts", "caller", "msg"} <= set(json.loads(line))),
            (["--log-format=console"], lambda line: len(line.split("\t")) in (4, 5)),
        ):
            process = self.start("a", *urls, *flags, f"--log-outputs={log}")
            e2e.wait_until(lambda: log.exists() and "serving client traffic" in log.read_text(), "it serves")
            process.terminate()
            process.wait()
            for line in log.read_text().splitlines():
                self.assertTrue(is_line(line), line)
            self.assertEqual((self.work_dir / "a.log").read_text(), "")
            log.unlink()

    def test_the_log_lists_the_given_settings(self):
        """The log names settings by their flags, wherever the values come from. If a flag is deprecated, the log says so in
        etcd's words."""
        client, peer, checks = e2e.free_ports(3)
        flags = [
            f"--listen-client-urls=http://127.0.0.1:{client}",
            f"--listen-peer-urls=http://127.0.0.1:{peer}",
            f"--listen-metrics-urls=https://127.0.0.1:{checks}",
            "--auto-tls",
            "--max-snapshots=10",
            "--warning-unary-request-duration=1\u00b5s",
            "--grpc-keepalive-interval=8760h",
        ]
        self.start("a", *flags, environment={"ETCD_SNAPSHOT_CATCHUP_ENTRIES": "1000"})
        self.wait_until_ready("a")
        lines = [json.loads(line) for line in (self.work_dir / "a.log").read_text().splitlines()]
        self.assertEqual(lines[0]["msg"], "starting")
        (given,) = [line for line in lines if line["msg"] == "non-default settings"]
        self.assertEqual((given["snapshot-catchup-entries"], given["max-snapshots"], given["name"]), (1000, 10, "a"))
        odd = [line["what"] for line in lines if line["msg"] == "configuration warning"]
        self.assertIn("--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8", odd)
        e2e.coracle("put", "a", "1", f"--endpoints=127.0.0.1:{client}")
        slow = [json.loads(line) for line in (self.work_dir / "a.log").read_text().splitlines() if '"request stats"' in line]
        self.assertEqual([line["method"] for line in slow], ["/etcdserverpb.KV/Put"])
        insecure = ssl.create_default_context()
        insecure.check_hostname, insecure.verify_mode = False, ssl.CERT_NONE
        health = urllib.request.urlopen(f"https://127.0.0.1:{checks}/health", timeout=e2e.WAIT_S, context=insecure)
        self.assertEqual(json.load(health)["health"], "true")

    def test_bad_flags(self):
        for flags, message in (
            (["--config-file=x"], '--config-file: can\'t be read ("x")'),
            (["--discovery-token=x"], "--discovery-token: is not supported"),
            (["gateway", "start"], "the gateway isn't supported; list all nodes in the clients' endpoints"),
            (["--proxy=true"], "--proxy: is not supported"),
            (["--log-outputs=no/such/place"], "--log-outputs: No such file or directory"),
            (["--log-format=text"], "--log-format: is neither json nor console"),
            (["--auto-tls=maybe"], "--auto-tls: is neither true nor false"),
            (["--feature-gates=LeaseCheckpoint=true,Foo=true"], "--feature-gates: isn't a feature with =true or =false (\"Foo=true\")"),
            (["--feature-gates=LeaseCheckpoint"], "--feature-gates: isn't a feature"),
            (["--listen-client-urls=https://h:1"], "--listen-client-urls: requires TLS"),
            (["--listen-metrics-urls=https://h:1"], "--cert-file, --key-file) must be provided for metrics secure url"),
            (["--listen-client-urls=nonsense"], "--listen-client-urls: isn't a valid URL (\"nonsense\")"),
            (["--listen-peer-urls=https://h:1"], "--listen-peer-urls: requires peer TLS"),
            (["--initial-cluster=a=http://h:1"], '--name: "default" is not in --initial-cluster'),
            (["--initial-cluster=http://h:1"], "--initial-cluster: isn't a list of NAME=URL"),
            (["--initial-cluster=default=http://h:1,b=http://h:1"], "--initial-cluster: has the same URL for two members"),
            (
                ["--initial-cluster=default=http://h:1", "--initial-advertise-peer-urls=http://g:1"],
                "--initial-advertise-peer-urls: differs from this node's URLs in --initial-cluster",
            ),
            (["--watch-progress-notify-interval=10"], "--watch-progress-notify-interval: isn't a valid duration"),
            (["--initial-cluster-state=old"], "--initial-cluster-state: is neither new nor existing"),
            (["--election-timeout=5s"], "give a number without a unit"),
            (["--election-timeout=no"], "election_timeout_in_millis: is not an integer (no, from --election-timeout)"),
            (["--quota-backend-bytes=no"], "from --quota-backend-bytes)"),
            (["--auto-tls", "--listen-client-url=x"], "did you mean --listen-client-urls?"),
        ):
            done = self.run_etcd(*flags)
            self.assertEqual(done.returncode, 2, flags)
            self.assertIn(message, done.stderr)
            self.assertNotIn("(null)", done.stderr)
        self.assertEqual(self.run_etcd("--auto-tls=false", "-version").returncode, 0)


if __name__ == "__main__":
    e2e.main()
