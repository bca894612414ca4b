"""Tests that docs/guides/upgrade.md and docs/design/evidence.md name tests that exist, and versions that these tests use; and that the binary,
the guide and the baseline agree on the oldest release for a rolling upgrade."""

# suite: ci
# needs: git

import json
import re
import unittest

from support import baseline
from support import cluster as e2e
from support.upgrades import THIS_RELEASE
from tools import evidence, test_headers

VERSIONS_PAGE = "docs/design/evidence.md"
DEBIAN = {"bullseye": "11", "bookworm": "12", "trixie": "13"}
ETCD_MODULES = "test/compat/etcd/go.mod"
KUBERNETES = "test/compat/kubernetes/go.mod", r"k8s\.io/kubernetes v(\S+)"
# For each row of the tested versions: a file, and the pattern of the version in it. None stands for whatever the machine's Debian has.
PINS = {
    "Kubernetes' control plane, on Coracle": KUBERNETES,
    "kubeadm": KUBERNETES,
    "Kubernetes' storage tests (k8s.io/apiserver)": ("test/compat/kubernetes/go.mod", r"=> k8s\.io/apiserver v(\S+)"),
    "Kubernetes, running the Helm chart": ("test/compat/kubernetes/real_cluster.py", r"kubernetes-server ==([\d.]+)"),
    "Helm, unless another one is installed": ("tools/setup.sh", r"HELM_VERSION=(\S+)"),
    "etcd: same responses, import and export": (ETCD_MODULES, r"etcd/server/v3 v(\S+)"),
    "etcd: archive and mirror": (ETCD_MODULES, r"etcd/server/v3 v(\S+)"),
    "etcd: import, export, archive, mirror and etcdctl": ("test/compat/etcd-releases/test_newest.py", r'RELEASES = "(.+?)"'),
    "etcd: import into the Helm chart": ("test/compat/kubernetes/real_cluster.py", r'"etcd ==([\d.]+)'),
    "etcdctl": (ETCD_MODULES, r"etcd/etcdctl/v3 v(\S+)"),
    "etcdctl of Debian 12": None,
    "Go: go.etcd.io/etcd/client/v3": (ETCD_MODULES, r"etcd/client/v3 v(\S+)"),
    "Python: aetcd": ("test/compat/clients/python/requirements.txt", r"aetcd==(\S+)"),
    "Node: etcd3": ("test/compat/clients/node/package.json", r'"etcd3": "(.+?)"'),
    "Java: jetcd": ("test/compat/clients-built/java/pom.xml", r"jetcd-core</artifactId>\s*<version>(.+?)<"),
    "Rust: etcd-client": ("test/compat/clients-built/rust/Cargo.toml", r'etcd-client = \{ version = "=(.+?)"'),
    "Patroni": ("tools/setup.sh", r"patroni==(\S+)"),
    "Cilium's tests": ("test/compat/apps/go.mod", r"cilium/cilium v(\S+)"),
    "Vitess's tests": ("test/compat/apps/go.mod", r"vitess\.io/vitess v(\S+)"),
    "kvtools' tests": ("test/compat/apps/go.mod", r"kvtools/etcdv3 v(\S+)"),
    "Vault": ("test/compat/apps/vault/test_faults.py", r'VERSION = "(.+?)"'),
    "Traefik": ("test/compat/apps/traefik/test_faults.py", r'VERSION = "(.+?)"'),
    "SeaweedFS' filer": ("test/compat/apps/seaweedfs/test_faults.py", r'VERSION = "(.+?)"'),
    "tooz": ("test/compat/apps/tooz/requirements.txt", r"tooz==(\S+)"),
    "S3: versitygw": ("test/compat/s3/go.mod", r"versity/versitygw v(\S+)"),
    "S3: SeaweedFS": ("test/compat/s3-servers/test_seaweedfs.py", r'VERSION = "(.+?)"'),
    "S3: moto": ("test/compat/s3-servers/test_moto.py", r'VERSION = "(.+?)"'),
    "Debian on x86-64: the build and the packages": ("test/packaging/install/test_package.py", r'make_root\(cls, "(\w+)"'),
    "Debian on x86-64: the build": ("test/packaging/fresh/test_debian13.py", r'SUITE = "(\w+)"'),
    "Debian on x86-64: the static binary, its deb and its RPM": ("test/packaging/release/test_packages.py", r'make_root\(cls, "(\w+)"'),
    "The static binary beside CentOS 6's glibc": ("test/packaging/release/test_static.py", r"sysroot_linux-64=([\d.]+)"),
    "The static binary with only musl and BusyBox, from Debian": ("test/packaging/release/test_static.py", r'"(\w+)", \["busybox-static"'),
    "The static binary for arm64, under qemu-user of Debian": None,
}


def read(path):
    return (e2e.REPOSITORY / path).read_text()


def rows(first_heading, page="docs/guides/upgrade.md"):
    """Returns the cells of the rows of all tables whose first column has this heading."""
    tables = re.findall(rf"^\| {first_heading} \|.*\n\| ---.*\n((?:\|.*\n)+)", read(page), re.M)
    assert tables, first_heading
    return [line[2:-2].split(" | ") for line in "".join(tables).splitlines()]


class PageTest(unittest.TestCase):
    def full_names(self, cell):
        """Returns the full names of the tests in a cell, such as compat/etcd/migration. Each must exist."""
        names = []
        for name in cell.split(", "):
            directory, program = name.strip("`").split("/")
            paths = list(e2e.REPOSITORY.glob(f"test/**/{directory}/test_{program}.py"))
            self.assertEqual(len(paths), 1, name)
            names.append(f"{paths[0].parent.relative_to(e2e.REPOSITORY / 'test')}/{program}")
        return names

    def test_ci_runs_a_test_of_each_promise(self):
        for promise, tests in rows("promise"):
            with self.subTest(promise):
                self.assertTrue(any(test_headers.of(name).suite in test_headers.IN_CI for name in self.full_names(tests)))

    def test_the_versions_are_those_that_the_tests_pin(self):
        versions = {what: version for what, version, _, _ in rows("what", VERSIONS_PAGE)}
        self.assertEqual(set(versions), set(PINS))
        for what in filter(PINS.get, PINS):
            with self.subTest(what):
                path, pattern = PINS[what]
                self.assertEqual({DEBIAN.get(found, found) for found in re.findall(pattern, read(path))}, {versions[what]})

    def test_each_version_is_tested_by_ci_nightly_or_by_its_row_of_evidence(self):
        commands = {f"[{row.name}](../../{evidence.PAGE})": evidence.words_of(row.command) for row in evidence.rows_of(read(evidence.PAGE))}
        for what, _, tests, run in rows("what", VERSIONS_PAGE):
            with self.subTest(what):
                for name in self.full_names(tests):
                    if test_headers.of(name).suite in test_headers.IN_CI:
                        self.assertEqual(run, "CI")
                        continue
                    if test_headers.of(name).suite == "nightly":
                        self.assertEqual(run, "nightly")
                        continue
                    command, *parts = commands.get(run, [None])
                    self.assertTrue(command == "test" and any(part in name for part in parts), f"{run} is no row that runs {name}")


class OldestReleaseTest(unittest.TestCase):
    version = json.loads(e2e.coracle("version", "--json").stdout)

    def test_the_page_says_what_the_binary_says(self):
        self.assertIn([THIS_RELEASE, self.version["oldest_rolling_upgrade"]], rows("release"))

    def test_stored_data_opens_from_the_first_release_with_fixtures(self):
        self.assertEqual(self.version["oldest_upgrade"], "0.4")
        self.assertTrue((e2e.REPOSITORY / "test/e2e/data/0.4").is_dir())

    def test_the_baseline_is_one_full_commit_id(self):
        self.assertRegex(baseline.COMMIT, r"\A[0-9a-f]{40}\Z")

    @unittest.skipUnless(baseline.has_history(), "needs a clone with the full history")
    def test_the_baseline_is_an_ancestor_with_the_oldest_release_for_a_rolling_upgrade(self):
        self.assertEqual(baseline.release(), self.version["oldest_rolling_upgrade"])
        self.assertEqual(baseline.git("merge-base", "--is-ancestor", baseline.COMMIT, "HEAD").returncode, 0, "a rebase has replaced the baseline")


if __name__ == "__main__":
    e2e.main()
