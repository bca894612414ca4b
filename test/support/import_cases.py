"""The cases of `coracle import` that hold for Coracle and for etcd. A subclass sets `self.store` in setUp."""

import base64
import contextlib
import http.client
import json
import os
import pty
import random
import re
import select
import subprocess

from support import cluster as e2e


def encode(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()


def export_of(keys, prefix="app/"):
    """Returns the text that `coracle export` prints for these keys."""
    entries = [{"k_base64": encode(key), "v_base64": encode(value)} for key, value in keys.items()]
    return json.dumps({"prefix": prefix, "revision": 1, "keys": entries, "count": len(entries), "leased": 0})


class Prompt:
    """Runs a command on a terminal until it asks for confirmation. `shown` is what it has printed."""

    def __init__(self, test, *command):
        self.terminal, other_end = pty.openpty()
        test.addCleanup(os.close, self.terminal)
        streams = {"stdin": other_end, "stdout": other_end, "stderr": other_end}
        self.process = subprocess.Popen(["setsid", "--ctty", "--wait", *map(str, command)], env=e2e.clean_environment(), **streams)
        test.addCleanup(self.process.kill)
        os.close(other_end)
        self.shown = ""
        while "? [y/N]" not in self.shown:
            test.assertTrue(self.read(), self.shown)

    def read(self):
        assert select.select([self.terminal], [], [], e2e.WAIT_S)[0], self.shown
        try:
            data = os.read(self.terminal, 1 << 16)
        except OSError:  # the terminal was closed
            return False
        self.shown += data.decode().replace("\r", "")
        return True

    def respond(self, text):
        os.write(self.terminal, text.encode() + b"\n")
        while self.read():
            continue
        return self.process.wait(e2e.WAIT_S)


class ImportTestCase(e2e.TestCase):
    store = None  # has api_host and api_port

    def endpoint_flag(self):
        return f"--endpoints={self.store.api_host}:{self.store.api_port}"

    def call(self, path, body):
        with contextlib.closing(http.client.HTTPConnection(self.store.api_host, self.store.api_port, timeout=e2e.WAIT_S)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            document = json.load(response)
        self.assertEqual(response.status, 200, document)
        return document

    def put(self, key, value, lease=0):
        self.call("kv/put", {"key": encode(key), "value": encode(value), "lease": lease})

    def grant(self):
        return self.call("lease/grant", {"TTL": 600})["ID"]

    def records(self, prefix=""):
        found = self.call("kv/range", {"key": encode(prefix or "\0"), "range_end": encode(prefix.encode() + b"\xff\xff")})
        return {base64.b64decode(kv["key"]): kv for kv in found.get("kvs", [])}

    def keys(self, prefix=""):
        return {key: base64.b64decode(kv.get("value", "")) for key, kv in self.records(prefix).items()}

    def revision(self):
        return int(self.call("kv/range", {"key": encode("x")})["header"]["revision"])

    def tree(self, files):
        root = self.directory()
        for name, content in files.items():
            path = root / os.fsdecode(name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return root

    def file(self, content):
        return self.tree({"dump.json": content}) / "dump.json"

    def run_import(self, *arguments, code=0, **named):
        done = e2e.coracle("import", self.endpoint_flag(), *arguments, **named)
        self.assertEqual(done.returncode, code, done.stdout[-1000:] + done.stderr)
        return done.stdout + done.stderr

    def assert_rejected(self, code, message, *arguments, **named):
        before = self.revision()
        output = self.run_import(*arguments, "--yes", code=code, **named)
        self.assertIn(message, output)
        self.assertEqual(self.revision(), before)
        return output

    def prompt(self, *arguments):
        return Prompt(self, e2e.BINARY, "import", self.endpoint_flag(), *arguments)


class OneNode(ImportTestCase):
    def setUp(self):
        self.store = self.cluster(1).start().nodes[0]
        e2e.wait_until(lambda: e2e.coracle("get", "", "--prefix", self.endpoint_flag()).returncode == 0, "the node serves")


class ImportCases(ImportTestCase):
    def test_random_trees_arrive_byte_for_byte_and_only_differences_are_written(self):
        generator = random.Random(1)
        names = [b"a", b"a.txt", b"b/c", b"b/d/e", b"b0", b"sp ace", b"line\nend", b"\xff\xfe", "ü/ß".encode(), b".hidden", b"-"]
        values = [b"", b"\n", b"x", b"x\r\n", b"\xef\xbb\xbfmarked", b"\0\xff", generator.randbytes(70_000)]
        self.put("app", "outside")
        self.put("app2/a", "outside")
        expected = self.keys()
        for _ in range(15):
            files = {name: generator.choice(values) for name in generator.sample(names, generator.randint(1, len(names)))}
            deletes = generator.random() < 0.5
            wanted = {key: value for key, value in expected.items() if not (deletes and key.startswith(b"app/"))}
            wanted |= {b"app/" + name: value for name, value in files.items()}

            before, root = self.revision(), self.tree(files)
            for _ in range(2):
                self.run_import(root, "app/", "--yes", "--json", *["--delete"] * deletes)
                self.assertEqual((self.keys(), self.revision()), (wanted, before + (wanted != expected)))
            written = {key for key, kv in self.records().items() if int(kv["mod_revision"]) > before}
            self.assertEqual(written, {key for key in wanted if wanted[key] != expected.get(key)})
            expected = wanted

    def test_any_number_of_keys_that_fits_is_one_revision(self):
        for count in (96, 97, 128, 129, 769, 10_000, 50_000, 3):
            keys, before = {f"a/{i}".encode(): str(count % 7).encode() for i in range(count)}, self.revision()
            self.run_import("-", "a/", "--yes", "--delete", stdin=export_of(keys, "a/"))
            self.assertEqual((self.keys(), self.revision()), (keys, before + 1), count)

    def test_both_forms_of_an_export_make_a_copy(self):
        keys = {b"a": b"", b"b/\xff\n": b"\0\xff", b"c.txt": b"\xef\xbb\xbftext\0\r\n", b"d/" * 60 + b"deep": "ü".encode()}
        for name, value in keys.items():
            self.put(b"old/" + name, value)
        self.put("old/instance", "up", self.grant())

        directory, few_files = self.directory(), ["prlimit", "--nofile=40", "--"]
        e2e.coracle("export", self.endpoint_flag(), "old/", directory).check_returncode()
        self.run_import(directory, "files/", "--yes", "--json", prefix=few_files)
        self.run_import("-", "json/", "--from=old/", "--delete", "--yes", "--json", stdin=e2e.coracle("export", self.endpoint_flag(), "old/").stdout)
        for prefix in ("files/", "json/"):
            self.assertEqual(self.keys(prefix), {prefix.encode() + name: value for name, value in keys.items()})

    def test_an_empty_prefix_stands_for_all_keys_only_with_the_flag(self):
        keys = {b"\0": b"1", b"/a": b"2", b"b/c": b"3", b"\xff": b"4"}
        for key, value in keys.items():
            self.put(key, value)
        self.assertEqual(e2e.coracle("export", self.endpoint_flag(), "").returncode, 2)
        dump = self.file(e2e.coracle("export", self.endpoint_flag(), "", "--prefix").stdout)
        self.put("b/c", "changed")
        self.put("stale", "1")
        self.assert_rejected(2, "For all keys, add --prefix", dump, "", "--delete")

        prompt = self.prompt(dump, "", "--prefix", "--delete")
        self.put("hotfix", "1")
        self.assertEqual(prompt.respond("y"), 5, prompt.shown)
        self.run_import(dump, "", "--prefix", "--delete", "--yes")
        self.assertEqual(self.keys(), keys)

        files, directory = {b"a": b"1", b"b/c": b"2"}, self.directory()
        self.run_import(self.tree(files), "", "--prefix", "--delete", "--yes")
        e2e.coracle("export", self.endpoint_flag(), "", directory, "--prefix").check_returncode()
        self.assertEqual((self.keys(), (directory / "b/c").read_text()), (files, "2"))

    def test_a_dump_of_etcdctl_is_copied_without_its_leased_keys(self):
        for key, value in {"staging/a": "1", "staging/empty": "", b"staging/\xff": b"\0\xff"}.items():
            self.put(key, value)
        self.put("staging/instance", "up", self.grant())
        dump = e2e.coracle("etcdctl", self.endpoint_flag(), "get", "staging/", "--prefix", "-w", "json").stdout
        output = self.run_import("-", "prod/", "--from=staging/", "--yes", "--json", stdin=dump)
        self.assertEqual(json.loads(output)["leased_in_source"], 1)
        self.assertEqual(self.keys("prod/"), {b"prod/a": b"1", b"prod/empty": b"", b"prod/\xff": b"\0\xff"})

    def test_incomplete_dumps_of_etcdctl_are_rejected(self):
        for key in ("app/a", "app/b"):
            self.put(key, "1")
        for flag, message in {"--limit=1": '"more"', "--keys-only": "--keys-only", "--count-only": '"count" is 2'}.items():
            dump = e2e.coracle("get", self.endpoint_flag(), "app/", "--prefix", "-w", "json", flag).stdout
            self.assert_rejected(2, message, "-", "app/", "--delete", stdin=dump)

    def test_a_write_since_the_plan_fails_the_whole_import(self):
        lease = self.grant()
        for key in ("app/m/1", "app/m/3", "app/x", "app/y"):
            self.put(key, "up", lease)
        root = self.tree({f"key{i}": "new" for i in range(500)})
        writes = [("app/key499", 0), ("app/key7", lease), ("app/", 0), ("app/m/2", 0), ("app/m/3", 0), ("app/y", 0), ("app/x\0", 0), (b"app/\xff", 0)]
        for key, its_lease in writes:
            with self.subTest(key=key):
                prompt = self.prompt(root, "app/")
                self.put(key, "theirs", its_lease)
                before = self.revision()
                self.assertEqual((prompt.respond("y"), self.revision()), (5, before), prompt.shown[-300:])
                self.assertIn("nothing was changed: another client has written", prompt.shown)
                self.call("kv/deleterange", {"key": encode(key)})

    def test_a_deletion_since_the_plan_fails_the_whole_import(self):
        lease = self.grant()
        for count, service_count in ((3, 0), (200, 0), (200, 60)):
            with self.subTest(count=count, service_count=service_count):
                prefix, files = f"app{count + service_count}/", {f"{i}/setting": "old" for i in range(count)}
                self.run_import(self.tree(files), prefix, "--yes")
                for i in range(service_count):
                    self.put(f"{prefix}{i}/alive", "up", lease)

                prompt = self.prompt(self.tree(files | {"0/setting": "new"}), prefix, "--delete")
                self.call("kv/deleterange", {"key": encode(f"{prefix}2/setting")})
                before = self.revision()
                self.assertEqual((prompt.respond("y"), self.revision()), (5, before), prompt.shown[-300:])
                self.assertIn(f'nothing was changed: another client has deleted "{prefix}2/setting"', prompt.shown)

    def reviewed(self):
        """Returns a source with a change, and the flag for the revision of its plan."""
        self.run_import(self.tree({"a": "old", "b": "old"}), "app/", "--delete", "--yes")
        root = self.tree({"a": "new", "b": "old"})
        revision = re.search(r"^Compared with revision (\d+)\.$", self.run_import(root, "app/", "--dry-run"), re.MULTILINE)[1]
        self.assertEqual(int(revision), self.revision())
        return root, f"--if-unchanged-since={revision}"

    def test_any_change_since_the_review_stops_the_import(self):
        for changes in (["put a"], ["put b"], ["put z"], ["delete a"], ["delete b"], ["put z", "delete z"], ["lease b"]):
            root, flag = self.reviewed()
            lease = self.grant()
            for action, name in map(str.split, changes):
                if action == "delete":
                    self.call("kv/deleterange", {"key": encode(f"app/{name}")})
                else:
                    self.put(f"app/{name}", "old", lease if action == "lease" else 0)
            source = root if action != "lease" else self.tree({"a": "new"})
            for flags in ([], ["--delete"], ["--dry-run"], ["--in-batches"]):
                self.assert_rejected(5, f'"app/{name}" since revision', source, "app/", flag, *flags)
            self.call("lease/revoke", {"ID": lease})

    def test_leases_and_other_prefixes_dont_count_as_a_change_and_a_second_run_succeeds(self):
        expiring = self.grant()
        self.put("app/gone", "up", expiring)
        root, flag = self.reviewed()
        self.put("app/alive", "up", self.grant())
        self.put("app/brief", "up", expiring)
        self.call("lease/revoke", {"ID": expiring})
        self.put("app2/a", "1")
        self.call("kv/deleterange", {"key": encode("app2/a")})
        for _ in range(2):
            self.run_import(root, "app/", flag, "--delete", "--yes")
            self.assertEqual(self.keys(), {b"app/a": b"new", b"app/alive": b"up", b"app/b": b"old"})

    def test_a_revision_that_cant_be_compared_stops_the_import(self):
        root, flag = self.reviewed()
        self.assert_rejected(5, "is in the future", root, "app/", f"--if-unchanged-since={self.revision() + 1}")
        self.assert_rejected(2, "--if-unchanged-since", root, "app/", "--if-unchanged-since=0")
        self.put("other", "1")
        compacted = self.revision()
        self.put("other", "2")
        self.call("kv/compaction", {"revision": compacted})
        self.assert_rejected(5, "has been compacted", root, "app/", flag)
        self.run_import(root, "app/", f"--if-unchanged-since={compacted}", "--yes")

    def test_programs_with_leases_neither_disturb_an_import_nor_lose_their_keys(self):
        for count in (1, 47, 300):
            with self.subTest(count=count):
                prefix, lease, expiring = f"app{count}/", self.grant(), self.grant()
                leased = [prefix, *(f"{prefix}{i}/instance{j}" for i in range(count) for j in range(2))]
                for key in leased:
                    self.put(key, "up", lease)
                for key in ("z1", "z2"):
                    self.put(prefix + key, "up", expiring)
                self.put(prefix + "stale", "old")
                files = {f"{i}/setting": "new" for i in range(count)} | {"y": "new"}

                prompt = self.prompt(self.tree(files), prefix, "--delete")
                for key in (*leased, prefix + "newcomer"):
                    self.put(key, "still up", lease)
                self.call("lease/revoke", {"ID": expiring})
                self.put(prefix[:-1] + "0", "just outside")
                before = self.revision()
                self.assertEqual((prompt.respond("y"), self.revision()), (0, before + 1), prompt.shown[-300:])
                expected = {key.encode(): b"still up" for key in (*leased, prefix + "newcomer")}
                self.assertEqual(self.keys(prefix), expected | {(prefix + name).encode(): b"new" for name in files})

    def test_a_leased_key_is_not_overwritten(self):
        self.put("app/leader", "me", self.grant())
        for flags in ([], ["--in-batches"], ["--dry-run"]):
            self.assert_rejected(1, '"app/leader", but in the cluster it has a lease', self.tree({"a": "1", "leader": "you"}), "app/", *flags)

    def test_a_large_change_needs_batches(self):
        files = {f"file{i}": e2e.incompressible(100_000).encode() for i in range(18)}
        root = self.tree(files)
        self.put("app/stale", "old")
        for flags in ([], ["--dry-run"]):
            self.assertIn("--max-request-bytes", self.assert_rejected(1, "--in-batches", root, "app/", *flags))
        self.run_import(root, "app/", "--in-batches", "--delete", "--yes")
        self.assertEqual(self.keys(), {f"app/{name}".encode(): value for name, value in files.items()})

    def test_a_value_that_fits_no_request_stops_everything(self):
        self.put("app/old", "value")
        for flags in ([], ["--in-batches"], ["--in-batches", "--dry-run"]):
            self.assert_rejected(1, '"app/new" doesn\'t fit into a request', self.tree({"a": "1", "new": "x" * 1_600_000}), "app/", "--delete", *flags)

    def test_a_change_that_fits_is_previewed_without_a_write_and_needs_no_batches(self):
        root, before = self.tree({f"file{i}": e2e.incompressible(100_000) for i in range(14)}), self.revision()
        self.assertIn("14 to create", self.run_import(root, "app/", "--dry-run"))
        self.assertEqual(self.revision(), before)
        self.run_import(root, "app/", "--in-batches", "--yes")
        self.assertEqual(self.revision(), before + 1)

    def test_an_application_may_have_a_setting_for_each_namespace(self):
        self.run_import(self.tree({"namespaces/kube-system": '{"cpu": 1}', "namespaces/shop": "2"}), "/quota/", "--yes")
        self.run_import(self.tree({"kube-system": "3"}), "/quota/namespaces/", "--delete", "--yes")
        self.assertEqual(self.keys("/quota/"), {b"/quota/namespaces/kube-system": b"3"})

    def test_kubernetes_keys_are_rejected(self):
        namespace = '{"kind":"Namespace","metadata":{"name":"kube-system","uid":"1"}}'
        cluster_dump = export_of({"/k/namespaces/kube-system": namespace, "/k/pods/a/b": "{}"}, "/")
        self.assert_rejected(1, "belongs to Kubernetes", "-", "/", stdin=cluster_dump)
        self.assert_rejected(1, "belongs to Kubernetes", "-", "/k/", stdin=export_of({"/k/pods/a/b": b"k8s\0pod"}, "/k/"))

        self.put("/registry/namespaces/kube-system", namespace)
        self.assert_rejected(1, "belongs to Kubernetes", self.tree({"shop/a": "{}"}), "/registry/configmaps/")
        self.assert_rejected(1, "belongs to Kubernetes", self.tree({"app/a": "1"}), "/", "--delete")
        self.run_import(self.tree({"app/a": "1"}), "/", "--yes")
        self.assertEqual(self.keys("/app/"), {b"/app/a": b"1"})
