"""Tests that `coracle serve` is closed on a network. Each node has a network namespace, so this process is a remote host to it."""

# suite: ci

import base64
import http.client
import json
import re
import socket
import unittest

from support import cluster as e2e
from support import header_blocks, http2, routes
from support.calls import GO_CLIENT
from support.members import FAST

TRUSTED = e2e.TRUSTED_NETWORK
SAYS_WHY = "rejects remote clients"
OPEN_ROUTES = ("/health", "/livez", "/readyz", "/metrics", "/version", "/console", "/openapi.yaml")
needs_network = unittest.skipUnless(e2e.namespaces_work(), "a remote host needs a network namespace")


class SettingsTest(e2e.TestCase):
    """What the settings show is rejected by --check, and by a start, before the node listens."""

    def setUp(self):
        self.place = self.directory()
        self.secret = f"--cluster-secret-file={e2e.write_secret(self.place / 'secret')}"
        certs = self.make_certificates()
        self.peer_tls = [f"--peer-cert-file={certs}/node-1.crt", f"--peer-key-file={certs}/node-1.key"]
        self.peer_ca = f"--peer-trusted-ca-file={certs}/ca.crt"

    def listed(self, host="192.0.2.1", **more):  # addresses for examples (RFC 5737); --check connects to none
        rows = [{"node_id": "node-1", "rpc_url": f"{host}:6666", "api_url": f"{host}:7777", **more}]
        rows += [{"node_id": f"node-{i}", "rpc_url": f"192.0.2.{i}:6666", "api_url": f"192.0.2.{i}:7777"} for i in (2, 3)]
        (self.place / "cluster.json").write_text(json.dumps(rows))
        return "--cluster-config-path=cluster.json"

    def missing(self, *flags, environment=None):
        """Returns the settings that --check asks for."""
        done = e2e.coracle("serve", "--id=node-1", "--check", *flags, environment=environment, cwd=self.place)
        fields = re.findall(r"^coracle: (\w+): is required, because other hosts can reach .* CORACLE_TRUSTED_NETWORK=true", done.stderr, re.M)
        self.assertEqual(done.returncode, 2 if fields else 0, done)
        if fields:
            started = e2e.coracle("serve", "--id=node-1", *flags, environment=environment, cwd=self.place)
            self.assertEqual((started.returncode, started.stderr), (2, done.stderr))
        return fields

    def test_a_node_on_a_network_needs_tls_and_a_credential_for_its_peers(self):
        listed = self.listed()
        self.assertEqual(self.missing(listed), ["cert_file", "cluster_secret_file"])
        self.assertEqual(self.missing(listed, self.secret), ["cert_file"])
        self.assertEqual(self.missing(listed, "--auto-tls"), ["cluster_secret_file"])
        self.assertEqual(self.missing(listed, "--auto-tls", self.secret), [])

        # A lone node has no peers, and admits later ones only with a join token.
        for flag in "--single-node", "--init":
            self.assertEqual(self.missing("--listen-host=0.0.0.0", flag), ["cert_file"])
            self.assertEqual(self.missing("--listen-host=0.0.0.0", flag, "--auto-tls"), [])
        started = e2e.coracle("serve", "--id=node-1", "--listen-host=0.0.0.0", cwd=self.place)
        self.assertRegex(started.stderr, r"cert_file: is required.*\n.*has no store")
        self.assertFalse((self.place / "node-1.coracle").exists())

    def test_peer_certificates_count_only_if_they_are_required(self):
        flags = self.listed(), "--auto-tls"
        self.assertEqual(self.missing(*flags, *self.peer_tls, self.peer_ca), [])
        for weaker in self.peer_tls, ["--peer-auto-tls"], ["--peer-auto-tls", self.peer_ca], [*self.peer_tls, self.peer_ca, "--peer-tls-optional"]:
            self.assertEqual(self.missing(*flags, *weaker), ["cluster_secret_file"])

    def test_a_witness_needs_only_the_credential_of_a_member(self):
        self.assertEqual(self.missing(self.listed(witness=True)), ["cluster_secret_file"])
        self.assertEqual(self.missing(self.listed(witness=True), self.secret), [])

    def test_loopback_and_a_trusted_network_need_nothing(self):
        for host in "127.0.0.1", "127.1.2.3", "localhost":
            self.assertEqual(self.missing(f"--listen-host={host}", "--listen-metrics-urls=http://0.0.0.0:8888"), [])
        self.assertEqual(self.missing(self.listed(), "--trusted-network"), [])
        self.assertEqual(self.missing(self.listed(), environment=TRUSTED), [])
        for value in "false", "":
            self.assertEqual(len(self.missing(self.listed(), environment={"CORACLE_TRUSTED_NETWORK": value})), 2)

    def test_restored_members_are_a_new_cluster(self):
        source = self.cluster(1).start()
        source.wait_until_writable()
        self.assertEqual(e2e.coracle("backup", "backup.snap", f"--endpoints={source.endpoints()}", cwd=self.place).returncode, 0)
        flags = self.listed(), "--data-dir=restored", "--auto-tls"
        self.assertEqual(e2e.coracle("restore", "backup.snap", "--id=node-1", *flags, cwd=self.place).returncode, 0)
        self.assertEqual(self.missing(*flags), ["cluster_secret_file"])
        self.assertEqual(self.missing(*flags, self.secret), [])


@needs_network
class NetworkTest(e2e.TestCase):
    def begin(self, size, *flags, environment=None, secret=True):
        """Starts nodes with TLS, and by default without a trusted network."""
        self.net = self.network(size)
        self.all = self.cluster(size, {**FAST, "bcrypt-cost": 4}, self.net)
        self.nodes, self.node = self.all.nodes, self.all.nodes[0]
        self.certs = self.directory()
        hosts = [f"{node.name}={node.api_host},{node.rpc_host}" for node in self.nodes]
        for command in ("init", *hosts), ("client", "proxy"):
            self.assertEqual(e2e.coracle("cert", *command, f"--cert-dir={self.certs}").returncode, 0)
        self.password = e2e.write_secret(self.certs / "password")
        for node in self.nodes:
            node.environment = dict(environment or {})
            node.flags += [f"--cert-file={self.certs}/{node.name}.crt", f"--key-file={self.certs}/{node.name}.key"]
            node.flags += [flag.format(certs=self.certs) for flag in flags] + [f"--cluster-secret-file={self.password}"] * secret
            node.tls = self.context(self.certs / "ca.crt", self.certs)
        self.all.start()

    def command(self, *arguments, on=None, node=None):
        """Runs a command here, or on a node's own host."""
        endpoint = f"--endpoints=https://{'127.0.0.1:7777' if on else (node or self.node).endpoint()}"
        tls = f"--cacert={self.certs}/ca.crt", f"--cert={self.certs}/root.crt", f"--key={self.certs}/root.key"
        return e2e.coracle(*arguments, endpoint, *tls, prefix=on.prefix if on else ())

    def must(self, *arguments, **named):
        done = self.command(*arguments, "--timeout=60000", **named)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def login(self):
        return "--user=root", f"--password-file={self.password}"

    def enable_authentication(self, on):
        self.must("user", "add", "root", f"--new-user-password-file={self.password}", on=on)
        self.must("auth", "enable", on=on)

    def readyz(self, node):
        try:
            response = node.request("GET", "/readyz")
        except e2e.Unavailable:
            node.assert_alive()
            return 0, ""
        return response.status, response.body.decode()

    def wait_until_ready(self, *nodes):
        e2e.wait_until(lambda: all(self.readyz(node)[0] == 200 for node in nodes), "the nodes are ready")

    def wait_until_closed(self, node):
        e2e.wait_until(lambda: SAYS_WHY in self.readyz(node)[1], "the node says why it isn't ready")

    def restart(self, node, environment):
        self.assertEqual(node.stop(), 0)
        node.environment = environment
        node.start()

    def connect_grpc(self, node):
        context = self.context(self.certs / "ca.crt", self.certs)
        context.set_alpn_protocols(["h2"])
        return http2.Connection(context.wrap_socket(socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S), server_hostname=node.api_host))

    def grpc_error(self, path, message=b"", metadata=None, node=None):
        """Returns the trailers of a call that fails, or None if it gets a message."""
        with self.connect_grpc(node or self.node) as connection:
            connection.send_call(path, message, metadata)
            while not (frame := connection.next_frame()).ends_stream():
                if frame.kind == http2.DATA:
                    return None
            return header_blocks.decoded(frame.payload).decode("latin-1")

    def test_without_authentication_a_remote_client_gets_only_probes_and_metrics(self):
        self.begin(1)
        self.wait_until_closed(self.node)
        self.must("put", "hidden/key", "hunter2", on=self.node)
        revision = json.loads(self.must("get", "hidden/key", "--json", on=self.node))

        for path, methods in routes.server_routes():
            for method in methods if path != "/" and not path.startswith(OPEN_ROUTES) else ():
                self.assert_json_error(self.node.request(method, path + "hidden/key" * path.endswith("/")), 503, "closed")
        for path, gateway in routes.server_methods().items():
            if not path.startswith("/grpc.health."):
                self.assertIn(SAYS_WHY, self.grpc_error(path) or "", path)
            if gateway:
                connection = http.client.HTTPSConnection(self.node.api_host, self.node.api_port, timeout=e2e.WAIT_S, context=self.node.tls)
                connection.request("POST", gateway, "{}")
                self.assertIn(SAYS_WHY.encode(), connection.getresponse().readline(), gateway)
                connection.close()
        self.assertIn(SAYS_WHY, self.command("get", "hidden/key", "--timeout=500").stderr)
        self.assertEqual(json.loads(self.must("get", "hidden/key", "--json", on=self.node)), revision)

        self.assertIsNone(self.grpc_error("/grpc.health.v1.Health/Check"))
        self.assertEqual([self.node.request("GET", path).status for path in ("/livez", "/metrics", "/readyz", "/health")], [200, 200, 503, 503])
        self.assertIn("CORACLE_TRUSTED_NETWORK", self.readyz(self.node)[1])
        for path in "/metrics", "/metrics", "/metrics?prefixes":
            self.assertNotIn(b"hidden", self.node.request("GET", path).body)
        self.assertEqual(self.node.log().count(SAYS_WHY), 1)
        self.assertNotIn("ready to serve", self.node.log())
        self.assertIn(SAYS_WHY, self.command("doctor", on=self.node).stdout)

    def test_authentication_opens_the_cluster_and_must_then_stay_on(self):
        self.begin(3)
        self.wait_until_closed(self.node)
        self.enable_authentication(on=self.nodes[1])
        self.wait_until_ready(*self.nodes)
        self.must("put", "a", "1", *self.login())
        self.assert_json_error(self.node.request("GET", "/v1/data/a"), 401)

        for trusting in self.nodes:
            message = self.command("auth", "disable", *self.login(), node=trusting).stderr
            self.assertIn("would reject their remote clients", message)
            self.assertEqual(message.count("coracle: "), 1, message)
            self.restart(trusting, TRUSTED)
            self.wait_until_ready(*self.nodes)
            self.assert_json_error(trusting.request("GET", "/v1/data/a"), 401)  # the setting switches nothing off
        e2e.wait_until(lambda: self.command("auth", "disable", *self.login()).returncode == 0, "the members' reports allow it")
        self.assertEqual(self.node.request("GET", "/v1/data/a").status, 200)

    def test_one_closed_member_is_enough_to_keep_authentication_on(self):
        self.begin(3, environment=TRUSTED)
        self.wait_until_ready(*self.nodes)
        self.restart(self.nodes[1], {})
        e2e.wait_until(lambda: "node-2 rejects remote clients" in self.command("doctor").stdout, "the member's report")
        self.enable_authentication(on=self.node)
        self.assertIn("would reject their remote clients", self.command("auth", "disable", *self.login()).stderr)

    def test_a_root_password_is_all_that_a_new_cluster_needs(self):
        self.begin(1, "--root-password-file={certs}/password")
        self.wait_until_ready(self.node)
        self.must("put", "a", "1", *self.login())
        self.assertNotIn(SAYS_WHY, self.node.log())

    def test_an_empty_password_works_only_on_the_host_of_a_node(self):
        self.begin(1, environment=TRUSTED)
        self.wait_until_ready(self.node)
        root = {"name": "root", "password": ""}
        for path, body in ("user/add", root), ("user/grant", {"user": "root", "role": "root"}), ("enable", {}):
            self.assertEqual(self.node.request("POST", f"/v3/auth/{path}", body).status, 200)
        self.must("status", "--user=root:", on=self.node)  # puts the password into the node's caches
        self.must("put", "a", "1", "--user=root:", on=self.node)

        why = "an empty password works only on a node's own host"
        basic = {"authorization": "Basic " + base64.b64encode(b"root:").decode()}
        self.assert_json_error(self.node.request("GET", "/v1/data/a", headers=basic), 401, "empty_password")
        self.assertIn(why, self.grpc_error("/etcdserverpb.KV/Range", b"\n\1a", basic))
        self.assertIn(why, self.grpc_error("/etcdserverpb.Auth/Authenticate", b"\n\4root"))
        for login in root, {"name": "root"}, {"name": "nobody"}:
            self.assertIn(why.encode(), self.node.request("POST", "/v3/auth/authenticate", login).body)
        for login in {**root, "password": "\0"}, {**root, "password": "\0x"}:  # bcrypt would stop at the zero byte
            self.assertNotEqual(self.node.request("POST", "/v3/auth/authenticate", login).status, 200)
        for command in ("get", "a"), ("status",):
            rejected = self.command(*command, "--user=root:")
            self.assertRegex(rejected.stdout + rejected.stderr, f"{why}.*`coracle user passwd root --user=root:`")
        e2e.wait_until(lambda: re.search("failed logins: .*empty password", self.node.log()), "the log names the cause")

        self.must("user", "passwd", "root", f"--new-user-password-file={self.password}", "--user=root:", on=self.node)
        self.assertEqual(self.must("get", "a", *self.login()), "1\n")

    def test_a_client_on_the_host_of_a_node_may_use_its_network_address(self):
        self.begin(1)
        flags = f"--endpoints=https://{self.node.endpoint()}", f"--cacert={self.certs}/ca.crt"
        for host in "::", self.node.api_host:
            self.wait_until_closed(self.node)
            self.node.flags.append(f"--listen-host={host}")
            self.restart(self.node, {})
            self.wait_until_closed(self.node)
            self.assertEqual(e2e.coracle("put", "a", "1", *flags, prefix=self.node.prefix).returncode, 0)
            self.assert_json_error(self.node.request("GET", "/v1/data/a"), 503, "closed")

    def test_the_certificate_of_a_proxy_is_no_credential_for_its_clients(self):
        self.check_clients_of_a_proxy_with_a_certificate("--trusted-proxies=198.19.0.0/16")
        self.assertIn("would reject their remote clients", self.command("auth", "disable").stderr)

    def test_nor_is_the_certificate_of_an_unlisted_proxy(self):
        self.check_clients_of_a_proxy_with_a_certificate()

    def check_clients_of_a_proxy_with_a_certificate(self, *flags):
        self.begin(1, "--trusted-ca-file={certs}/ca.crt", "--client-cert-auth", *flags)
        self.wait_until_ready(self.node)
        self.must("put", "a", "1")
        for client in "192.0.2.1", "127.0.0.1", "unknown", "":
            self.assert_json_error(self.node.request("GET", "/v1/data/a", headers={"X-Forwarded-For": client}), 503, "closed")
        forwarded = {"x-forwarded-for": "192.0.2.1"}
        self.assertIn(SAYS_WHY, self.grpc_error("/etcdserverpb.KV/Range", b"\n\1a", forwarded))

        self.enable_authentication(on=self.node)
        self.assertEqual(self.node.request("GET", "/v1/data/a").status, 200)  # as root, by the certificate
        message = self.assert_json_error(self.node.request("GET", "/v1/data/a", headers=forwarded), 401, "no_user")
        self.assertRegex(message, "certificate doesn't count.*X-Forwarded-For.*send a user name and password")
        self.assertIn("user name is empty", self.grpc_error("/etcdserverpb.KV/Range", b"\n\1a", forwarded))
        self.node.user = f"root:{self.password.read_text().strip()}"
        self.assertEqual(self.node.request("GET", "/v1/data/a", headers=forwarded).status, 200)

    def test_go_clients_are_sent_to_members_that_still_serve(self):
        self.begin(3, environment=TRUSTED)
        self.wait_until_ready(*self.nodes)
        put = "/etcdserverpb.KV/Put", b"\n\1a", GO_CLIENT
        self.restart(self.node, {})
        self.wait_until_closed(self.node)
        e2e.wait_until(lambda: "there is no connection available" in self.grpc_error(*put), "the error that Go's client retries elsewhere")
        self.assertIsNone(self.grpc_error(*put, node=self.nodes[1]))

        for node in self.nodes[1:]:
            self.restart(node, {})
            self.wait_until_closed(node)
        e2e.wait_until(lambda: SAYS_WHY in self.grpc_error(*put), "the reason")

    def test_a_stream_gains_nothing_when_authentication_is_turned_off_behind_its_node(self):
        self.begin(3, environment=TRUSTED)
        self.wait_until_ready(*self.nodes)
        self.must("put", "a", "1")
        self.enable_authentication(on=self.node)
        self.restart(self.node, {})
        self.wait_until_ready(self.node)
        with self.connect_grpc(self.node) as connection:
            stream = connection.next_stream
            connection.send(connection.request("/etcdserverpb.Watch/Watch", None, http2.GRPC))
            self.net.unplug(0)
            e2e.wait_until(lambda: self.command("auth", "disable", *self.login(), node=self.nodes[1]).returncode == 0, "the others go on alone")
            self.net.heal()
            self.wait_until_closed(self.node)

            connection.send(http2.frame(http2.DATA, 0, stream, http2.grpc_message(b"\n\5\n\1a\x18\1")))  # watches `a` from revision 1
            while not (frame := connection.next_frame()).ends_stream():
                self.assertNotEqual(frame.kind, http2.DATA)
            self.assertIn(SAYS_WHY.encode(), header_blocks.decoded(frame.payload))

    def test_a_cluster_without_a_secret_goes_on_but_admits_nobody_by_address(self):
        self.begin(3, "--trusted-ca-file={certs}/ca.crt", environment=TRUSTED, secret=False)
        self.wait_until_ready(*self.nodes)
        self.must("put", "secret", "hunter2")
        self.assertEqual(self.node.cluster()["admission"]["policy"], "addresses")
        for node in self.nodes:
            self.restart(node, {})
            self.wait_until_ready(*self.nodes)
        self.assertEqual(self.node.cluster()["admission"]["policy"], "credentials")

        # Another machine takes the address of a stopped member. Its own settings are up to whoever runs it.
        lost = self.nodes[2]
        self.assertEqual(lost.stop(), 0)
        lost.wipe()
        lost.environment = TRUSTED
        lost.start()
        e2e.wait_until(lambda: "no_credential" in self.readyz(lost)[1], "the cluster rejects the node")
        self.assertEqual(lost.stop(), 0)
        self.assertFalse([path for path in lost.data.rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()])

        lost.environment = {}
        done = e2e.coracle(*lost.command()[len(lost.prefix) + 1 :], prefix=lost.prefix)
        self.assertEqual((done.returncode, "coracle member replace" in done.stderr), (2, True), done)
        lost.wipe()
        token = e2e.wait_until(lambda: re.search(r"--join-token=\S+", self.command("member", "replace", lost.name, "--detach").stdout), "a join token")
        lost.flags.append(token[0])
        lost.start()
        self.wait_until_ready(lost)
        self.assertEqual(self.must("get", "secret", node=lost).strip(), "hunter2")


class LocalProxyTest(e2e.TestCase):
    FORWARDED = ({"x-forwarded-for": "127.0.0.1, 192.0.2.1"}, {"x-real-ip": "192.0.2.1"}, {"forwarded": "for=unknown", "x-real-ip": "::1"})

    def test_each_forwarded_request_is_remote_although_no_proxy_is_listed(self):
        node = self.cluster(1).start().nodes[0]
        e2e.wait_until_writable(node)
        warning = "rejects the clients that its proxies forward"
        self.assertEqual(node.request("GET", "/readyz", headers=self.FORWARDED[0]).status, 200)
        self.assertNotIn(warning, node.log())
        with node.client() as proxy:
            for headers in self.FORWARDED:
                self.assertEqual(proxy.request("PUT", "/v1/data/a", b"1", {"X-Forwarded-For": "127.0.0.1"}).status, 200)
                rejected = proxy.request("GET", "/v1/data/a", headers=headers)
                self.assert_json_error(rejected, 503, "closed")
                self.assertRegex(rejected.body.decode(), "auth enable.*each client needs a user.*--trusted-network.*read and change all data")
                self.assertIn(SAYS_WHY.encode(), proxy.request("POST", "/v3/kv/range", {"key": "YQ=="}, headers).body)
                self.assertEqual(proxy.request("GET", "/livez", headers=headers).status, 200)
                self.assertEqual(proxy.request("GET", "/v1/data/a").status, 200)

        for headers in self.FORWARDED:
            with http2.Connection(socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)) as proxy:
                proxy.send_call("/etcdserverpb.KV/Range", b"\n\1a", headers)
                while not (frame := proxy.next_frame()).ends_stream():
                    self.assertNotEqual(frame.kind, http2.DATA)
                self.assertIn(SAYS_WHY.encode(), header_blocks.decoded(frame.payload))

        # A Go client isn't sent to another member, which would reject it, too.
        for method in "KV/Put", "Watch/Watch":
            with http2.Connection(socket.create_connection((node.api_host, node.api_port), e2e.WAIT_S)) as proxy:
                proxy.send_call(f"/etcdserverpb.{method}", b"\n\3\n\1a", {**self.FORWARDED[1], **GO_CLIENT})
                while not (frame := proxy.next_frame()).ends_stream():
                    pass
                self.assertIn(SAYS_WHY.encode(), header_blocks.decoded(frame.payload))

        e2e.wait_until(lambda: re.search(rf"{warning}.*proxy=127\.0\.0\.1.*auth enable", node.log()), "the log names the proxy")
        self.assertEqual(node.log().count(warning), 1)

    def test_a_forwarded_client_cannot_use_an_empty_password_even_without_a_leader(self):
        cluster = self.cluster(3, {**FAST, "bcrypt-cost": 4, "trusted-network": "true"}).start()
        cluster.wait_until_writable()
        node, *others = cluster.nodes
        for path, body in ("user/add", {"name": "root"}), ("user/grant", {"user": "root", "role": "root"}), ("enable", {}):
            self.assertEqual(node.request("POST", f"/v3/auth/{path}", body).status, 200)
        node.user = "root:"

        def check():
            with node.client() as proxy:
                for headers in self.FORWARDED:
                    self.assertEqual(proxy.request("GET", "/v1/cluster").status, 200)
                    self.assert_json_error(proxy.request("GET", "/v1/cluster", headers=headers), 401, "empty_password")

        check()
        for other in others:
            other.kill()
        e2e.wait_until(lambda: b"\netcd_server_has_leader 0" in node.request("GET", "/metrics").body, "the node has no leader")
        check()

    def test_a_trusted_network_serves_forwarded_requests(self):
        node = self.cluster(1, {"trusted-network": "true"}).start().nodes[0]
        e2e.wait_until_writable(node)
        for headers in self.FORWARDED:
            self.assertEqual(node.request("PUT", "/v1/data/a", b"1", headers).status, 200)

    def test_a_proxy_on_loopback_forwards_only_clients_that_log_in(self):
        password = e2e.write_secret(self.directory() / "password")
        node = self.cluster(1, {"trusted-proxies": "127.0.0.1", "bcrypt-cost": 4}).start().nodes[0]
        e2e.wait_until_writable(node)
        remote = {"X-Forwarded-For": "127.0.0.1, 192.0.2.1"}
        self.assert_json_error(node.request("PUT", "/v1/data/a", b"1", remote), 503, "closed")
        self.assert_json_error(node.request("PUT", "/v1/data/a", b"1", {"Forwarded": "for=192.0.2.1"}), 503, "closed")
        both = {"Forwarded": "for=192.0.2.1", "X-Forwarded-For": "127.0.0.1"}  # the proxy has written only the first
        self.assert_json_error(node.request("PUT", "/v1/data/a", b"1", both), 503, "closed")
        self.assertEqual(node.request("PUT", "/v1/data/a", b"1", {"X-Forwarded-For": "::1"}).status, 200)
        self.assertEqual(node.request("GET", "/readyz").status, 503)

        for command in ("user", "add", "root", f"--new-user-password-file={password}"), ("auth", "enable"):
            self.assertEqual(e2e.coracle(*command, f"--endpoints={node.endpoint()}").returncode, 0)
        node.user = f"root:{password.read_text().strip()}"
        self.assertEqual([node.request("GET", path, headers=remote).status for path in ("/v1/data/a", "/readyz")], [200, 200])


if __name__ == "__main__":
    e2e.main()
