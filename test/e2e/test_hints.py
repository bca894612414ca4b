"""A message names only flags, variables and commands that work where it is printed."""

# suite: ci

import json
import re
import shlex
import shutil
import subprocess

from support import cluster as e2e
from support.archiver import Archiver
from support.command_line import CommandLine

FLAG = re.compile(r"(?<![\w-])--[a-z][a-z0-9-]*")
VARIABLE = re.compile(r"\bCORACLE_[A-Z_]+")
C_TOKEN = re.compile(r"""/\*.*?\*/|'(?:\\.|[^'\\])*'|((?:"(?:\\.|[^"\\])*"[\s\\]*)+)""", re.S)
# A flag within such a command belongs to that command, and not to the node.
OTHER_COMMAND = re.compile(r"`[^`]*`|(?:^|: )coracle .*")

NODE_DIRECTORIES = "api", "http", "kv", "node", "os", "replog", "server", "store"
# The flags in a node's sources that `coracle etcd` rejects, and why no operator of `coracle etcd` is told to use them there.
EXCUSED = {
    "api/etcd/etcd_error.h": ({"--trusted-network"}, "`coracle etcd` is never closed"),
    "api/rest/rest_history.c": ({"--rev"}, "a flag of the client"),
    "api/status/diagnostics.c": ({"--field-selector", "--replicas"}, "flags of kubectl"),
    "base/error.h": ({"--trusted-network"}, "`coracle etcd` is never closed"),
    "kv/apply_command.c": ({"--bump-revision"}, "a flag of both `coracle restore` and `etcdutl snapshot restore`"),
    "node/config_load.c": ({"--id", "--single-node"}, "`coracle etcd` always has a name"),
    "node/join.c": ({"--join"}, "only `coracle serve` reads its members here"),
    "os/net/tls.c": ({"--cert", "--key"}, "flags of the client"),
    "os/net/tls_context.c": ({"--cacert"}, "a flag of the client"),
    "replog/configuration/member_config.c": ({"--witness"}, "the node was given this flag"),
    "replog/host/recover_request.c": ({"--gone"}, "a flag of `coracle recover`, which prints this text"),
}
# The help of `coracle serve`, and the table that has a name for each front end.
NOT_MESSAGES = "node/config.c", "base/setting_names.c"


def strings_of(path):
    """Returns the string literals of a C file. Adjacent ones are joined."""
    literals = filter(None, C_TOKEN.findall(path.read_text()))
    return ["".join(re.findall(r'"((?:\\.|[^"\\])*)"', literal)) for literal in literals]


def flags_of_etcd():
    return {"--help", *re.findall(r"^(--\S+) +obeyed", e2e.coracle("etcd", "--explain-flags").stdout, re.M)}


def flags_for_the_node(text):
    return set(FLAG.findall(OTHER_COMMAND.sub("", text)))


class AsEtcd(e2e.TestCase):
    def test_the_sources_of_a_node(self):
        sources = e2e.REPOSITORY / "src"
        paths = [sources / "base/error.h", *(path for directory in NODE_DIRECTORIES for path in (sources / directory).rglob("*.[ch]"))]
        accepted, rejected = flags_of_etcd(), {}
        for path in paths:
            name = str(path.relative_to(sources))
            flags = {flag for text in strings_of(path) for flag in flags_for_the_node(text)} - accepted
            if flags and name not in NOT_MESSAGES:
                rejected[name] = flags
        self.maxDiff = None
        self.assertEqual(rejected, {name: flags for name, (flags, _) in EXCUSED.items()}, "use setting_name(), or describe the setting in words")

    def test_both_names_of_a_setting_exist(self):
        pairs = re.findall(r'\{"(--\S+)", "(\S+)"\}', (e2e.REPOSITORY / "src/base/setting_names.c").read_text())
        self.assertTrue(pairs)
        of_serve, explained = FLAG.findall(e2e.coracle("serve", "--help").stdout), e2e.coracle("etcd", "--explain-flags").stdout
        for flag, for_etcd in pairs:
            self.assertIn(flag, of_serve)
            forwarded = re.search(rf"^(\S+) +obeyed +as coracle serve {flag}$", explained, re.M)
            self.assertEqual(for_etcd, forwarded[1] if forwarded else "CORACLE" + flag[1:].upper().replace("-", "_"))

    def test_a_node_that_is_short_of_everything(self):
        client, peer = e2e.free_ports(2)
        directory = self.directory()
        flags = f"--listen-client-urls=http://127.0.0.1:{client}", f"--listen-peer-urls=http://127.0.0.1:{peer}", "--quota-backend-bytes=1048576"
        environment = {**e2e.clean_environment(), "CORACLE_MEMORY_LIMIT_BYTES": "48MiB"}
        with open(directory / "log", "w") as log:
            node = subprocess.Popen([e2e.BINARY, "etcd", *flags], cwd=directory, env=environment, stderr=log)
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)
        e2e.wait_until(lambda: "ready to serve" in (directory / "log").read_text(), "the node is ready")

        with e2e.Client("127.0.0.1", client) as rest:
            for _ in range(15):
                rest.put("overwritten", "x" * 100_000)
            e2e.wait_until(lambda: "compacting history early" in (directory / "log").read_text(), "an early compaction")
            responses = (rest.put(f"key/{i}", "x" * 100_000) for i in range(20))
            rejection = next(response for response in responses if response.status != 200).body.decode()
            e2e.wait_until(lambda: re.search(rb"(?s)quota was exceeded.*early", rest.request("GET", "/v1/findings").body), "both diagnostics")
            diagnostics = rest.request("GET", "/v1/findings").body.decode()

        said = "\n".join([rejection, diagnostics, (directory / "log").read_text()])
        self.assertEqual(flags_for_the_node(said) - flags_of_etcd(), set())
        self.assertLessEqual({"--quota-backend-bytes", "CORACLE_HISTORY_BYTES", "CORACLE_MEMORY_LIMIT_BYTES"}, set(re.findall(r"[\w-]+", said)))


class Commands(CommandLine):
    def enable_authentication(self):
        for command in "user add root:secret", "user grant-role root root", "auth enable":
            self.assertEqual(e2e.coracle(*command.split(), environment=self.environment).returncode, 0)

    def paste(self, command):
        """Runs a suggested command in a shell whose environment names no cluster."""
        program, *arguments = shlex.split(command)
        self.assertEqual(program, "coracle")
        done = e2e.coracle(*arguments, environment={"CORACLE_PASSWORD": "secret"})
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def test_etcdctl_names_only_its_own_flags_and_variables(self):
        self.begin(1, **{"bcrypt-cost": 4})
        self.enable_authentication()
        endpoints = f"--endpoints={self.nodes.endpoints()}"
        for command, arguments in (
            ("get", ["key", "--endpoints=a:b:c"]),
            ("get", ["key", "--user=root", endpoints]),
            ("get", ["a", "b", "--prefix"]),
            ("put", ["key", "value", "--lease=x"]),
            ("lease revoke", ["x"]),
            ("compaction", ["x"]),
            ("snapshot save", [self.directory() / "saved.db", endpoints]),
        ):
            with self.subTest(command, arguments=arguments):
                done = e2e.coracle("etcdctl", *command.split(), *arguments, prefix=["setsid", "--wait"])  # without a terminal for a prompt
                self.assertIn("Error: ", done.stderr)
                own = FLAG.findall(e2e.coracle("etcdctl", "--help").stdout + e2e.coracle("etcdctl", *command.split(), "--help").stdout)
                self.assertEqual(set(FLAG.findall(done.stderr)) - set(own), set())
                self.assertEqual(VARIABLE.findall(done.stderr), [])
                self.assertNotIn("`coracle ", done.stderr)  # its default port differs

    def test_a_suggested_command_reaches_the_same_cluster(self):
        self.begin(1, **{"bcrypt-cost": 4, "quota-bytes": "1MiB"})
        self.enable_authentication()
        flags = f"--endpoints={self.nodes.endpoints()}", "--user=root:secret"

        def suggested(pattern, *arguments):
            done = e2e.coracle(*arguments, *flags)
            self.assertNotIn("secret", re.search(pattern, done.stdout + done.stderr)[1])
            return re.search(pattern, done.stdout + done.stderr)[1]

        self.assertEqual(self.paste(suggested(r"`(coracle .*?)`", "user", "get", "nobody")), "root\n")
        self.paste(suggested(r"`(coracle quota list.*?)`", "quota", "remove", "nothing/"))
        self.paste(suggested(r"`(coracle archive list.*?)`", "archive", "forget", "--last-backup"))
        e2e.coracle("role", "add", "head cook", *flags)
        self.paste(suggested(r"`(coracle role get.*?)`", "role", "revoke-permission", "head cook", "menu"))

        # A name that looks like a command is only a name.
        self.assertIn('user "`coracle status`" not found', e2e.coracle("user", "get", "`coracle status`", *flags).stderr)

        revision = json.loads(e2e.coracle("put", "menu/soup", "tomato", "--json", *flags).stdout)["revision"]
        e2e.coracle("put", "menu/soup", "onion", *flags)
        self.paste(suggested(r"To revert this undo: (.*)", "undo", "menu/", f"--rev={revision}", "--yes") + " --yes")
        self.assertEqual(e2e.coracle("get", "menu/soup", *flags).stdout, "onion\n")

        next(i for i in range(20) if e2e.coracle("put", f"large/{i}", "x" * 100_000, *flags).returncode != 0)
        e2e.wait_until(lambda: "NOSPACE" in e2e.coracle("alarm", "list", *flags).stdout, "the alarm")
        self.assertIn("NOSPACE", self.paste(suggested(r"\$ (coracle alarm .*)", "doctor")))

    def test_a_suggested_command_has_the_tls_flags(self):
        certificates = self.make_certificates(name="my certs")
        files = {"cert-file": "node-1.crt", "key-file": "node-1.key", "trusted-ca-file": "ca.crt"}
        (node,) = self.cluster(1).nodes
        node.flags += ["--client-cert-auth", *(f"--{flag}={certificates / file}" for flag, file in files.items())]
        node.start()
        flags = f"--endpoints={node.endpoint()}", f"--cacert={certificates}/ca.crt", f"--cert={certificates}/root.crt", f"--key={certificates}/root.key"
        e2e.wait_until(lambda: e2e.coracle("role", "add", "cook", *flags).returncode == 0, "the node serves")
        self.assertEqual(self.paste(re.search(r"`(coracle .*?)`", e2e.coracle("role", "get", "waiter", *flags).stderr)[1]), "cook\n")

    def test_history_suggests_a_command_with_the_key_of_the_archive(self):
        self.begin(1)
        target, key = self.directory() / "my archive", f"--key-file={e2e.write_secret(self.directory() / 'archive.key')}"
        archiver = Archiver(self, target, self.nodes.endpoints(), key).wait_for_base_backups(1)
        self.run_ok("put", "shop", "open")
        archiver.wait_until_safe()
        said = e2e.coracle("history", "shop", f"--archive={target}", key).stderr
        self.assertIn("can be restored", self.paste(re.search(r"`(coracle archive check.*?)`", said)[1]))


class Pages(e2e.TestCase):
    """A message that names a page of the manual is followed by the place of the manual."""

    def stderr_of_a_node_without_a_store(self, binary):
        api, rpc = e2e.free_ports(2)
        flags = "--id=one", f"--data-dir={self.directory()}", f"--api-port={api}", f"--rpc-port={rpc}", "--listen-host=127.0.0.1"
        said = e2e.coracle("serve", *flags, binary=binary).stderr
        self.assertIn("in docs/guides/troubleshooting.md", said)
        return said

    def test_each_layout_finds_its_manual(self):
        layouts = {"meson install": ("bin", "share/doc/coracle"), "tar file": (".", "."), "checkout": ("build/release", ".")}
        for name, (programs, documents) in layouts.items():
            root = self.directory().resolve()
            shutil.copytree(e2e.REPOSITORY / "docs", root / documents / "docs")
            (root / programs).mkdir(parents=True, exist_ok=True)
            binary = shutil.copy(e2e.BINARY, root / programs / "coracle")
            self.assertIn(f"docs/ is in {root / documents},", self.stderr_of_a_node_without_a_store(binary), name)

    def test_other_messages_do_not_mention_the_manual(self):
        self.assertNotIn("docs/", e2e.coracle("nonsense").stderr)


class Limits(e2e.TestCase):
    def test_a_rejection_names_the_limit_that_was_exceeded(self):
        nodes = self.cluster(1).start()
        nodes.wait_until_writable()
        endpoints = f"--endpoints={nodes.endpoints()}"
        for arguments, message in (
            (["put", "k" * 65537, "v"], "the key is longer than 65536 bytes (key_too_large"),
            (["user", "add", "u" * 70000, "--no-password"], "the name of the user or role is longer than 65536 bytes"),
            (["etcdctl", "user", "add", "u:" + "p" * 73], "password length exceeds 72 bytes"),
            (["quota", "set", "q" * 100000, "--keys=1"], "the prefix must have 1 to 256 bytes"),
            (["usage", "q" * 100000], "the limit of 65536 bytes"),
            (["usage", "q" * 65400], "the limit of 65536 bytes"),
        ):
            done = e2e.coracle(*arguments, endpoints)
            self.assertEqual(done.returncode, 1, done.stderr)
            self.assertIn(message, done.stderr)

        with nodes.nodes[0].client() as client:
            responses = [client.request("POST", "/v3/auth/role/add", {"name": f"{i}" + "r" * 65000}) for i in range(270)]
        self.assertEqual((responses[0].status, responses[-1].status), (200, 429))
        self.assertIn("users and roles have reached their limit of 16 MiB", e2e.coracle("role", "add", "more", endpoints).stderr)

    def test_too_many_addresses_to_join(self):
        addresses = ",".join(f"127.0.0.1:{port}" for port in e2e.free_ports(10))
        done = e2e.coracle("serve", "--check", "--id=a", f"--data-dir={self.directory()}", f"--join={addresses}")
        self.assertIn("has more than 9 addresses", done.stderr)


if __name__ == "__main__":
    e2e.main()
