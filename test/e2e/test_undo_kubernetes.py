#!/usr/bin/env python3
"""Tests `coracle undo` on keys and values like those of Kubernetes. test/compat/kubernetes/test_undo.py has the real one."""

# suite: ci

import base64
import calendar
import json
import subprocess
import time
import zlib

from support import archiver
from support import cluster as e2e
from support.peer import crc32c
from support.protobuf import field, varint

LEASE = "leases/kube-system/kube-controller-manager"
CLAIM, VOLUME = "persistentvolumeclaims/shop/data", "persistentvolumes/pvc-1"
DEFINITION = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.org"
MARKED_AT = "2026-12-24T13:02:17Z"
OLD_POLICY = "coracle/old-reclaim-policy"


def texts(*pairs):
    return b"".join(field(number, text.encode()) for number, text in pairs)


def stored(uid, marked=False, rest=b"", spec=b"", metadata=b""):
    """Returns an object of a built-in kind. `rest` becomes a field that the undo doesn't know."""
    deletion = field(9, field(1, calendar.timegm(time.strptime(MARKED_AT, "%Y-%m-%dT%H:%M:%SZ")))) if marked else b""
    body = field(1, texts((1, "name"), (5, uid)) + deletion + metadata) + field(2, spec + field(99, rest))
    return b"k8s\0" + field(1, field(1, b"v1")) + field(2, body)


def volume(policy="Retain", old_policy=None, claim_uid="claim-uid", claim_name="data", uid="volume", **more):
    reference = field(4, texts((2, "shop"), (3, claim_name), (4, claim_uid))) if claim_uid else b""
    annotation = field(12, texts((1, OLD_POLICY), (2, old_policy))) if old_policy else b""
    return stored(uid, spec=reference + texts((5, policy)), metadata=annotation, **more)


def claim(uid="claim-uid", marked=False, metadata=b""):
    return stored(uid, marked, spec=texts((3, "pvc-1")), metadata=metadata)


def owned_by(kind, name, uid, api_version="apps/v1"):
    return field(13, texts((1, kind), (3, name), (4, uid), (5, api_version)))


def compressed(value):
    head, body = b"\0k8s\1", varint(len(value)) + zlib.compress(value, wbits=-15)
    return head + crc32c(head + body).to_bytes(4, "little") + body


def custom(uid, marked=False, **rest):
    """Returns a custom resource."""
    return json.dumps({**rest, "metadata": {"uid": uid, "deletionTimestamp": MARKED_AT if marked else None}}).encode()


def encrypted(key_name, text):
    return f"k8s:enc:aescbc:v1:{key_name}:{text}".encode()


class KubernetesCase(archiver.TestCase):
    def setUp(self):
        self.node = self.cluster(1).start().wait_for_leader()
        self.prefix = "/registry/"
        self.put({"namespaces/kube-system": stored("system")})

    def put(self, objects):
        """Sets each path to its value, or deletes it if that is None. Returns the revision."""
        for path, value in objects.items():
            key = {"key": archiver.encoded(self.prefix + path)}
            if value is None:
                response = archiver.call(self.node, "kv/deleterange", key)
            else:
                response = archiver.call(self.node, "kv/put", {**key, "value": base64.b64encode(value).decode()})
        return int(response["header"]["revision"])

    def accident(self, before, after):
        """`after` has the objects that change. The others of `before` are deleted."""
        self.then = self.put(before)
        self.harmed = self.put({**dict.fromkeys(before), **after})

    def versions(self):
        everything = {"key": archiver.encoded("\0"), "range_end": archiver.encoded("\0")}
        return {base64.b64decode(kv["key"]).decode().removeprefix(self.prefix): kv for kv in archiver.call(self.node, "kv/range", everything)["kvs"]}

    def written(self):
        """Returns the objects that were written after the accident, in that order. Each must have a revision of its own."""
        newer = sorted((int(kv["mod_revision"]), path, kv["value"]) for path, kv in self.versions().items() if int(kv["mod_revision"]) > self.harmed)
        self.assertEqual(len({revision for revision, _, _ in newer}), len(newer))
        return {path: base64.b64decode(value) for _, path, value in newer}

    def undo(self, *words, code=0, endpoint=None, target=None):
        target = target or [f"--rev={self.then}"]
        done = e2e.coracle("undo", *words, *target, "--yes", f"--endpoints={endpoint or self.node.endpoint()}")
        self.assertEqual(done.returncode, code, done)
        self.assertNotIn("To revert this undo", done.stdout)
        return done

    def actions(self, *words, code=0):
        plan = json.loads(self.undo(*words, "--dry-run", "--json", code=code).stdout)
        return {key["k"].removeprefix(self.prefix): key["action"] for key in plan["keys"]}


class RuleTest(KubernetesCase):
    def test_only_lost_objects_return(self):
        wide = {f"field{i}": "\0" for i in range(300)}  # more than a request to Coracle may have
        lost = {"configmaps/a/missing": stored("1"), "configmaps/a/marked": stored("2"), "example.org/widgets/a/marked": custom("3", spec=wide)}
        lost |= {"secrets/a/missing": encrypted("first", "old"), "clusterroles/missing": b"another format"}
        others = {"configmaps/a/changed": stored("4"), "configmaps/a/replaced": stored("5"), "configmaps/a/doomed": stored("6", True)}
        others |= {"secrets/a/changed": encrypted("first", "old"), "example.org/widgets/a/changed": custom("7"), "configmaps/a/same": stored("8")}
        self.accident(
            lost | others,
            {
                "configmaps/a/marked": stored("2", True),
                "example.org/widgets/a/marked": custom("3", True, spec=wide),
                "configmaps/a/changed": stored("4", rest=b"newer"),
                "configmaps/a/replaced": stored("other", True),
                "configmaps/a/same": stored("8"),
                "configmaps/a/new": stored("9", True),
                "secrets/a/changed": encrypted("first", "new"),
                "example.org/widgets/a/changed": custom("7", spec={"metadata": {"deletionTimestamp": MARKED_AT}}),
            },
        )
        listed = {path: action for path, action in self.actions("/registry/", "--only-deleted").items() if path not in lost}
        expected = {"configmaps/a/replaced": "other_uid", "configmaps/a/doomed": "was_being_deleted", "configmaps/a/new": "too_new"}
        self.assertEqual(listed, expected | {"secrets/a/changed": "unreadable"})

        output = self.undo("/registry/", "--only-deleted").stdout
        self.assertEqual(self.written(), lost)
        self.assertIn("recreate  /registry/configmaps/  (1 in a)\noverwrite /registry/configmaps/  (1 in a; cancels the deletion)\n", output)
        self.assertIn("Done: 3 recreated, 2 overwritten, 0 deleted, 4 not brought back", output)
        self.assertIn("Objects that were only changed stay as they are: 2.", output)
        self.assertEqual(self.actions("/registry/", "--only-deleted"), listed)

    def test_marked_definitions_go_first_and_a_missing_namespace_last(self):
        before = {DEFINITION: custom("1"), "acme.io/orders/gone/a": custom("2"), "namespaces/gone": stored("3"), "namespaces/shop": stored("4")}
        self.accident(before | {"secrets/gone/a": stored("5")}, {DEFINITION: custom("1", True), "namespaces/shop": stored("4", True)})
        self.undo("/registry/", "--only-deleted")
        self.assertEqual(list(self.written()), [DEFINITION, "namespaces/shop", "acme.io/orders/gone/a", "secrets/gone/a", "namespaces/gone"])

    def test_a_namespace_may_be_gone_terminating_or_alive(self):
        inside = {f"{kind}/shop/web": stored(kind) for kind in ("services/specs", "example.org/widgets", "secrets")}
        outside = {path: stored(path) for path in ("namespaces/shop2", "secrets/shop2/a", "secrets/default/shop", "clusterroles/shop", "example.org/shop/a")}
        outside |= {path: b"foreign" for path in ("other/shop/default/a", "health", "example.org/", "services/shop", "/shop")}
        for state in None, stored("shop", True), stored("shop"):
            with self.subTest(state):
                self.accident({"namespaces/shop": stored("shop"), **inside, **outside}, {"namespaces/shop": state})
                self.assertEqual({path for path, action in self.actions("--namespace=shop").items() if action == "outside"}, set(outside))
                self.assertIn("leave     /registry/secrets/  (1 in default, 1 in shop2)", self.undo("--namespace=shop").stdout)
                self.assertEqual(self.written(), inside if state == stored("shop") else inside | {"namespaces/shop": stored("shop")})

    def test_some_kinds_return_only_with_exact(self):
        paths = ["pods/shop/a", "events/shop/a", "leases/shop/a", "ipaddresses/10.0.0.1", "volumeattachments/a", "endpointslices/shop/a", "minions/a", VOLUME]
        paths += ["mutatingwebhookconfigurations/a", "validatingwebhookconfigurations/a"]
        before = {path: stored(path) for path in paths} | {"namespaces/shop": stored("shop"), VOLUME: volume(claim_uid=None)}
        for form in ["/registry/", "--only-deleted"], ["/registry/"], ["--namespace=shop"], ["--all"], ["/reg", "--only-deleted"], ["/registry"]:
            with self.subTest(form):
                self.accident(before, {"pods/shop/new": stored("new")})
                self.undo(*form, code=0 if form == ["--namespace=shop"] else 1)  # the volume has vanished
                self.assertEqual(list(self.written()), ["namespaces/shop"])
                self.assertIn("pods/shop/new", self.versions())
                self.put({"pods/shop/new": None})

        self.assertEqual(set(self.actions("/registry/pods/shop/").values()), {"left_out", "outside"})
        for path in paths:
            done = self.undo(self.prefix + path, "--exact")
            self.assertIn("doesn't check whether Kubernetes' controllers are paused", done.stderr)
        self.assertEqual(self.written(), before)

    def test_objects_stay_out_if_their_namespace_or_definition_was_being_deleted(self):
        before = {"namespaces/old": stored("1", True), "secrets/old/a": stored("2"), DEFINITION: custom("3", True), "example.org/widgets/shop/a": custom("4")}
        self.accident(before | {"example.org/widgets2/shop/a": custom("5"), "secrets/older/a": stored("6")}, {})
        self.undo("/registry/", "--only-deleted")
        self.assertEqual(list(self.written()), ["example.org/widgets2/shop/a", "secrets/older/a"])
        self.assertIn("already being deleted", self.undo("/registry/namespaces/old", "--exact", code=1).stderr)

    def test_a_time_within_the_deletion_is_corrected(self):
        good = self.put({"namespaces/shop": stored("shop"), "secrets/shop/a": stored("a")})
        self.put({"namespaces/shop": stored("shop", True)})
        self.accident({"namespaces/shop": stored("shop", True, b"a condition")}, {})
        self.assertIn(f"already being deleted. Use --rev={good} instead", self.undo("--namespace=shop", code=1).stderr)

        self.put({"namespaces/shop": stored("shop", True)})
        now = archiver.next_second()
        self.harmed = self.put({"namespaces/shop": None})
        done = e2e.coracle("undo", "--namespace=shop", f"--to={now}", f"--endpoints={self.node.endpoint()}", environment={"TZ": "UTC"})
        self.assertRegex(done.stderr, r"Use --to=2026-12-24T13:02:17(Z|\+00:00) instead")
        self.assertIn("no key /registry/namespaces/shoq", self.undo("--namespace=shoq", code=3).stderr)
        self.assertEqual(self.written(), {})

    def test_wrong_arguments(self):
        self.then = 1
        for flags in ["--namespace="], ["--namespace=shop/"], ["--namespace=shop", "--all"], ["--namespace=shop", "--exact"], ["--namespace=shop", "web"]:
            self.undo(*flags, code=2)

    def test_it_warns_of_an_encryption_key_that_is_no_longer_used(self):
        self.accident({"secrets/a/lost": encrypted("first", "a"), "secrets/b/kept": encrypted("first", "b")}, {"secrets/b/kept": encrypted("first", "b")})
        self.assertNotIn("encrypted with", self.undo("/registry/secrets/a/", "--only-deleted", "--dry-run").stdout)
        self.put({"secrets/b/kept": encrypted("second", "b")})
        for form in ["/registry/secrets/a/", "--only-deleted"], ["/registry/secrets/a/lost", "--exact"]:
            self.assertIn("no current value uses: k8s:enc:aescbc:v1:first:", self.undo(*form, "--dry-run").stdout)


class ContainerTest(KubernetesCase):
    """Kubernetes deletes the objects of a marked Namespace or CustomResourceDefinition."""

    CONTAINERS = "namespaces/shop", DEFINITION
    WIDGET = "example.org/widgets/shop/a"

    def harm(self, changes):
        self.then = self.put({path: custom("old") for path in (*self.CONTAINERS, self.WIDGET)})
        self.harmed = self.put({self.WIDGET: None, **changes})

    def assert_fails_until_it_is_back(self, container, *form):
        for more in ["--dry-run"], []:
            self.assertRegex(self.undo(*form, *more, code=1).stderr, f"{container} is missing or being deleted.*--exact")
        self.assertEqual(self.written(), {})
        self.undo(self.prefix + container, "--exact")
        self.undo(*form)

    def test_a_new_container_may_stay_unless_it_is_marked(self):
        for container in self.CONTAINERS:
            for form in ["--namespace=shop"], ["/registry/", "--only-deleted"]:
                with self.subTest(container=container, form=form):
                    self.harm({container: custom("new")})
                    self.undo(*form)
                    self.harm({container: custom("new", True)})
                    self.assert_fails_until_it_is_back(container, *form)

    def test_a_lost_container_outside_the_choice_is_a_failure(self):
        for container in self.CONTAINERS:
            for state in None, custom("old", True):
                for form in ["/registry/example.org/", "--only-deleted"], [self.prefix + self.WIDGET, "--exact"]:
                    with self.subTest(container=container, state=state, form=form):
                        self.harm({container: state})
                        self.assert_fails_until_it_is_back(container, *form)

    def test_a_lost_container_without_chosen_objects_is_no_failure(self):
        self.put({"secrets/blog/a": stored("a")})
        self.harm({"secrets/blog/a": None, "namespaces/shop": custom("old", True), DEFINITION: None})
        self.undo("/registry/secrets/", "--only-deleted")

    def test_a_container_that_is_marked_after_the_plan_is_a_failure(self):
        self.harm({})
        proxy = e2e.Interceptor(self.node, "KV/Txn", lambda *_: self.put({"namespaces/shop": custom("old", True)}))
        self.assertIn("shop is missing or being deleted", self.undo("--namespace=shop", code=1, endpoint=proxy.endpoint).stderr)


class VolumeCase(KubernetesCase):
    BOUND = {CLAIM: claim(), VOLUME: volume(), "namespaces/shop": stored("shop")}
    MARKED_VOLUME = volume(marked=True)

    def harm(self, changes, before=None):
        self.then = self.put(self.BOUND | (before or {}))
        self.harmed = self.put(changes)


class ProtectionTest(VolumeCase):
    OTHER, PROTECTED = "persistentvolumes/other", volume("Retain", "Delete")

    def test_all_volumes_are_protected_first_and_each_keeps_its_other_fields(self):
        def in_json(policy, **metadata):
            return {"kind": "PersistentVolume", "metadata": {"uid": "json", **metadata}, "spec": {"persistentVolumeReclaimPolicy": policy, "new": [1, None]}}

        others = {self.OTHER: volume("Recycle", claim_uid=None, rest=b"unknown"), "persistentvolumes/kept": volume(claim_uid=None)}
        others |= {"persistentvolumes/json": json.dumps(in_json("Delete")).encode()}
        self.harm({CLAIM: None}, {VOLUME: compressed(volume("Delete")), **others})
        lines = self.undo("--namespace=shop").stdout.splitlines()
        self.assertIn("Protected 3 volumes", lines[0])
        self.assertRegex(lines[-1], "still protected.*Resume the controllers with: kubectl")

        written = self.written()
        self.assertEqual(json.loads(written.pop("persistentvolumes/json")), in_json("Retain", annotations={OLD_POLICY: "Delete"}))
        expected = [(self.OTHER, volume("Retain", "Recycle", claim_uid=None, rest=b"unknown")), (VOLUME, self.PROTECTED), (CLAIM, claim())]
        self.assertEqual(list(written.items()), expected)

    def test_protection_needs_no_confirmation_pause_or_valid_source(self):
        command = ["undo", "/registry/secrets/", f"--endpoints={self.node.endpoint()}"]
        held = stored("lease", spec=texts((1, "manager")) + field(2, 600) + field(4, field(1, int(time.time()))))
        for lease, flags, message in (None, [], "can't prompt"), (None, ["--archive=/missing"], "/missing"), (held, [], "controllers are running"):
            with self.subTest(message):
                self.harm({"secrets/shop/a": None, LEASE: lease}, {VOLUME: volume("Delete"), "secrets/shop/a": stored("a")})
                done = e2e.coracle(*command, f"--rev={self.then}", *flags)
                self.assertIn(message, done.stderr)
                self.assertNotEqual(done.returncode, 0)
                self.assertEqual(self.written(), {VOLUME: self.PROTECTED})

    def test_a_dry_run_and_a_single_secret_leave_the_volumes_alone(self):
        lost = {"secrets/shop/a": stored("a"), "configmaps/shop/a": stored("b")}
        self.harm(dict.fromkeys(lost), {VOLUME: volume("Delete"), **lost})
        self.undo("/registry/", "--dry-run")
        for path in lost:
            self.undo(self.prefix + path, "--exact")
        self.assertEqual(self.written(), lost)

    def test_a_volume_that_changes_meanwhile_is_read_again(self):
        self.harm({CLAIM: None}, {VOLUME: volume("Delete")})
        changes = [volume("Delete", rest=b"newer")]
        proxy = e2e.Interceptor(self.node, "KV/Txn", lambda *_: not changes or self.put({VOLUME: changes.pop()}))
        self.undo("--namespace=shop", endpoint=proxy.endpoint)
        self.assertEqual(self.written()[VOLUME], volume("Retain", "Delete", rest=b"newer"))

    def test_unreadable_volumes_are_never_written_and_need_the_users_word(self):
        for value, name in (encrypted("first", "Delete"), "encrypted"), (b"\xd9\xd9\xf7\xa0", "CBOR"):
            with self.subTest(name):
                self.harm({CLAIM: None}, {VOLUME: value})
                for more in [], ["--force"]:
                    self.assertRegex(self.undo("--namespace=shop", *more, code=1).stderr, f"{name}.*--volumes-protected:\n  kubectl get pv.*{OLD_POLICY}")
                self.assertEqual(self.written(), {})

                self.undo("--namespace=shop", "--volumes-protected")
                self.put({VOLUME: None})
                self.assertIn("can't be read", self.undo(self.prefix + VOLUME, "--exact", "--volumes-protected", "--force", code=1).stderr)
                self.assertEqual(list(self.written()), [CLAIM])

    def test_no_volume_returns_with_the_policy_delete(self):
        for now, expected in (None, self.PROTECTED), (volume("Delete", marked=True), self.PROTECTED), (volume(marked=True), volume()):
            for more in [], ["--force"]:
                with self.subTest(now=now, more=more):
                    self.harm({VOLUME: now}, {VOLUME: volume("Delete")})
                    self.undo(self.prefix + VOLUME, "--exact", *more)
                    self.assertEqual(self.written(), {VOLUME: expected})


class VolumeTest(VolumeCase):
    def test_a_marked_volume_returns_after_its_claim(self):
        self.harm({CLAIM: claim(marked=True), VOLUME: self.MARKED_VOLUME})
        self.assertEqual(self.actions("--namespace=shop", code=1), {CLAIM: "overwrite", VOLUME: "marked_volume"})
        self.undo("/registry/", "--only-deleted")
        self.assertEqual(list(self.written().items()), [(CLAIM, self.BOUND[CLAIM]), (VOLUME, self.BOUND[VOLUME])])

    def test_a_marked_volume_may_have_been_erased_once_its_claim_was_gone(self):
        self.harm({CLAIM: None, VOLUME: self.MARKED_VOLUME})
        for _ in range(2):
            self.assertIn(f"(the volume of /registry/{CLAIM})", self.undo("/registry/", "--only-deleted", code=1).stdout)
            self.assertEqual(list(self.written()), [CLAIM])

    def test_a_claim_that_goes_after_the_plan_leaves_its_volume_protected(self):
        self.harm({CLAIM: claim(marked=True), VOLUME: self.MARKED_VOLUME}, {VOLUME: volume("Delete")})
        proxy = e2e.Interceptor(self.node, "KV/Txn", lambda *_: self.put({CLAIM: None}))
        self.assertIn("Keep the controllers paused", self.undo("/registry/", "--only-deleted", code=1, endpoint=proxy.endpoint).stdout)
        self.assertEqual(self.written(), {VOLUME: volume("Retain")})

    def test_a_vanished_volume_is_a_failure_until_it_is_back(self):
        self.harm({CLAIM: None, VOLUME: None})
        for _ in range(2):
            done = self.undo("--namespace=shop", code=1)
            self.assertRegex(done.stderr, f"{CLAIM} needs the volume /registry/{VOLUME}, which has vanished.*--exact")
            self.assertIn("Only once all that you need is back, resume", done.stdout.splitlines()[-1])
        self.undo(self.prefix + VOLUME, "--exact")
        self.undo("--namespace=shop")
        self.assertEqual(list(self.written()), [CLAIM, VOLUME])

    def test_the_plan_names_a_volume_that_stays_released(self):
        self.harm({CLAIM: None, VOLUME: None})
        self.assertRegex(self.undo(self.prefix + VOLUME, "--exact").stdout, rf"Released.*\n +/registry/{VOLUME}  \(its claim was shop/data\)")

    def test_a_new_claim_is_a_failure(self):
        self.harm({CLAIM: stored("new"), "namespaces/shop": None})
        self.undo("/registry/", "--only-deleted", "--dry-run", code=1)
        self.assertIn("is a new claim", self.undo("/registry/", "--only-deleted", code=1).stderr)
        self.assertEqual(list(self.written()), ["namespaces/shop"])

    def test_no_form_overwrites_an_object_with_another_uid(self):
        """Kubernetes would erase the volume of the new claim, or delete the claims that the new StatefulSet owns."""
        for path in CLAIM, VOLUME, "statefulsets/shop/db":
            with self.subTest(path):
                self.harm({path: stored("new")}, {"statefulsets/shop/db": stored("old")})
                self.assertIn("see 'What doesn't return'", self.undo(self.prefix + path, "--exact", "--force", code=1).stderr)
                self.undo("/registry/", code=1 if path == CLAIM else 0)
                self.assertEqual(self.written(), {})

    def test_a_volume_that_another_claim_has_bound_is_rejected(self):
        self.harm({CLAIM: None, VOLUME: volume(claim_uid="other", claim_name="neighbor"), "persistentvolumeclaims/shop/neighbor": claim("other")})
        self.undo("/registry/secrets/", "--only-deleted")
        for form in ["--namespace=shop"], [self.prefix + VOLUME, "--exact"]:
            self.assertIn("bound to another claim now, shop/neighbor", self.undo(*form, code=1).stderr)
        self.assertEqual(self.written(), {})

    def test_a_claim_that_is_newer_than_the_source_is_rejected_with_a_better_revision(self):
        self.then = self.put({"namespaces/shop": stored("shop"), "secrets/shop/a": stored("a")})
        self.put({CLAIM: claim(), VOLUME: volume()})
        self.harmed = self.put({CLAIM: None, "secrets/shop/a": None})
        (problem,) = json.loads(self.undo("--namespace=shop", "--json", code=1).stdout)["problems"]
        self.assertEqual((problem["problem"], self.written()), ("newer_claim", {}))
        self.undo("--namespace=shop", target=[f"--rev={problem['better_revision']}"])
        self.assertEqual(list(self.written()), [CLAIM, "secrets/shop/a"])

    def test_a_claim_whose_owner_does_not_return_is_rejected(self):
        owners = {"statefulsets/shop/db": ("StatefulSet", "apps/v1"), "acme.io/databases/shop/db": ("Database", "acme.io/v1")}
        for owner, (kind, api_version) in (owners | {"acme.io/tenants/db": ("Tenant", "acme.io/v1")}).items():
            owned = claim(metadata=owned_by(kind, "db", "owner-uid", api_version))
            for new, form in (stored("new"), "/registry/"), (stored("new"), self.prefix + CLAIM), (None, self.prefix + CLAIM):
                with self.subTest(owner=owner, new=new, form=form):
                    self.harm({CLAIM: None, owner: new}, {CLAIM: owned, owner: stored("owner-uid")})
                    for more in [], ["--dry-run"]:
                        self.assertRegex(self.undo(form, "--only-deleted", *more, code=1).stderr, f"deleted with its owner, the {kind} db.*{owner}")
                    self.assertEqual(self.written(), {})

                    self.put({owner: None})
                    self.undo("/registry/", "--only-deleted")
                    self.assertCountEqual(self.written(), [CLAIM, owner])
                    self.put({owner: None})

    def test_a_revision_after_the_owners_deletion_is_rejected_with_a_better_one(self):
        owner = "statefulsets/shop/db"
        self.put(self.BOUND | {owner: stored("owner-uid")})
        good = self.put({CLAIM: claim(metadata=owned_by("StatefulSet", "db", "owner-uid"))})
        self.then = self.put({owner: None})
        self.harmed = self.put({CLAIM: None})
        self.assertRegex(self.undo("--namespace=shop", code=1).stderr, f"Go back to --rev={good} or earlier.\n.*--force")
        self.assertEqual(self.written(), {})

        self.assertIn("Because of --force", self.undo("--namespace=shop", "--force").stderr)
        self.assertEqual(list(self.written()), [CLAIM])

    def test_a_service_whose_address_or_port_is_taken_is_rejected(self):
        def service(uid, address, port):
            return stored(uid, spec=field(1, field(5, port)) + texts((3, address)))

        old, new = "services/specs/shop/old", "services/specs/blog/new"
        for address, port, taken in ("10.0.0.1", 30002, "10.0.0.1"), ("10.0.0.2", 30001, "30001"):
            self.harm({old: None, new: service("new", address, port)}, {old: service("old", "10.0.0.1", 30001), new: None})
            self.assertIn(f"{taken}, which /registry/{new} has", self.undo("--namespace=shop", code=1).stderr)
            self.assertEqual(self.written(), {})
        self.harmed = self.put({new: service("new", "10.0.0.10", 30010)})
        self.undo("--namespace=shop")
        self.assertEqual(list(self.written()), [old])

    def test_a_volume_that_was_created_again_is_listed_with_its_claim(self):
        self.harm({CLAIM: None, VOLUME: volume(uid="new", claim_uid=None)})
        self.assertRegex(self.undo("--namespace=shop").stdout, rf"created again.*\nleave +/registry/{VOLUME}  \(the volume of /registry/{CLAIM}\)")

    def test_the_owners_of_other_claims_and_pods_are_no_failure(self):
        other_claim = {"persistentvolumeclaims/blog/data": stored("a", metadata=owned_by("StatefulSet", "db", "set-uid"))}
        shop = {"namespaces/shop": stored("shop"), "pods/shop/job": stored("pod-uid"), CLAIM: stored("b", metadata=owned_by("Pod", "job", "pod-uid", "v1"))}
        self.accident({"statefulsets/blog/db": stored("set-uid")} | other_claim | shop, other_claim)
        self.undo("--namespace=shop")

    def test_a_snapshot_that_does_not_reach_the_accident_is_a_failure(self):
        snapshot = self.directory() / "snapshot"
        self.harm({"secrets/shop/a": None}, {"secrets/shop/a": stored("a")})
        self.succeeds("backup", snapshot, "--format=etcd", f"--endpoints={self.node.endpoint()}")
        self.assertIn("doesn't reach back to the accident", self.undo("--namespace=shop", code=1, target=[f"--archive={snapshot}"]).stderr)
        for _ in range(2):
            self.undo("--namespace=shop", f"--archive={snapshot}")

    def test_an_unreadable_change_is_a_failure(self):
        for path in self.BOUND:
            with self.subTest(path):
                self.harm({path: encrypted("first", "may be marked")})
                for form in ["/registry/", "--only-deleted"], ["--namespace=shop"], ["/registry/persistentvolumeclaims/shop/", "--only-deleted"]:
                    self.assertIn(f"{path} has changed, but can't be read", self.undo(*form, "--volumes-protected", code=1).stderr)
                self.assertEqual(self.written(), {})

    def test_a_full_revert_deletes_no_new_claim_or_container(self):
        new = {"persistentvolumeclaims/blog/new": stored("a"), "namespaces/blog": stored("b"), DEFINITION: custom("c")}
        self.harm({CLAIM: claim(marked=True), "configmaps/blog/new": stored("d"), **new})
        self.assertEqual(self.actions("/registry/"), {CLAIM: "overwrite", "configmaps/blog/new": "delete", **dict.fromkeys(new, "left_out")})
        self.assertIn("add --only-deleted", self.undo("/registry/", "--dry-run").stdout)

    def test_a_full_revert_keeps_the_policy_of_a_volume(self):
        self.harm({VOLUME: volume(rest=b"newer"), "persistentvolumes/new": stored("new")}, {VOLUME: volume("Delete")})
        self.assertEqual(self.actions("/registry/"), {VOLUME: "left_out", "persistentvolumes/new": "left_out"})


class PauseTest(KubernetesCase):
    def setUp(self):
        super().setUp()
        self.objects = {f"configmaps/a/{i}": stored(str(i)) for i in range(4)}
        self.accident(self.objects, {LEASE: stored("lease")})

    def test_nothing_is_written_while_the_lease_changes(self):
        self.undo("/registry/", "--only-deleted", "--dry-run")
        for form in ["/registry/configmaps/", "--only-deleted"], ["--all"]:
            command = [e2e.BINARY, "undo", *form, f"--rev={self.then}", "--yes", f"--endpoints={self.node.endpoint()}"]
            with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as undo:
                while undo.poll() is None:
                    self.put({LEASE: stored("lease")})
                    time.sleep(0.1)
                self.assertRegex(undo.stderr.read(), r"(?s)controllers are running.*kubectl -n kube-system patch lease.*on every machine")
            self.assertEqual((undo.returncode, list(self.written())), (1, [LEASE]))

        self.assertIn("never writes the Lease", self.undo(self.prefix + LEASE, "--exact", code=1).stderr)
        self.undo("/registry/configmaps/a/0", "--exact")
        self.assertEqual(list(self.written()), [LEASE, "configmaps/a/0"])

    def test_a_lease_that_a_manager_holds_is_no_pause_until_it_expires(self):
        for age_s, code in (0, 1), (700, 0):
            self.harmed = self.put({LEASE: stored("lease", spec=texts((1, "manager")) + field(2, 600) + field(4, field(1, int(time.time()) - age_s)))})
            self.undo("/registry/", "--only-deleted", code=code)
            self.assertEqual(self.written(), {} if code else self.objects)

    def test_it_stops_when_the_controllers_resume(self):
        def resume_after_two_writes(*_):
            if len(self.written()) == 2:
                self.put({LEASE: stored("lease")})
            return True

        proxy = e2e.Interceptor(self.node, "KV/Txn", resume_after_two_writes)
        done = self.undo("/registry/", "--only-deleted", code=1, endpoint=proxy.endpoint)
        self.assertRegex(done.stderr, f"isn't finished: .* Pause them again at once.* --rev={self.then}")
        self.assertIn("So far: 2 recreated", done.stdout)
        self.assertEqual(list(self.written()), ["configmaps/a/0", "configmaps/a/1", LEASE])

    def test_without_a_lease_it_only_warns(self):
        self.put({LEASE: None})
        self.assertIn("has no Lease", self.undo("/registry/", "--only-deleted").stderr)
        self.assertEqual(self.written(), self.objects)


class RecognitionTest(KubernetesCase):
    def use_prefix(self, prefix):
        self.put({"namespaces/kube-system": None})
        self.prefix = prefix
        self.put({"namespaces/kube-system": stored("system")})

    def test_the_api_server_may_have_any_prefix(self):
        self.use_prefix("/tenants/a/")
        objects = {"secrets/shop/a": stored("a"), "secrets/shop/b": stored("b")}
        for form in ["/tenants/a/", "--namespace=shop"], ["/tenants/a/se", "--only-deleted"], ["/tenants/"], ["--all"]:
            with self.subTest(form):
                self.accident({"namespaces/shop": stored("shop"), "pods/shop/a": stored("pod"), **objects}, {"namespaces/shop": stored("shop")})
                self.undo(*form)
                self.assertEqual(self.written(), objects)

    def test_a_snapshot_with_a_very_deep_prefix(self):
        self.use_prefix("/1/2/3/4/5/6/7/8/")
        snapshot, objects = self.directory() / "snapshot", {"namespaces/shop": stored("shop"), "secrets/shop/a": stored("a")}
        self.put(objects)
        self.succeeds("backup", snapshot, f"--endpoints={self.node.endpoint()}")
        self.harmed = self.put(dict.fromkeys(objects))
        self.undo(self.prefix + "namespaces/", target=[f"--archive={snapshot}"])
        self.assertEqual(self.written(), {"namespaces/shop": stored("shop")})

    def test_keys_beside_kubernetes_are_reverted_too(self):
        self.prefix = ""
        self.accident({"app/pods/a": b"old", "/registry/pods/shop/a": stored("pod")}, {})
        self.undo("--all")
        self.assertEqual(self.written(), {"app/pods/a": b"old"})

    def test_another_program_may_use_the_usual_prefix(self):
        self.put({"namespaces/kube-system": None})
        self.accident({"events/a/b": b"old"}, {})
        self.assertIn("To revert this undo", self.succeeds("undo", "/registry/", f"--rev={self.then}", "--yes", f"--endpoints={self.node.endpoint()}"))
        self.assertEqual(self.written(), {"events/a/b": b"old"})

    def test_an_application_may_have_a_setting_for_each_namespace(self):
        self.prefix = "/quota/"
        snapshot = self.directory() / "snapshot"
        settings = {"namespaces/kube-system": b'{"cpu": 1}', "pods/shop/a": b"old"}
        self.then = self.put(settings)
        self.succeeds("backup", snapshot, "--format=etcd", f"--endpoints={self.node.endpoint()}")
        for source in f"--rev={self.then}", f"--archive={snapshot}":
            for prefix in "/quota/", "/quota/pods/":
                with self.subTest(source=source, prefix=prefix):
                    self.harmed = self.put({"pods/shop/a": None})
                    self.assertIn("To revert this undo", self.succeeds("undo", prefix, source, "--yes", f"--endpoints={self.node.endpoint()}"))
                    self.assertEqual(self.written(), {"pods/shop/a": b"old"})

    def test_every_format_of_kube_system_is_recognized(self):
        yaml = b"apiVersion: v1\nkind: Namespace\nmetadata:\n  name: kube-system\n"
        for system in custom("system"), compressed(stored("system")), encrypted("key", "system"), b"\xd9\xd9\xf7\xa0", yaml:
            self.put({"namespaces/kube-system": system})
            self.accident({"pods/a/b": stored("pod")}, {})
            for prefix in "/registry/pods/", "/reg":
                self.assertEqual(self.actions(prefix), {"pods/a/b": "left_out"}, system)

    def test_kubernetes_is_recognized_after_kube_system_was_overwritten(self):
        self.accident({"pods/a/b": stored("pod")}, {})
        self.put({"namespaces/kube-system": b"a mistake"})
        self.assertEqual(self.actions("/registry/pods/", code=1), {"namespaces/kube-system": "unreadable", "pods/a/b": "left_out"})
        self.assertEqual(self.actions("/reg"), {"namespaces/kube-system": "overwrite", "pods/a/b": "left_out"})

    def test_an_object_may_have_a_key_like_that_of_kube_system(self):
        self.put({f"{kind}/namespaces/kube-system": stored(kind) for kind in ("configmaps", "deployments", "secrets")})
        self.accident({"configmaps/a/b": stored("b"), "pods/a/b": stored("pod")}, {})
        self.assertEqual(self.actions("--all"), {"configmaps/a/b": "recreate", "pods/a/b": "left_out"})
        self.assertIn("recreate  /registry/configmaps/  (1 in a)", self.undo("/registry/configmaps/", "--only-deleted").stdout)

    def test_a_revision_from_before_the_cluster_is_rejected(self):
        self.then = 1
        self.put({"secrets/a/b": stored("b")})
        before = self.versions()
        for form in "/registry/", "/registry/secrets/", "--all":
            self.assertIn("didn't exist yet", self.undo(form, code=1).stderr)
        self.assertEqual(self.versions(), before)

    def test_several_clusters_are_undone_one_by_one(self):
        self.prefix = "/second/"
        self.accident({"namespaces/kube-system": stored("second"), "secrets/a/b": stored("b")}, {"namespaces/kube-system": stored("second")})
        self.assertIn("/registry/ and /second/", self.undo("--all", "--only-deleted", code=1).stderr)
        self.assertEqual(self.written(), {})

    def test_openshift_is_rejected(self):
        self.use_prefix("/kubernetes.io/")
        self.prefix = "/"
        self.accident({"kubernetes.io/namespaces/shop": stored("shop"), "openshift.io/routes/shop/web": stored("route")}, {})
        for form in ["--namespace=shop"], ["--namespace=shop", "/kubernetes.io/"], ["--namespace=shop", "/openshift.io/"], ["/openshift.io/routes/"], ["--all"]:
            self.assertIn("OpenShift, which isn't supported", self.undo(*form, code=1).stderr)
        self.assertEqual(self.written(), {})

    def test_a_snapshot_must_be_from_the_same_cluster(self):
        snapshot = self.directory() / "snapshot"
        self.then = self.put({"secrets/a/b": stored("b")})
        self.succeeds("backup", snapshot, "--format=etcd", f"--endpoints={self.node.endpoint()}")
        for system in stored("another"), None:  # without it, only the snapshot shows that these keys are Kubernetes'
            self.harmed = self.put({"secrets/a/b": None, "namespaces/kube-system": system})
            for form in ["/registry/secrets/"], ["/registry/secrets/a/b", "--exact"], ["--all", "--timeline=1"]:
                self.assertIn("kube-system has another UID", self.undo(*form, code=1, target=[f"--archive={snapshot}"]).stderr)

        self.harmed = self.put({"namespaces/kube-system": stored("system")})
        self.undo("/registry/", "--only-deleted", target=[f"--archive={snapshot}"])
        self.assertEqual(self.written(), {"secrets/a/b": stored("b")})


if __name__ == "__main__":
    e2e.main()
