"""Tests that the files in deploy/ agree with the binary and with each other. No cluster is needed, because the files are only read.
test/packaging/install/test_chart.py tests those for Kubernetes."""

# suite: ci
# needs: python3-yaml

import json
import os
import pathlib
import re
import subprocess
import tempfile

from support import cluster as e2e
from support.yaml_files import read_yaml

DEPLOY = e2e.REPOSITORY / "deploy"


def flags_of_help():
    return set(re.findall(r"--[a-z][a-z-]*", e2e.coracle("serve", "--help").stdout))


def flags_in(arguments):
    """Returns {"--flag": "value"} for a list such as ["serve", "--flag=value"]."""
    return dict(argument.partition("=")[::2] for argument in arguments if argument.startswith("--"))


def constant(path, pattern):
    return re.findall(pattern, (e2e.REPOSITORY / path).read_text())


class ServiceTest(e2e.TestCase):
    def test_the_config_file_takes_effect(self):
        """The unit must not pass settings as flags, since flags override the operator's configuration file."""
        unit = dict(re.findall(r"^(\w+)=(.*)$", (DEPLOY / "systemd/coracle.service").read_text(), re.MULTILINE))
        program, *words = unit["ExecStart"].split()
        self.assertEqual((program, words), ("coracle", ["serve", f"--config-file={unit['ConditionPathExists']}"]))
        work_dir = self.directory()
        file = work_dir / "coracle.json"
        environment = {"STATE_DIRECTORY": f"/var/lib/{unit['StateDirectory']}"}
        for settings, directory in ({}, "/var/lib/coracle"), ({"data_dir": "/data"}, "/data"):
            file.write_text(json.dumps({"node_id": "one", **settings}))
            shown = e2e.coracle("serve", f"--config-file={file}", "--print-config", environment=environment, cwd=work_dir)
            self.assertEqual(json.loads(shown.stdout)["data_dir"]["value"], directory)

    def test_all_services_are_hardened_like_the_node(self):
        node = (DEPLOY / "systemd/coracle.service").read_text()
        for name in ("archive", "archive-drill", "backup"):
            service = (DEPLOY / f"systemd/coracle-{name}.service").read_text()
            self.assertIn(node[node.index("CapabilityBoundingSet=") : node.index("\n[Install]")], service)

    def test_restored_data_are_those_of_the_service(self):
        """`coracle restore` isn't run by systemd, so only the settings can tell it where the service has its data."""
        work_dir = self.directory()
        file = work_dir / "coracle.json"
        (settings,) = constant("docs/guides/three-machines.md", r"(?s)coracle.json <<END\n(.*?)\n *END")
        settings = json.loads(settings)
        self.assertEqual(settings.pop("data_dir"), "/var/lib/coracle")
        del settings["cluster_config_path"]
        file.write_text(json.dumps(settings))
        rejected = e2e.coracle("restore", work_dir / "any.snap", f"--config-file={file}", cwd=work_dir)
        self.assertEqual((rejected.returncode, list(work_dir.iterdir())), (2, [file]), rejected.stderr)
        self.assertIn("data_dir: is required", rejected.stderr)
        self.assertIn("/var/lib/coracle", rejected.stderr)


class ImageTest(e2e.TestCase):
    def setUp(self):
        super().setUp()
        self.lines = (DEPLOY / "Dockerfile").read_text()

    def test_ports_are_the_defaults(self):
        (exposed,) = re.findall(r"^EXPOSE (.*)$", self.lines, re.MULTILINE)
        text = e2e.coracle("serve", "--help").stdout
        defaults = {re.search(rf"--{name}-port=PORT +\[(\d+)\]", text)[1] for name in ("api", "rpc")}
        self.assertEqual(set(exposed.split()), defaults)

    def test_it_installs_what_the_build_needs(self):
        (needed,) = constant("tools/setup.sh", r"BUILD_PACKAGES=\(([^)]*)\)")
        build = self.lines.split("\nFROM ")[1]
        for package in needed.split():
            self.assertRegex(build, rf"\s{re.escape(package)}\s")

    def test_it_builds_like_dev_image(self):
        """packaging/install/image compares the two images, but replaces the stage that compiles."""
        (options,) = constant("tools/build.sh", r"local release=\(([^)]*)\)")
        (setup,) = re.findall(r"^RUN meson setup /build (.*) \\$", self.lines, re.MULTILINE)
        self.assertEqual(set(setup.split()), {*options.split(), "-Db_lto=true"})
        self.assertIn("&& tools/image_root.sh /build/coracle /image\n", self.lines)


class ComposeTest(e2e.TestCase):
    def test_three_nodes(self):
        (document,) = read_yaml(DEPLOY / "compose.yaml")
        members = {member["node_id"]: member for member in json.loads((DEPLOY / "cluster.json").read_text())}
        services = document["services"]
        del services["secret"]
        self.assertEqual(set(services), set(members))
        self.assertEqual(len(services), 3)
        known, data, outside = flags_of_help(), set(), set()
        for name, service in services.items():
            self.assertEqual(service["environment"], {"NODE_ID": name, "CORACLE_TRUSTED_NETWORK": "true"})
            self.assertEqual(service["command"][0], "serve")
            flags = flags_in(service["command"])
            self.assertLessEqual(set(flags), known)
            mounts = dict(volume.split(":")[1::-1] for volume in service["volumes"])
            self.assertEqual(mounts[flags["--cluster-config-path"]], "./cluster.json")
            self.assertEqual(mounts[str(pathlib.PurePath(flags["--cluster-secret-file"]).parent)], "secret")
            self.assertEqual(service["depends_on"], {"secret": {"condition": "service_completed_successfully"}})
            data.add(mounts[str(pathlib.PurePath(flags["--data-dir"]).parent)])
            self.assertEqual(members[name]["rpc_url"], f"{name}:6666")
            self.assertEqual(members[name]["api_url"], f"{name}:7777")
            (port,) = service["ports"]
            self.assertRegex(port, r"^127\.0\.0\.1:\d+:7777$")
            outside.add(port)
        self.assertEqual(len(data), 3)
        self.assertEqual(len(outside), 3)
        self.assertEqual(set(document["volumes"]), data | {"secret"})

    def test_the_secret_is_generated_once(self):
        (document,) = read_yaml(DEPLOY / "compose.yaml")
        service = document["services"]["secret"]
        self.assertEqual(service["volumes"], [f"secret:{service['working_dir']}"])
        user = constant("deploy/Dockerfile", r"USER (.*)")[-1]
        self.assertIn(f"chown {user} ", service["command"][-1])
        command = [word.replace(user, f"{os.getuid()}:{os.getgid()}") for word in service["command"]]
        work_dir, contents = self.directory(), set()
        for _ in range(2):
            subprocess.run(command, cwd=work_dir, check=True)
            contents.add((work_dir / "secret").read_text())
        self.assertEqual((len(contents), (work_dir / "secret").stat().st_mode & 0o777), (1, 0o600))
        result = e2e.coracle("serve", "--id=a", "--cluster-secret-file=secret", "--check", cwd=work_dir)
        self.assertEqual(result.returncode, 0, result)

    def test_the_program_accepts_the_cluster_file(self):
        (document,) = read_yaml(DEPLOY / "compose.yaml")
        with tempfile.TemporaryDirectory() as directory:
            for member in json.loads((DEPLOY / "cluster.json").read_text()):
                arguments = [f"--cluster-config-path={DEPLOY}/cluster.json", f"--data-dir={directory}/data"]
                result = e2e.coracle("serve", *arguments, "--check", environment=document["services"][member["node_id"]]["environment"], cwd=directory)
                self.assertEqual(result.returncode, 0, result)


class TestsTest(e2e.TestCase):
    """./dev test must run every test that test/meson.build lists, and install the packages that each test names."""

    FILES = sorted(e2e.REPOSITORY.glob("test/**/test_*.py"))

    def test_every_test_is_listed(self):
        entry = re.compile(r"^        '([a-z0-9/-]+)': \[([^]]*)\]", re.MULTILINE)
        others, applications = (e2e.REPOSITORY / "test/meson.build").read_text().split("application_tests = {")
        lists = entry.findall(others) + [(f"compat/apps/{name}", names) for name, names in entry.findall(applications.partition("}")[0])]
        listed = {(folder, name) for folder, names in lists for name in re.findall(r"'(\w+)'", names)}
        self.assertEqual(listed, {(str(file.parent.relative_to(e2e.REPOSITORY / "test")), file.stem.removeprefix("test_")) for file in self.FILES})

    def test_tests_that_run_go_declare_it(self):
        texts = {file: file.read_text() for file in self.FILES if file.name != "test_deploy.py"}
        uses_go = r'"go",|go_test\(|build_(etcd|programs)\(|"clients/index", "Go"'
        uses_go += r'|from (bench|support)\b.*\b(etcd_\w+_cases|faults|fleet|go_suite|machine_guides|s3_servers|survey)\b'
        uses_go += r'|from (control_plane|suite) import|import upstream'
        runs = {file for file, text in texts.items() if re.search(uses_go, text)}
        says = {file for file, text in texts.items() if re.search(r"^# needs: .*\bgo\b", text, re.MULTILINE)}
        self.assertGreater(len(runs), 5)
        self.assertEqual(runs, says)


if __name__ == "__main__":
    e2e.main()
