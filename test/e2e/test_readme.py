"""Pastes the commands that `./dev run` prints, and those of the README, the first cluster and the long tour, into a shell.

The output must be what these pages show.
"""

import re
import subprocess

import cluster as e2e
from guide import DOCS, Page, fenced_blocks

README = (e2e.REPOSITORY / "README.md").read_text()
README_LINES_MAX, README_COLUMNS_MAX = 120, 160

# Runs a command until it has printed a number of lines that aren't empty, and then stops it, as the reader does. BusyBox runs this, too.
UNTIL_CTRL_C = """: >watched
{command} >watched &
while [ "$(grep -c . watched)" -lt {count} ] && kill -0 $!; do sleep 0.1; done
kill $!; wait $!; cat watched
"""


def sh_blocks(text):
    return [body for language, body in fenced_blocks(text) if language == "sh"]


TOUR = sh_blocks((DOCS / "start/tour.md").read_text())


def shown_output(block):
    """Returns the lines that begin with '#', without that character."""
    return lines("\n".join(line[1:] for line in block.splitlines() if line.startswith("#")))


def lines(output):
    """Returns the lines that aren't empty. The ids of leases, the choice of a leader and durations are random."""
    for pattern, name in ((r"\d{12,}", "ID"), (r"\bnode-\d", "NODE"), (r"\d+ ms", "TIME")):
        output = re.sub(pattern, name, output)
    return [line.strip() for line in output.splitlines() if line.strip()]


def without_revisions(lines):
    return [re.sub(r'("revision":|^id: )\d+', r"\1N", line) for line in lines]


def as_pasted(block):
    command, waits, _ = block.partition("# until Ctrl-C")
    return UNTIL_CTRL_C.format(command=command, count=len(shown_output(block))) if waits else block


def tour(run, blocks=TOUR):
    """Returns all blocks as one script, because they use variables that were set before."""
    return "".join(f"\n{as_pasted(block)}\necho == {run}.{number}" for number, block in enumerate(blocks))


def check_tour(test, run, output, errors, blocks=TOUR):
    """Compares the output of tour(run) with the page. A block that shows no output must print some. Returns the rest of the output."""
    test.assertGreater(len(blocks), 3)
    for number, block in enumerate(blocks):
        printed, _, output = output.partition(f"== {run}.{number}\n")
        found, wanted = lines(printed), shown_output(block)
        if run > 0:
            found, wanted = without_revisions(found), without_revisions(wanted)
        test.assertTrue(found, f"{block}\nprinted nothing\n{errors}")
        test.assertEqual(found, wanted or found, f"{block}\nprinted\n{printed}\n{errors}")
    return output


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

    def paste(self, text, directory, api, *flags):
        """Only the ports are changed."""
        for i in range(3):
            text = text.replace(f"localhost:{7777 + i}", f"localhost:{api + i}")
        return subprocess.run(["bash", *flags], input=text, cwd=directory, env=e2e.clean_environment(), capture_output=True, text=True, timeout=2 * e2e.WAIT_S)

    def test_the_readme_is_short(self):
        self.assertLessEqual(len(README.splitlines()), README_LINES_MAX)
        self.assertEqual([line for line in README.splitlines() if len(line) > README_COLUMNS_MAX], [])

    def test_the_first_cluster(self):
        work_dir = self.checkout()
        api, rpc = e2e.free_ports(6)[::3]
        self.addCleanup(subprocess.run, [work_dir / "dev", "stop"], capture_output=True)
        self.dev(work_dir, "build")  # so that the page's own build is quick
        blocks = Page(self, "start/first-cluster").remaining()
        text = tour(0, blocks).replace("cluster init", f"cluster init --api-port-start={api} --rpc-port-start={rpc}")
        shell = self.paste(text, work_dir, api)
        check_tour(self, 0, shell.stdout, shell.stderr, blocks)
        self.assertRegex(shell.stdout, r"(?s)is unreachable.*\nNODE +API")

    def check_the_ten_lines(self, export, api):
        two_commands, ten_lines = sh_blocks(README)
        self.assertEqual(re.findall(r"^\S+ \S+", two_commands, re.M), ["./dev run", "./dev test"])  # test/packaging/fresh runs both
        self.assertEqual(len(ten_lines.splitlines()), 10)
        shell = self.paste(f"{export}\n{ten_lines}", self.directory(), api, "-e")
        self.assertEqual(shell.returncode, 0, shell)
        self.assertRegex(shell.stdout, r'(?s)"v":"blue"}\nok\nonly one process runs this\nkilled .*\nok\nstarted .*\napp/color\ngreen\n.*first\.snap')

    def test_the_tours_can_be_pasted(self):
        self.assertEqual(Page(self, "start/tour").remaining(), TOUR)
        work_dir = self.checkout()
        api, rpc = e2e.free_ports(6)[::3]
        self.addCleanup(subprocess.run, [work_dir / "dev", "stop"], capture_output=True)
        ran = self.dev(work_dir, "run", "--detach", f"--api-port-start={api}", f"--rpc-port-start={rpc}")
        self.assertIn(f"http://127.0.0.1:{api}/v1/data", ran)

        # The shell runs outside the repository. Each run ends with all commands that `./dev run` prints.
        suggested = re.findall(r"^  (\S.*)$", ran, re.M)
        (export,) = [line for line in suggested if line.startswith("export ")]
        text = export
        for run in range(2):
            text += tour(run) + "\n" + "\n".join(suggested) + f"\necho == {run}.suggested"
        shell = self.paste(text, self.directory(), api)
        output = shell.stdout
        for run in range(2):
            output = check_tour(self, run, output, shell.stderr)
            printed, output = output.split(f"== {run}.suggested\n", 1)
            for part in ('"v":"hello from node-1"}\n{"revision":', "\nok\n", "\nleader "):
                self.assertIn(part, printed, shell.stderr)
        self.check_the_ten_lines(export, api)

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
