"""Tests clusters with encrypted connections: who gets access, how a running cluster switches to a CA, and how all certificates are
replaced without a restart. Clients write meanwhile, and no write may fail.
"""

# suite: ci

import json
import resource
import shutil
import socket
import ssl
import subprocess
import threading
import time

from support import cluster as e2e

FLOOD = 2000 if e2e.QUICK else 10000
FAST = {"election-timeout": 500, "heartbeat": 50, "rpc-timeout": 500}
# With these timeouts, a process that stalls for seconds loses neither its connections nor its leadership.
STEADY = {"election-timeout": 5000, "rpc-timeout": 10000}
CLIENT_FLAGS = ("cert-file", "key-file", "trusted-ca-file")
PEER_FLAGS = ("peer-cert-file", "peer-key-file", "peer-trusted-ca-file")


class Writer(threading.Thread):
    """Writes all the time, over kept-alive connections. A failed write is sent again through another node, and counted."""

    def __init__(self, nodes, pause_s=0.005):
        super().__init__(daemon=True)
        self.nodes, self.pause_s = nodes, pause_s
        self.written, self.failed = 0, 0
        self.stopping, self.error = False, None

    def run(self):
        clients = [node.client(5) for node in self.nodes]
        at = 0
        try:
            while not self.stopping:
                try:
                    good = clients[at].put(f"w{self.written}", str(self.written)).status == 200
                except e2e.Unavailable:
                    good = False
                self.written += good
                self.failed += not good
                if not good:
                    at = (at + 1) % len(clients)
                time.sleep(self.pause_s)
        except BaseException as error:
            self.error = error
        finally:
            for client in clients:
                client.close()

    def wait_for_more(self, count=20):
        wanted = self.written + count
        e2e.wait_until(lambda: self.written >= wanted or self.error, "more writes")

    def finish(self):
        self.stopping = True
        self.join(e2e.WAIT_S)
        if self.error:
            raise self.error


class Test(e2e.TestCase):
    def flags(self, node, directory, names):
        """Each node has its own directory, as it would on its own machine."""
        own = node.directory / "tls"
        own.mkdir(exist_ok=True)
        files = (f"{node.name}.crt", f"{node.name}.key", "ca.crt")
        for file in files:
            shutil.copy(directory / file, own)
        return [f"--{flag}={own / file}" for flag, file in zip(names, 2 * files)]

    def secured_cluster(self, certificates, *flags_of_first):
        cluster = self.cluster(3, STEADY)
        for node in cluster.nodes:
            node.flags = [*node.flags, *self.flags(node, certificates, CLIENT_FLAGS + PEER_FLAGS)]
            node.tls = self.context(certificates / "ca.crt", certificates)
        cluster.nodes[0].flags += flags_of_first
        cluster.start().wait_until_writable()
        return cluster

    def command(self, cluster, *arguments, **named):
        return e2e.coracle(*arguments, f"--endpoints={cluster.endpoints()}", **named)

    def test_only_etcds_commands_accept_weak_keys(self):
        directory = self.directory()
        certificate, key = directory / "weak.crt", directory / "weak.key"
        names = ["-subj", "/CN=weak", "-addext", "subjectAltName=IP:127.0.0.1"]
        e2e.run("openssl", "req", "-x509", "-newkey", "rsa:1024", "-nodes", *names, "-keyout", key, "-out", certificate)

        def flags(port):
            return [f"--{port}cert-file={certificate}", f"--{port}key-file={key}", f"--{port}client-cert-auth"]

        for port in ("", "peer-"):
            done = e2e.coracle("serve", "--id=a", "--check", *flags(port), cwd=directory)
            self.assertEqual(done.returncode, 2, done)
            self.assertIn("key too small", done.stderr)
            self.assertIn(f"any public CA (true, from --{port}client-cert-auth); also set {port.replace('-', '_')}trusted_ca_file", done.stderr)

        api, rpc = e2e.free_ports(2)
        url = f"https://127.0.0.1:{api}"
        command = [e2e.BINARY, "etcd", *flags(""), f"--trusted-ca-file={certificate}", f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        command += [f"--listen-peer-urls=http://127.0.0.1:{rpc}", "--log-level=error"]
        node = self.enterContext(subprocess.Popen(command, cwd=directory, env=e2e.clean_environment()))
        self.addCleanup(node.kill)
        put = ["put", "k", "v", f"--endpoints={url}", f"--cacert={certificate}"]
        e2e.wait_until(lambda: e2e.coracle("etcdctl", *put, f"--cert={certificate}", f"--key={key}").returncode == 0, "etcdctl writes")
        self.assertIn("is too weak", e2e.coracle(*put).stderr)

    def test_access_control(self):
        certificates, others = self.make_certificates(), self.make_certificates("others")
        (checks,) = e2e.free_ports(1)
        cluster = self.secured_cluster(certificates, f"--listen-metrics-urls=http://127.0.0.1:{checks}")
        node = cluster.nodes[0]
        bob = [f"--cacert={certificates}/ca.crt", f"--cert={certificates}/bob.crt", f"--key={certificates}/bob.key"]

        # Tests gRPC and REST, with flags and with etcdctl's variables.
        self.assertEqual(self.command(cluster, "put", "k", "v", *bob).stdout, "ok\n")
        variables = {"ETCDCTL_CACERT": f"{certificates}/ca.crt", "ETCDCTL_CERT": f"{certificates}/bob.crt", "ETCDCTL_KEY": f"{certificates}/bob.key"}
        self.assertEqual(self.command(cluster, "get", "k", environment=variables).stdout, "v\n")
        status = self.command(cluster, "status", *bob)
        self.assertIn("node-3", status.stdout)
        self.assertNotIn("warning", status.stdout)
        self.assertTrue(all(member["api_tls"] for member in node.cluster()["members"]))
        listed = self.command(cluster, "etcdctl", "member", "list", *bob).stdout
        for node in cluster.nodes:
            self.assertIn(f"https://{node.api_host}:{node.api_port}", listed)
        for interface in (["--grpc", "--outstanding=8"], []):
            done = self.command(cluster, "bench", "--quiet", "--connections=4", "--keys=100", "--count=100", "--verify", *interface, *bob)
            self.assertEqual(done.returncode, 0, done.stderr)
        metrics = node.metrics()
        for port in ("api_port", "rpc_port"):
            self.assertAlmostEqual(metrics[f'coracle_certificate_days_left{{port="{port}"}}'], 365, delta=2)
            self.assertEqual(metrics[f'coracle_unencrypted_port{{port="{port}"}}'], 0)

        # Nodes log only the first of several consecutive rejections.
        for flags, message in (
            ([bob[0], f"--cert={others}/bob.crt", f"--key={others}/bob.key"], "the server doesn't trust the CA"),
            ([f"--cacert={others}/ca.crt", *bob[1:]], "add that CA, or use a certificate from a trusted CA"),
            ([bob[0]], "the server requires a client certificate; specify --cert and --key"),
            ([bob[0], bob[1], f"--key={others}/bob.key"], "doesn't match the certificate"),
        ):
            # These errors are permanent, so commands fail without waiting for their timeout.
            for command in (
                "get k --timeout=3600000",
                "status --timeout=3600000",
                "backup nowhere",
                "etcdctl get k --command-timeout=1h",
                "etcdctl watch k",
            ):
                done = self.command(cluster, *command.split(), *flags)
                self.assertNotEqual(done.returncode, 0)
                self.assertIn(message, done.stderr)
                self.assertNotIn("timed out", done.stderr)
                self.assertNotIn("deadline", done.stderr)
        self.assertIn("which isn't in", "".join(node.log() for node in cluster.nodes))

        # Without flags for TLS, each command says what to write.
        for command in "get k", "put k v", "status", "member list", "etcdctl get k":
            timeout = "--command-timeout=1s" if "etcdctl" in command else "--timeout=1000"
            done = self.command(cluster, *command.split(), timeout)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn("this port requires TLS; prefix the address with https://, or use --context", done.stderr)
            done = e2e.coracle(*command.split(), timeout, f"--endpoints=https://{cluster.endpoints()}")
            self.assertNotEqual(done.returncode, 0)
            self.assertIn("specify the CA file with --cacert", done.stderr)

        # Prometheus and probes need no certificate, but can't read anything else.
        with e2e.Client("127.0.0.1", checks) as prometheus:
            for path, status in (("/metrics", 200), ("/health", 200), ("/readyz", 200), ("/v1/data/k", 404), ("/v1/cluster", 404)):
                self.assertEqual(prometheus.request("GET", path).status, status, path)
            self.assertEqual(prometheus.request("POST", "/v3/kv/range", {"key": "aw=="}).status, 404)

        # A client without TLS gets an explanation. At the members' port, it gets nothing.
        with e2e.Client(node.api_host, node.api_port) as plain:
            response = plain.get("k")
            self.assertEqual(response.status, 400)
            self.assertIn(b"https://", response.body)
        with socket.create_connection((node.rpc_host, node.rpc_port), e2e.WAIT_S) as plain:
            plain.sendall(bytes(64))
            self.assertEqual(plain.recv(100), b"")
        cluster.wait_until_equal()

    def test_a_running_cluster_moves_to_certificates_of_a_ca(self):
        """Each member is restarted twice: first it has its certificate but still accepts self-signed ones, then it doesn't."""
        certificates = self.make_certificates()
        cluster = self.cluster(3, FAST)
        cluster.start().wait_until_writable()
        writer = Writer(cluster.nodes)
        writer.start()
        plain_flags = [node.flags for node in cluster.nodes]
        for last in ["--peer-tls-optional"], []:
            for node, flags in zip(cluster.nodes, plain_flags):
                self.assertEqual(node.stop(), 0)
                writer.wait_for_more()
                node.flags = [*flags, *self.flags(node, certificates, PEER_FLAGS), *last]
                node.start()
                cluster.wait_until_writable(node)
                writer.wait_for_more()
        writer.finish()
        cluster.wait_until_equal()
        with cluster.nodes[0].client() as client:
            for i in range(writer.written):
                self.assertEqual(client.get(f"w{i}").json()["v"], str(i))

        node = cluster.nodes[0]
        self.assertEqual(node.stop(), 0)
        node.flags = plain_flags[0]
        node.start()
        e2e.wait_until(lambda: "is self-signed, and isn't in" in cluster.nodes[1].log(), "a self-signed certificate is rejected")

    def install(self, cluster, *changes):
        """Copies (source, name) to each node's directory, one file after the other, and waits until all nodes have loaded
        them."""
        before = [node.log().count("certificates were reloaded") for node in cluster.nodes]
        for node in cluster.nodes:
            for source, name in changes:
                name = name.format(node=node.name)
                temporary = node.directory / "tls" / "new"
                shutil.copy(str(source).format(node=node.name), temporary)
                temporary.rename(node.directory / "tls" / name)
        for node, count in zip(cluster.nodes, before):
            # There is one line for each of the two ports.
            e2e.wait_until(lambda: node.log().count("certificates were reloaded") >= count + 2, f"{node.name} reloads its certificates")

    def test_a_ca_is_replaced_under_load(self):
        old, new = self.make_certificates("old"), self.make_certificates("new")
        cluster = self.secured_cluster(old)
        processes = [node.process.pid for node in cluster.nodes]
        both = self.directory() / "both.crt"
        both.write_text((old / "ca.crt").read_text() + (new / "ca.crt").read_text())
        writer = Writer(cluster.nodes)
        writer.start()
        writer.wait_for_more()

        self.install(cluster, (both, "ca.crt"))
        writer.wait_for_more()
        for node in cluster.nodes:
            node.tls = self.context(both, new)
        cluster.wait_until_writable()
        self.install(cluster, (new / "{node}.crt", "{node}.crt"), (new / "{node}.key", "{node}.key"))
        writer.wait_for_more()
        self.install(cluster, (new / "ca.crt", "ca.crt"))
        writer.wait_for_more()
        writer.finish()

        # Existing connections weren't interrupted, new ones use the new CA, and the old CA is no longer trusted.
        self.assertEqual(writer.failed, 0)
        self.assertEqual(processes, [node.process.pid for node in cluster.nodes])
        for node in cluster.nodes:
            node.tls = self.context(new / "ca.crt", new)
        cluster.wait_until_writable()
        cluster.nodes[0].tls = self.context(new / "ca.crt", old)
        with self.assertRaises(e2e.Unavailable):
            cluster.nodes[0].request("GET", "/v1/data/w0")
        cluster.nodes[0].tls = cluster.nodes[1].tls

        # Members that reconnect use the new certificates.
        self.assertEqual(cluster.nodes[0].stop(), 0)
        cluster.nodes[0].start()
        cluster.wait_until_writable()
        cluster.wait_until_equal()

    def test_a_certificate_is_for_its_member(self):
        """The third node gets a valid certificate for another address. The node must stay disconnected until this is corrected,
        while the others serve."""
        certificates = self.make_certificates()
        cluster = self.cluster(3, {**FAST, "rpc-timeout": 3000})  # a stall must not close the third node's connections
        first, second, third = cluster.nodes
        members = json.loads(cluster.config_file.read_text())
        third.api_host = "127.0.0.3"
        members[2].update(rpc_url=f"127.0.0.3:{third.rpc_port}", api_url=third.endpoint())
        cluster.config_file.write_text(json.dumps(members))
        for node in cluster.nodes:
            node.flags = [*node.flags, *self.flags(node, certificates, PEER_FLAGS)]
        wrong = (certificates / "node-3.crt").read_bytes()
        done = e2e.coracle("cert", "node", "node-3", "--host=127.0.0.3", "--renew", f"--cert-dir={certificates}")
        self.assertEqual(done.returncode, 0, done.stderr)
        installed = third.directory / "tls" / "node-3.crt"
        shutil.copy(certificates / "node-3.crt", installed)
        cluster.start().wait_until_writable()

        def reaches_third(node):
            return any(member["node_id"] == "node-3" and member["reachable"] for member in node.cluster()["members"])

        # A connected member stays connected, but can't reconnect.
        installed.write_bytes(wrong)
        e2e.wait_until(lambda: "certificates were reloaded" in third.log(), "the third node reloads the certificate")
        cluster.wait_until_writable()
        self.assertEqual(third.stop(), 0)
        third.start()
        why = "is valid for node-3, localhost, 127.0.0.1, ::1, not for 127.0.0.3, where this cluster expects the member; if the node is meant"
        for node, event in (first, "rejected a peer"), (second, "rejected a peer"), (third, "rejected by a peer"):
            e2e.wait_until(lambda: any(event in line and why in line for line in node.log().splitlines()), f"{node.name} says why")
        self.assertFalse(reaches_third(first) or reaches_third(second))
        cluster.wait_until_writable(first)

        self.assertEqual(first.stop(), 0)
        first.flags.append("--peer-skip-client-san-verification")
        first.start()
        e2e.wait_until(lambda: "code=wrong_address" in first.log(), "the first node still verifies the server that it dials")
        self.assertFalse(reaches_third(first) or reaches_third(second))

        shutil.copy(certificates / "node-3.crt", installed)
        e2e.wait_until(lambda: reaches_third(second), "the third node shows its new certificate")
        cluster.wait_until_writable(third)
        cluster.wait_until_equal()

    def test_another_certificate_for_connecting(self):
        """If a CA issues only single-purpose certificates, a node has two. The one for outgoing connections contains no host name."""
        certificates = self.make_certificates()
        done = e2e.coracle("cert", "client", "nodes", f"--cert-dir={certificates}")
        self.assertEqual(done.returncode, 0, done.stderr)
        cluster = self.cluster(3, FAST)
        for node in cluster.nodes:
            second = [f"--peer-client-cert-file={certificates}/nodes.crt", f"--peer-client-key-file={certificates}/nodes.key"]
            node.flags = [*node.flags, *self.flags(node, certificates, PEER_FLAGS), *second]
        cluster.start()
        first = cluster.nodes[0]
        e2e.wait_until(lambda: "the certificate of CN=nodes is valid for no host" in first.log(), "the first node says whose certificate it saw")
        for node in cluster.nodes:
            node.stop()
            node.flags.append("--peer-skip-client-san-verification")
        cluster.start().wait_until_writable()
        cluster.wait_until_equal()

    def test_a_flood_of_handshakes(self):
        """Thousands of connections start a handshake and never finish it, some with a real ClientHello. Existing clients and new
        ones must be served."""
        certificates = self.make_certificates()
        cluster = self.secured_cluster(certificates)
        node = cluster.nodes[0]
        client_hello = ssl.MemoryBIO()
        try:
            node.tls.wrap_bio(ssl.MemoryBIO(), client_hello, server_hostname="localhost").do_handshake()
        except ssl.SSLWantReadError:
            pass
        client_hello = client_hello.read()
        writer = Writer([node])
        writer.start()
        writer.wait_for_more()
        before = node.resident_bytes()
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        flood = []
        self.addCleanup(lambda: [one.close() for one in flood])
        for i in range(min(FLOOD, hard - 100)):
            one = socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)
            one.sendall((b"", client_hello[:50], client_hello)[i % 3])
            flood.append(one)
        writer.wait_for_more()
        for _ in range(10):
            self.assertEqual(node.request("GET", "/v1/data/w0").status, 200)
        self.assert_memory(node.resident_bytes(), before + (64 << 20))
        writer.finish()
        self.assertEqual(writer.failed, 0)
        self.assertIn("too many handshakes are in progress", node.log())
        e2e.wait_until(lambda: node.metrics()['coracle_tls_handshakes_closed_total{port="api_port"}'] > 0, "the evictions are counted")

    def test_certificates_that_a_node_makes_itself(self):
        cluster = self.cluster(3, {**FAST, "auto-tls": "true", "peer-auto-tls": "true"})
        trusting = ssl.create_default_context()
        trusting.check_hostname = False
        trusting.verify_mode = ssl.CERT_NONE
        for node in cluster.nodes:
            node.tls = trusting
        cluster.start().wait_until_writable()
        self.assertEqual(self.command(cluster, "put", "k", "v", "--insecure-skip-verify").stdout, "ok\n")
        node = cluster.nodes[0]
        own = node.data_dir / "fixtures" / "client" / "cert.pem"
        before = own.read_bytes()
        self.assertEqual(e2e.coracle("get", "k", f"--endpoints={node.endpoint()}", f"--cacert={own}").stdout, "v\n")
        self.assertEqual(node.stop(), 0)
        node.start()
        cluster.wait_until_writable()
        self.assertEqual(own.read_bytes(), before)


if __name__ == "__main__":
    e2e.main()
