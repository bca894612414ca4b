"""Tests `coracle cert`. Its certificates are checked with the `openssl` program and with real TLS connections."""

# suite: ci
# needs: openssl

import http.client
import json
import pathlib
import socket
import ssl
import subprocess
import threading

from support import cluster as e2e


def openssl(*arguments):
    result = subprocess.run(["openssl", *map(str, arguments)], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if result.returncode != 0:
        raise AssertionError(f"openssl {arguments}: {result.stdout}{result.stderr}")
    return result.stdout


class Certificates(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.work_dir = self.directory()
        self.certs = self.work_dir / "certs"

    def run_cert(self, *arguments, code=0, expected=""):
        result = e2e.coracle("cert", *arguments, cwd=self.work_dir)
        self.assertEqual(result.returncode, code, result)
        self.assertIn(expected, result.stdout + result.stderr)
        if code == 0:
            self.assertEqual(result.stderr, "")
        return result.stdout

    def outcomes(self, *arguments):
        """Returns the outcome for each file name."""
        rows = json.loads(self.run_cert(*arguments, "--json"))
        return {pathlib.Path(row["file"]).name: row["outcome"] for row in rows}

    def contents(self):
        return {path.name: path.read_text() for path in self.certs.iterdir()}

    def verify(self, name, *flags, ca=None):
        return openssl("verify", "-x509_strict", "-CAfile", ca or self.certs / "ca.crt", *flags, self.certs / f"{name}.crt")


class MakeTest(Certificates):
    def test_openssl_accepts_what_init_makes(self):
        output = self.run_cert("init", "node-1=10.0.0.1", "node-2=10.0.0.2,*.db.example.org,2001:db8::2")
        self.assertIn("--cert-file=certs/node-1.crt --key-file=certs/node-1.key", output)
        self.assertEqual(set(self.contents()), {f"{name}.{end}" for name in ("ca", "node-1", "node-2", "root") for end in ("crt", "key")})
        for path in self.certs.iterdir():
            self.assertEqual(path.stat().st_mode & 0o777, 0o600 if path.suffix == ".key" else 0o644, path)
        for host in ("-verify_ip", "10.0.0.1"), ("-verify_hostname", "node-1"), ("-verify_hostname", "localhost"), ("-verify_ip", "::1"):
            self.verify("node-1", "-purpose", "sslserver", *host)
        for host in ("-verify_ip", "2001:db8::2"), ("-verify_hostname", "a.db.example.org"):
            self.verify("node-2", "-purpose", "sslserver", *host)
        self.verify("node-1", "-purpose", "sslclient")
        self.verify("root", "-purpose", "sslclient")
        for name, flags in (
            ("node-1", ("-verify_ip", "10.0.0.2")),
            ("node-2", ("-verify_hostname", "a.b.db.example.org")),
            ("root", ("-purpose", "sslserver")),
        ):
            with self.subTest(name, flags=flags), self.assertRaises(AssertionError):
                self.verify(name, *flags)

    def test_nodes_and_clients_connect_over_tls(self):
        """The certificates must work with other TLS implementations, such as Python's."""
        self.run_cert("init", "node-1")
        self.run_cert("init", "--cert-dir=others")

        def connect(ca, client):
            """Returns the common name that the server sees."""
            server = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=self.certs / "ca.crt")
            server.verify_mode = ssl.CERT_REQUIRED
            server.load_cert_chain(self.certs / "node-1.crt", self.certs / "node-1.key")
            context = ssl.create_default_context(cafile=ca)
            context.load_cert_chain(f"{client}.crt", f"{client}.key")
            ours, theirs = socket.socketpair()
            results = []

            def serve():
                try:
                    with server.wrap_socket(theirs, server_side=True) as connection:
                        results.append(dict(pair for (pair,) in connection.getpeercert()["subject"]).get("commonName"))
                        connection.sendall(b"!")
                except (ssl.SSLError, OSError) as error:
                    results.append(error)

            thread = threading.Thread(target=serve)
            thread.start()
            try:
                with context.wrap_socket(ours, server_hostname="node-1") as connection:
                    connection.recv(1)
            finally:
                ours.close()
                thread.join()
            return results[0]

        self.assertEqual(connect(self.certs / "ca.crt", self.certs / "root"), "root")
        with self.assertRaisesRegex(ssl.SSLError, "certificate verify failed"):
            connect(self.work_dir / "others/ca.crt", self.certs / "root")
        with self.assertRaisesRegex(ssl.SSLError, "unknown ca"):
            connect(self.certs / "ca.crt", self.work_dir / "others/root")

    def test_each_step_can_be_repeated(self):
        self.assertEqual(self.outcomes("init", "node-1=10.0.0.1"), {"ca.crt": "made", "node-1.crt": "made", "root.crt": "made"})
        before = self.contents()
        self.assertEqual(self.outcomes("init", "node-1=10.0.0.1"), {"ca.crt": "kept", "node-1.crt": "kept", "root.crt": "kept"})
        self.assertEqual(self.outcomes("node", "node-1"), {"node-1.crt": "kept"})
        self.assertEqual(self.contents(), before)
        self.assertEqual(self.outcomes("init", "node-1", "node-2")["node-2.crt"], "made")
        for expected in "certs/node-1.crt doesn't cover 10.0.0.9. If the same machine", "key of its own: first delete node-1.crt and node-1.key":
            self.run_cert("node", "node-1", "--host=10.0.0.9", code=1, expected=expected)
        self.run_cert("client", "node-1", code=1, expected='certs/node-1.crt belongs to a server, "node-1"')
        self.assertEqual({**self.contents(), **before}, self.contents())

    def test_an_interrupted_init_is_completed(self):
        self.run_cert("init", "node-1")
        for name in ("ca", "node-1", "root"):
            (self.certs / f"{name}.crt").unlink()
        keys = self.contents()
        self.assertEqual(set(self.outcomes("init", "node-1").values()), {"made"})
        self.assertEqual({**self.contents(), **keys}, self.contents())
        self.verify("node-1")
        self.run_cert("show", *self.certs.iterdir())

    def test_renewal_keeps_keys(self):
        """The keys don't change. So a node that notices a new certificate already has the key for it."""
        self.run_cert("init", "node-1=10.0.0.1", "node-2")
        self.run_cert("client", "alice")
        before = self.contents()
        (self.certs / "node-1.key").unlink()
        self.assertEqual(
            self.outcomes("init", "--renew"),
            {"ca.crt": "kept", "node-1.crt": "renewed", "node-2.crt": "renewed", "root.crt": "renewed"},
        )
        after = self.contents()
        changed = {name for name in before if after.get(name) != before[name]}
        self.assertEqual(changed, {"node-1.crt", "node-1.key", "node-2.crt", "root.crt"})
        (self.certs / "node-1.key").write_text(before["node-1.key"])
        self.run_cert("show", self.certs / "node-1.crt", expected="10.0.0.1")
        self.verify("node-1", "-verify_ip", "10.0.0.1")
        self.run_cert("node", "node-1", "--host=10.0.0.9", "--renew")
        for address in "10.0.0.1", "10.0.0.9":
            self.verify("node-1", "-verify_ip", address)

        # The CA is renewed if it would expire before the certificates that it issues. Old and new certificates must verify under both CA certificates.
        old = self.work_dir / "old.crt"
        old.write_text(after["ca.crt"])
        self.assertEqual(self.outcomes("init", "--renew", "--days=4000")["ca.crt"], "renewed")
        self.verify("node-1", ca=old)
        self.verify("alice")

    def test_members_of_a_cluster_file(self):
        members = [
            {"node_id": "a", "rpc_url": "10.0.0.1:6666", "api_url": "a.example.org:7777"},
            {"node_id": "b", "rpc_url": ["[2001:db8::1]:6666", "10.0.0.2:6666"], "api_url": "10.0.0.2:7777"},
        ]
        (self.work_dir / "cluster.json").write_text(json.dumps(members))
        self.run_cert("init", "--cluster-config-path=cluster.json")
        self.verify("a", "-verify_ip", "10.0.0.1", "-verify_hostname", "a.example.org")
        self.verify("b", "-verify_ip", "2001:db8::1")
        self.verify("b", "-verify_ip", "10.0.0.2")

    def test_an_external_ca_signs(self):
        self.certs.mkdir()
        key, certificate = self.certs / "ca.key", self.certs / "ca.crt"
        attributes = ("-days", "60", "-subj", "/O=Harbor/CN=CA", "-addext", "keyUsage=keyCertSign")
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", *attributes, "-keyout", key, "-out", certificate)
        self.run_cert("node", "node-1", "--host=10.0.0.1")
        self.verify("node-1", "-verify_ip", "10.0.0.1")
        # This CA expires within a year, and only the tool that created it can renew it.
        self.run_cert("init", "--renew", code=1, expected="was created by another tool")
        (self.certs / "ca.key").unlink()
        self.run_cert("node", "node-2", code=1, expected="the CA key certs/ca.key is missing, so nothing can be signed")

    def test_init_makes_nothing_if_one_node_is_wrong(self):
        members = [{"node_id": "root", "rpc_url": "10.0.0.1:6666", "api_url": "10.0.0.1:7777"}]
        (self.work_dir / "cluster.json").write_text(json.dumps(members))
        for wrong in "a/b", "a=10.0.0.1:7777", "--cluster-config-path=cluster.json":
            self.run_cert("init", "node-1", wrong, code=2)
            self.assertFalse(self.certs.exists(), wrong)

    def test_invalid_requests(self):
        self.run_cert("node", "node-1", code=1, expected="create a CA with `coracle cert init --cert-dir=certs`")
        for arguments, expected in (
            (("init", "root"), "the root user's permissions"),
            (("init", "ca"), "is reserved for the CA"),
            (("client", "a/b"), "invalid certificate name"),
            (("client", "../a"), "invalid certificate name"),
            (("client", "a" * 65), "invalid certificate name"),
            (("client", ""), "NAME is empty"),
            (("node", "a", "--host=https://a"), '"https://a" is neither a DNS name nor an IP address'),
            (("node", "a", "--host=10.0.0.1:7777"), "omit the scheme and port"),
            (("node", "a", "--host=10.0.0.1,"), "is neither a DNS name"),
            (("node",), ""),
            (("init", "--days=0"), "days"),
        ):
            with self.subTest(arguments):
                self.run_cert("init")
                self.run_cert(*arguments, code=2, expected=expected)
        self.assertEqual({path.stem for path in self.certs.iterdir()}, {"ca", "root"})


class ShowTest(Certificates):
    def show(self, *files, code=0):
        return json.loads(self.run_cert("show", "--json", *files, code=code))

    def make(self, name, *flags):
        """Creates a self-signed certificate, as other tools do."""
        key, certificate = self.work_dir / f"{name}.key", self.work_dir / f"{name}.crt"
        openssl("req", "-x509", "-nodes", "-subj", f"/CN={name}", "-keyout", key, "-out", certificate, *flags)
        return certificate

    def make_expired(self):
        """Creates a certificate that was valid in 2020."""
        config, key, request, certificate = (self.work_dir / f"past.{end}" for end in ("cnf", "key", "csr", "crt"))
        config.write_text(
            f"[ca]\ndefault_ca = past\n[past]\ndatabase = {self.work_dir}/index\nnew_certs_dir = {self.work_dir}\n"
            "default_md = sha256\nrand_serial = yes\npolicy = names\n[names]\ncommonName = supplied\n"
        )
        (self.work_dir / "index").touch()
        openssl("req", "-new", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=past", "-keyout", key, "-out", request)
        openssl(
            *("ca", "-batch", "-selfsign", "-notext", "-config", config, "-keyfile", key, "-in", request, "-out", certificate),
            *("-startdate", "20200101000000Z", "-enddate", "20210101000000Z"),
        )
        return certificate

    def test_the_uses_of_a_certificate(self):
        self.run_cert("init", "node-1=10.0.0.1")
        node, root, ca, key = self.show(*(f"certs/{name}" for name in ("node-1.crt", "root.crt", "ca.crt", "ca.key")))
        (certificate,) = node["certificates"]
        self.assertEqual((certificate["common_name"], certificate["uses"]), ("node-1", ["server", "client"]))
        self.assertEqual(certificate["hosts"], ["node-1", "localhost", "127.0.0.1", "::1", "10.0.0.1"])
        self.assertIn(certificate["days_left"], (364, 365))
        self.assertEqual(certificate["issuer"], ca["certificates"][0]["subject"])
        self.assertEqual(root["certificates"][0]["uses"], ["client"])
        self.assertEqual(ca["certificates"][0]["uses"], ["ca"])
        self.assertEqual((key["key"], key["certificates"]), (True, []))
        text = self.run_cert("show", "certs/node-1.crt")
        self.assertIn("usable as  node (server and client)\n  covers     node-1, localhost, 127.0.0.1, ::1, 10.0.0.1\n", text)

    def test_expiring_and_expired_certificates(self):
        self.run_cert("init", "--days=20")
        (warning,) = self.show("certs/root.crt", code=1)[0]["warnings"]
        self.assertRegex(warning, "^CN=root expires in (19|20) days, on .*; renew it$")
        self.run_cert("show", "certs/root.crt", "--warn-days=10")
        self.run_cert("show", self.make_expired(), "--warn-days=0", code=1, expected="CN=past expired on 2021-01-01 00:00 UTC; renew it now")

    def test_unusable_files_are_explained(self):
        self.run_cert("init")
        weak = self.make("weak", "-newkey", "rsa:1024")
        self.run_cert("show", weak, "--warn-days=0", code=1, expected="has a weak key or signature")
        nameless = self.make("nameless", "-newkey", "rsa:2048", "-addext", "extendedKeyUsage=serverAuth", "-addext", "basicConstraints=critical,CA:FALSE")
        self.run_cert("show", nameless, "--warn-days=0", code=1, expected="covers no host, so every client rejects it")
        (self.work_dir / "weak.key").write_text((self.work_dir / "nameless.key").read_text())
        self.run_cert("show", weak, code=1, expected=f"doesn't match {self.work_dir}/weak.key")
        self.run_cert("show", self.work_dir / "weak.key", code=1, expected=f"doesn't match {weak}")
        (self.certs / "root.key").chmod(0o644)
        result = e2e.coracle("cert", "show", self.certs / "root.key")
        self.assertEqual(result.returncode, 0, result)  # volumes with secrets often have these permissions
        self.assertIn("the key is readable by other users", result.stderr)

        self.run_cert("show", "certs/none.crt", "certs/root.crt", code=1, expected="CN=root")
        first, second = self.show("certs/none.crt", "certs/root.crt", code=1)
        self.assertEqual(first["warnings"], ["certs/none.crt can't be read: No such file or directory"])
        self.assertEqual(second["warnings"], [])


class LocalClusterTest(Certificates):
    def check_denials_name_alice(self, root, alice, port):
        """Alice has no permissions at first, and is deleted in the end."""
        tls = ssl.create_default_context(cafile=alice["CORACLE_CERT"].replace("alice.crt", "ca.crt"))
        tls.load_cert_chain(alice["CORACLE_CERT"], alice["CORACLE_KEY"])

        def request(path):
            connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=e2e.WAIT_S, context=tls)
            self.addCleanup(connection.close)
            connection.request("GET", path)
            return connection.getresponse()

        def administer(*commands):
            for command in commands:
                self.assertEqual(e2e.coracle(*command.split(), environment=root).returncode, 0, command)

        self.assertRegex(e2e.coracle("put", "a", "d", environment=alice).stderr, 'user "alice" .* may not write "a".*user get alice.*permission_denied')
        self.assertIn('user "alice" of the client certificate', json.load(request("/v1/data/a"))["error"]["message"])

        administer("role add reader", "role grant-permission reader read a", "user grant-role alice reader")
        events = request("/v1/watch?key=a")
        self.assertEqual(events.status, 200)
        with subprocess.Popen([e2e.BINARY, "watch", "a", "--rev=1"], env=alice, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as watch:
            self.addCleanup(watch.kill)
            watch.stdout.readline()
            administer("user delete alice", "put a e")
            missing = 'the client certificate names the user "alice", who was deleted'
            self.assertIn(missing, watch.communicate(timeout=e2e.WAIT_S)[1])
        self.assertIn(b"the user whom the client certificate names was deleted", events.read())
        self.assertIn(missing, json.load(request("/v1/data/a"))["error"]["message"])
        for command in "get a", "user list", "quota list":
            self.assertIn(missing, e2e.coracle(*command.split(), environment=alice).stderr)

    def test_a_secure_cluster_in_two_commands(self):
        certs = self.work_dir / "local/certs"
        client, peer = e2e.free_ports(2)
        flags = ("--cluster-dir=local", f"--api-port-start={client}", f"--rpc-port-start={peer}")

        def cluster(command, *arguments):
            result = e2e.coracle("cluster", command, *arguments, cwd=self.work_dir)
            self.assertEqual((result.returncode, result.stderr), (0, ""), result)
            return result.stdout

        self.addCleanup(e2e.coracle, "cluster", "down", "--cluster-dir=local", cwd=self.work_dir)
        cluster("init", "--secure", "--cluster-size=1", *flags)
        output = cluster("up", "--detach", "--cluster-dir=local")

        # The printed variable must be enough for a command.
        access = dict([output.partition(": export ")[2].splitlines()[0].split("=", 1)])
        self.assertEqual(e2e.coracle("put", "a", "b", environment=access).stdout, "ok\n")
        self.assertIn("ok", cluster("status", "--cluster-dir=local"))  # the write has waited for the node to catch up
        self.assertIn("leader    node-1", e2e.coracle("status", environment=access).stdout)

        # The name in a certificate is the user's name. Such a user needs no password.
        self.run_cert("client", "alice", "--cert-dir=local/certs")
        alice = {**access, "CORACLE_CERT": f"{certs}/alice.crt", "CORACLE_KEY": f"{certs}/alice.key"}
        for command in ("user add root --no-password", "user grant-role root root", "user add alice --no-password", "auth enable"):
            result = e2e.coracle(*command.split(), environment=access)
            self.assertEqual(result.returncode, 0, result)
        self.assertEqual(e2e.coracle("put", "a", "c", environment=access).stdout, "ok\n")
        self.check_denials_name_alice(access, alice, client)
        result = e2e.coracle("get", "a", "--timeout=2000", f"--endpoints=https://127.0.0.1:{client}", f"--cacert={certs}/ca.crt")
        self.assertEqual(result.returncode, 1, result)

        # A client's certificate is from the same CA, but must not be accepted on the peer port.
        def handshake(name):
            context = ssl.create_default_context(cafile=certs / "ca.crt")
            context.load_cert_chain(certs / f"{name}.crt", certs / f"{name}.key")
            with socket.create_connection(("127.0.0.1", peer), e2e.WAIT_S) as plain:
                with context.wrap_socket(plain, server_hostname="localhost") as connection:
                    return connection.recv(1)

        log = self.work_dir / "local/node-1/server.log"

        def logs_reason():
            """The reason isn't logged at once if another handshake has just failed."""
            with self.assertRaises((ssl.SSLError, ConnectionError)):
                handshake("root")
            return "the certificate of CN=root is for no host" in log.read_text()

        e2e.wait_until(logs_reason, "the node says why")


if __name__ == "__main__":
    e2e.main()
