"""Tests contexts: how `coracle cert` writes them, and that commands never mix the settings of two clusters."""

# suite: ci

import json
import os
import pty
import shutil
import subprocess

from support import cluster as e2e


class Site:
    """A single node with TLS and a CA of its own."""

    def __init__(self, test):
        self.test, self.directory = test, test.directory()
        self.certs = self.directory / "certs"
        self.root, self.alice = self.certs / "root.context", self.certs / "alice.context"
        api, rpc = e2e.free_ports(2)
        self.endpoint = f"https://127.0.0.1:{api}"
        self.node = e2e.Node("one", self.directory, ("127.0.0.1", api), ("127.0.0.1", rpc))
        self.list_members(api)
        self.cert("client", "alice")
        flags = ["--cert-file=certs/one.crt", "--key-file=certs/one.key", "--trusted-ca-file=certs/ca.crt", "--client-cert-auth", "--bcrypt-cost=4"]
        command = [e2e.BINARY, "serve", "--single-node", f"--api-port={api}", f"--rpc-port={rpc}", *flags]
        self.node.command = lambda: ["env", f"--chdir={self.directory}", *command]
        test.addCleanup(self.node.end)

    def cert(self, *arguments):
        return self.test.run_command("cert", *arguments, cwd=self.directory).stdout

    def list_members(self, port):
        (self.directory / "cluster.json").write_text(json.dumps([{"node_id": "one", "rpc_url": "127.0.0.1:1", "api_url": f"127.0.0.1:{port}"}]))
        return self.cert("init", "--cluster-config-path=cluster.json")

    def start(self):
        self.node.start()
        e2e.wait_until(lambda: e2e.coracle("put", "k", "v", f"--context={self.root}").returncode == 0, "the node serves")
        return self

    def add_bob(self, password):
        """Turns authentication on. Returns a handwritten context, as Notepad saves it."""
        (self.directory / "bob.password").write_text(password)
        for command in (
            "user add root --no-password",
            "user add alice --no-password",
            "user add bob --new-user-password-file=bob.password",
            "user grant-role bob root",
            "auth enable",
        ):
            self.test.run_command(*command.split(), f"--context={self.root}", cwd=self.directory)
        pair = self.alice.read_text().partition("certificate: |")
        text = f"\ufeffendpoints: {self.endpoint}\nca_file: certs/ca.crt\nuser: bob\npassword_file: bob.password\n{pair[1]}{pair[2]}"
        path = self.directory / "bob.context"
        path.touch(0o600)
        path.write_bytes(text.strip().replace("\n", "\r\n").encode())
        return path


class Contexts(e2e.TestCase):
    def run_command(self, *arguments, code=0, says="", cwd=None, stdin=None, **variables):
        done = e2e.coracle(*arguments, environment={name: str(value) for name, value in variables.items()}, cwd=cwd, stdin=stdin)
        self.assertEqual(done.returncode, code, done)
        self.assertIn(says, done.stdout + done.stderr)
        return done

    def test_one_copied_file_is_enough(self):
        site, home = Site(self).start(), self.directory()
        self.assertEqual(site.alice.stat().st_mode & 0o777, 0o600)
        (home / ".config/coracle").mkdir(parents=True)
        copy = shutil.copy(site.alice, home / ".config/coracle/prod.context")
        self.assertEqual(self.run_command("get", "k", "--context=prod", HOME=home, XDG_CONFIG_HOME="").stderr, "")
        self.run_command("status", CORACLE_CONTEXT="prod", XDG_CONFIG_HOME=home / ".config", says="\nuser      alice, by certificate\n")
        self.run_command("get", "k", "--context=/dev/stdin", stdin=site.alice.read_text())
        self.run_command("get", "k", "--context=test", XDG_CONFIG_HOME=home, code=2, says=f"save it as {home}/coracle/test.context")
        self.run_command("get", "k", "--context=prd", XDG_CONFIG_HOME=home / ".config", code=2, says='the saved contexts are "prod"\n')
        self.run_command("etcdctl", "get", "k", f"--endpoints={site.endpoint}", f"--cacert={copy}", f"--cert={copy}", says="k\nv\n")
        os.chmod(copy, 0o644)
        self.run_command("get", "k", f"--context={copy}", says="chmod 600")

    def test_cert_rewrites_contexts(self):
        site = Site(self)
        (site.certs / "alice.key").unlink()
        before = site.alice.read_text()
        site.cert("client", "alice", "--renew")
        after = site.alice.read_text()
        self.assertNotEqual(after, before)
        self.assertEqual(after.partition("key: |")[2], before.partition("key: |")[2])
        site.list_members(1234)
        self.assertIn("\nendpoints: https://127.0.0.1:1234\n", site.alice.read_text())
        self.assertIn("CN=alice", site.cert("show", *site.certs.iterdir()))

        site.alice.unlink()
        self.assertIn("No context was written for alice: certs/alice.key", site.cert("client", "alice"))
        self.assertIn("client addresses are unknown", site.cert("init", "one", "--cert-dir=other"))
        self.assertEqual(list(site.directory.glob("other/*.context")), [])
        subjects = {json.loads(site.cert("show", f"{name}/ca.crt", "--json"))[0]["certificates"][0]["subject"] for name in ("certs", "other")}
        self.assertEqual(len(subjects), 2)

    def test_a_running_command_reloads_its_context(self):
        site = Site(self).start()
        output = site.directory / "watched"
        with open(output, "w") as file:
            watch = subprocess.Popen([e2e.BINARY, "watch", "k", "--rev=1", f"--context={site.alice}"], env=e2e.clean_environment(), stdout=file)
        self.addCleanup(watch.wait)
        self.addCleanup(watch.kill)
        e2e.wait_until(lambda: "PUT" in output.read_text(), "the watch has begun")
        site.node.stop()
        for path in site.certs.glob("ca.*"):
            path.unlink()
        site.cert("init", "--renew")
        site.cert("client", "alice", "--renew")
        site.start()
        e2e.wait_until(lambda: output.read_text().count("PUT") > 1, "the watch continues under the new CA")

    def test_clusters_are_never_mixed(self):
        prod, staging = Site(self).start(), Site(self).start()
        bob, other_bob = prod.add_bob("one"), staging.add_bob("two")
        self.run_command("status", f"--context={bob}", says="\nuser      bob, by password\n")
        leftovers = {"CORACLE_ENDPOINTS": staging.endpoint, "ETCDCTL_USER": "root:x", "CORACLE_CACERT": staging.certs / "ca.crt"}
        self.run_command("put", "k", "prod", f"--context={bob}", **leftovers)
        self.run_command("get", "k", CORACLE_CONTEXT=bob, **leftovers, code=2, says="unset CORACLE_ENDPOINTS CORACLE_CACERT ETCDCTL_USER`")
        self.run_command("get", "k", f"--context={bob}", CORACLE_CONTEXT=other_bob, says="prod")
        self.run_command("get", "k", f"--context={bob}", "--user=root", code=2, says="password of root")

        self.run_command("get", "k", f"--context={bob}", f"--endpoints=localhost:{prod.node.api_port}", says="prod")
        for flags in (
            [f"--endpoints={prod.endpoint.replace('https', 'http')}"],
            [f"--endpoints={staging.endpoint}", "--insecure-skip-verify"],
            [f"--endpoints={staging.endpoint}", f"--cacert={staging.certs}/ca.crt"],
        ):
            self.run_command("get", "k", f"--context={bob}", *flags, code=2, says="isn't among the endpoints")
        for command in ["get", "k"], ["status"], ["doctor"]:
            self.run_command(*command, f"--context={bob}", f"--endpoints={staging.endpoint}", "--json", code=1, says='"untrusted"')
        self.run_command("get", "k", f"--context={bob}", f"--endpoints={staging.endpoint}", CORACLE_INSECURE_SKIP_TLS_VERIFY="true", code=1, says="issued by")

        self.run_command("put", "k", "prod", f"--context={other_bob}")
        self.run_command("compare", other_bob, f"--context={bob}", "--values-only", says="equal")
        self.run_command("compare", prod.endpoint, f"--context={bob}", code=1, says="this host doesn't trust")
        self.run_command("put", "k", "v", f"--context={prod.alice}", code=1, says="permission_denied")

    def test_children(self):
        site = Site(self).start()
        child = ["--", "sh", "-c", 'echo "[$CORACLE_CONTEXT]"']
        self.run_command("lock", "job", *child, CORACLE_CONTEXT=site.root, says=f"[{site.root}]")
        self.run_command("put", "app/A", "1", CORACLE_CONTEXT=site.root)
        self.run_command("env", "app/", *child, CORACLE_CONTEXT=site.root, says="[]")

    def test_a_child_uses_the_context_of_the_flag(self):
        site = Site(self).start()
        others = {"CORACLE_CONTEXT": "prod", "CORACLE_ENDPOINTS": "127.0.0.1:1", "CORACLE_USER": "bob:x"}
        # The child fails, so that the watch ends.
        child = ["--", "sh", "-c", 'cd / && "$0" put by "$1" && exit 1', e2e.BINARY]
        for command in ["lock", "job"], ["elect", "boss", "me"], ["watch", "k", "--rev=1"]:
            self.run_command(*command, "--context=certs/root.context", *child, command[0], cwd=site.directory, code=1, **others)
            self.run_command("get", "by", f"--context={site.root}", says=command[0])

        lock, etcd = ("lock", "job", f"--context={site.root}", "--"), {"ETCDCTL_ENDPOINTS": "127.0.0.1:1"}
        self.run_command(*lock, "sh", "-c", 'echo "[$ETCDCTL_ENDPOINTS]"', **etcd, says="[127.0.0.1:1]")
        self.run_command(*lock, e2e.BINARY, "get", "by", **etcd, code=2, says="unset ETCDCTL_ENDPOINTS")

    def test_changes_name_the_cluster(self):
        site = Site(self).start()
        line = f"Cluster: {site.endpoint} (context {site.root})"
        (site.directory / "access.json").write_text("{}")
        self.run_command("put", "k", "new", CORACLE_CONTEXT=site.root)
        for plan in ["import", "certs", "app/"], ["undo", "k", "--rev=2"], ["provision", "access.json"]:
            self.assertIn(line, self.run_command(*plan, "--dry-run", CORACLE_CONTEXT=site.root, cwd=site.directory).stdout)
        self.run_command("undo", "k", "--rev=2", "--yes", f"--context={site.root}", says=f" --context={site.root} k\n")

        terminal, other_end = pty.openpty()
        for descriptor in terminal, other_end:
            self.addCleanup(os.close, descriptor)
        subprocess.run([e2e.BINARY, "del", "k", f"--context={site.root}"], env=e2e.clean_environment(), stdout=other_end, stderr=other_end, check=True)
        self.assertIn(line, os.read(terminal, 4096).decode())

    def test_a_secure_local_cluster_has_a_context(self):
        directory = self.directory()
        self.run_command("cluster", "init", "--secure", "--cluster-size=1", "--api-port-start=21001", cwd=directory)
        self.assertRegex((directory / "local-cluster/certs/root.context").read_text(), r"\nendpoints: https://\S+:21001\nca: ")

    def test_bad_contexts(self):
        path = self.directory() / "bad.context"
        for text, expected in {
            "": "isn't a context",
            "user: bob": "endpoints is missing",
            "endpoints: [a, b]": "line 1: endpoints must be a text",
            "endpoints: a:b:c:x y": "isn't a valid endpoint",
            "endpoints: 127.0.0.1:1\nendpoints: 127.0.0.1:2": "line 2: endpoints is given twice",
            "endpoints: 127.0.0.1:1\nhunter2: x": "line 2: unknown field",
            "endpoints: 127.0.0.1:1\nkey: hunter2": "need each other",
            "endpoints: http://127.0.0.1:1\nca_file: x": "write https://",
            "endpoints: 127.0.0.1:1\nca: hunter2": f'the field "ca" of {path} has no certificate',
            "e\0n\0": "UTF-16",
        }.items():
            path.write_text(text)
            self.assertNotIn("hunter2", self.run_command("get", "k", f"--context={path}", code=2, says=expected).stderr)
        for content in "endpoints: 127.0.0.1:1\nkey: hunter2", "hunter2/" * 100:
            self.assertNotIn("hunter2", self.run_command("get", "k", f"--context={content}", code=2, says="looks like its content").stderr)

    def test_a_secure_single_node(self):
        directory = self.disk_directory()
        serve = ["serve", "--id=one", "--data-dir=data", "--listen-host=0.0.0.0"]
        said = self.run_command(*serve, "--check", cwd=directory, code=2, says="coracle cert init one=HOST").stderr
        self.assertNotIn("cluster_secret_file", said)
        self.run_command("cert", "init", "one=127.0.0.1", cwd=directory)
        self.run_command(*serve, *said.partition("and add `")[2].partition("`")[0].split(), "--init", cwd=directory, says="created an empty store")


if __name__ == "__main__":
    e2e.main()
