"""Pastes the commands that `./dev run` prints, and those of the README, the quick start and the concepts, into a shell.

The output must be what these pages show: a `text` block that follows an `sh` block is its output. The shell is mostly an interactive zsh, the default
of macOS, in which `#` starts no comment.
"""

# suite: ci, optimized
# needs: zsh

import re
import subprocess

from support import cluster as e2e
from support.guide import DOCS, Page
from support.tour_page import TOUR, Step, check_tour, steps_of, tour

README = (e2e.REPOSITORY / "README.md").read_text()
README_COLUMNS_MAX = 160
BASH = ["bash"]
ZSH = ["zsh", "--no-rcs", "--interactive", "--no-zle", "--no-monitor", "--no-prompt-sp"]


class Readme(e2e.TestCase):
    def checkout(self):
        """Returns a copy of the repository in which nothing has been built or run yet."""
        work_dir = self.directory()
        for path in e2e.REPOSITORY.iterdir():
            if path.name != "local-cluster":
                (work_dir / path.name).symlink_to(path)
        return work_dir

    def dev(self, work_dir, *arguments):
        # The first run may have to build, even if the other tests use an existing binary.
        done = subprocess.run([work_dir / "dev", *arguments], env=e2e.clean_environment(), capture_output=True, text=True, timeout=40 * e2e.WAIT_S)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def paste(self, text, directory, api, shell=ZSH):
        """Only the ports are changed. The shell gets its own session, so that it leaves the terminal of the tests alone."""
        for i in range(3):
            text = text.replace(f"localhost:{7777 + i}", f"localhost:{api + i}")
        return subprocess.run(shell, input=f"{text}\n", cwd=directory, env={**e2e.clean_environment(), "PS1": "", "PS2": ""},
                              capture_output=True, text=True, timeout=2 * e2e.WAIT_S, start_new_session=True)

    def follow(self, run, steps, directory, api, before="", shell=ZSH):
        done = self.paste(before + tour(run, steps), directory, api, shell)
        check_tour(self, run, done.stdout, done.stderr, steps)
        self.assertEqual(re.findall(r"(?m)^(?:zsh|bash): .*", done.stderr), [])
        return done.stdout

    def test_this_zsh_has_no_comments(self):
        self.assertEqual(self.paste("echo a # b", self.directory(), 0).stdout, "a # b\n")

    def test_the_readme_is_wrapped(self):
        self.assertEqual([line for line in README.splitlines() if len(line) > README_COLUMNS_MAX], [])

    def test_the_first_cluster(self):
        work_dir = self.checkout()
        api, rpc = e2e.free_ports(6)[::3]
        self.addCleanup(subprocess.run, [work_dir / "dev", "stop"], capture_output=True)
        self.dev(work_dir, "build")  # so that the page's own build is quick
        single_node = Page(self, "start/first-cluster", "Run a single node")
        self.assertEqual(single_node.remaining(), ["coracle serve --single-node\n"])  # test_config.py runs this command
        sections = [
            Page(self, "start/first-cluster", "Start three nodes"),
            Page(self, "start/first-cluster", "Kill the leader"),
            Page(self, "start/first-cluster", "Stop the nodes"),
        ]
        for section in sections:
            section.remaining()
        text = "".join(section.text for section in sections)
        steps = steps_of(text.replace("cluster init\n", f"cluster init --api-port-start={api} --rpc-port-start={rpc}\n"))
        self.assertRegex(self.follow(0, steps, work_dir, api), r"(?s)is unreachable.*\nNODE +API")

    def test_the_commands_for_docker_are_the_tested_ones(self):
        """test/packaging/install/test_image.py runs those of the quick start."""
        tested = Page(None, "start/first-cluster", "Start in containers").text.splitlines()
        commands = re.findall(r"(?m)(?:^|`)(docker \w+ [^`\n]+)", re.sub(r"\\\n +", "", README))
        self.assertTrue(commands)
        self.assertEqual([command for command in commands if command not in tested], [])

    def test_the_concepts(self):
        examples = {path.name: steps for path in DOCS.glob("concepts/*.md") if (steps := steps_of(path.read_text()))}
        self.assertGreater(len(examples), 3)
        for name, steps in examples.items():
            with self.subTest(name), e2e.Cluster(1) as cluster:
                cluster.start().wait_for_leader()
                programs = self.directory()
                (programs / "coracle").symlink_to(e2e.BINARY)
                self.follow(0, steps, programs, 0, f"export PATH={programs}:$PATH CORACLE_ENDPOINTS={cluster.nodes[0].endpoint()}")

    def check_the_readme(self, work_dir, export, api):
        """The first steps need only the terminal in which the nodes were started. The import runs elsewhere, since `build` is shared."""
        start, failover, first_import = steps_of(README)
        self.assertEqual(start.commands, "./dev run --detach\n")
        self.assertIn("`./dev test`", README)
        self.assertTrue(failover.output)
        self.follow(0, [failover], work_dir, api)
        shell = self.paste(f"{export}\n{first_import.commands}", self.directory(), api, [*ZSH, "-e"])
        self.assertEqual(shell.returncode, 0, shell)
        self.assertRegex(shell.stdout, r"(?s)Done: 1 created.*\ndb\.example\.org\n")

    def test_the_tours_can_be_pasted(self):
        self.assertEqual(Page(self, "start/first-cluster", "Take the tour").remaining(), [step.commands for step in TOUR])
        work_dir = self.checkout()
        api, rpc = e2e.free_ports(6)[::3]
        self.addCleanup(subprocess.run, [work_dir / "dev", "stop"], capture_output=True)
        ran = self.dev(work_dir, "run", "--detach", f"--api-port-start={api}", f"--rpc-port-start={rpc}")
        self.assertIn(f"http://127.0.0.1:{api}/v1/data", ran)

        # The shell runs outside the repository. Each run ends with all commands that `./dev run` prints.
        suggested = re.findall(r"^  (?!node-)(\S.*)$", ran, re.M)
        (export,) = [line for line in suggested if line.startswith("export ")]
        for run, shell in enumerate((ZSH, BASH)):
            output = self.follow(run, [*TOUR, Step("\n".join(suggested), "")], self.directory(), api, export, shell)
            self.assertRegex(output, r'(?s)"v":"hello from node-1"}\n{"revision":[^\n]*\nok\n.*\nleader ')
        self.check_the_readme(work_dir, export, api)

        # A second run must find the nodes running. The nodes of another checkout must have no influence.
        self.assertIn("the nodes are already running", self.dev(work_dir, "run", "--detach"))
        other = self.checkout()
        taken = subprocess.run([other / "dev", "run", "--detach", f"--api-port-start={api}", f"--rpc-port-start={rpc}"],
                               env=e2e.clean_environment(), capture_output=True, text=True, timeout=e2e.WAIT_S)
        self.assertNotEqual(taken.returncode, 0, taken)
        self.assertIn(f"can't listen on port {api}", taken.stderr)
        self.assertEqual(self.dev(work_dir, "stop").strip(), "stopped 3")


if __name__ == "__main__":
    e2e.main()
