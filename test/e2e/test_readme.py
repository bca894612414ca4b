"""Pastes the commands that `./dev run` prints, and those in README.md, into a shell. The output must be what the README shows."""

import re
import subprocess

import cluster as e2e

README = (e2e.REPOSITORY / "README.md").read_text()


def blocks():
    """Yields each sh block: its text, and the expected output, which is in the lines that begin with '#'."""
    for text in re.findall(r"^```sh\n(.*?)^```$", README, re.M | re.S):
        yield text, "\n".join(line[1:] for line in text.splitlines() if line.startswith("#"))


def lines(output):
    """Returns the lines that aren't empty. The ids of leases, the choice of a leader and durations are random."""
    for pattern, name in ((r"\d{12,}", "ID"), (r"\bnode-\d", "NODE"), (r"\d+ ms", "TIME")):
        output = re.sub(pattern, name, output)
    return [line.strip() for line in output.splitlines() if line.strip()]


def without_revisions(lines):
    return [re.sub(r'("revision":|^id: )\d+', r"\1N", line) for line in lines]


def tour(run):
    """Returns all blocks as one script, because they use variables that were set before."""
    return "".join(f"\n{block}\necho == {run}.{number}" for number, (block, _) in enumerate(blocks()))


def check_tour(test, run, output, errors):
    """Compares the output of tour(run) with the README. Returns the rest of the output."""
    test.assertGreater(len(list(blocks())), 3)
    for number, (block, expected) in enumerate(blocks()):
        printed, _, output = output.partition(f"== {run}.{number}\n")
        found, wanted = lines(printed), lines(expected)
        if run > 0:
            found, wanted = without_revisions(found), without_revisions(wanted)
        test.assertEqual(found, wanted, f"{block}\nprinted\n{printed}\n{errors}")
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

    def test_the_tour_can_be_pasted(self):
        work_dir = self.checkout()
        api, rpc = e2e.free_ports(6)[::3]
        self.addCleanup(subprocess.run, [work_dir / "dev", "stop"], capture_output=True)
        ran = self.dev(work_dir, "run", "--detach", f"--api-port-start={api}", f"--rpc-port-start={rpc}")
        self.assertIn(f"http://127.0.0.1:{api}/v1/data", ran)

        # The shell runs outside the repository. Only the ports are changed. Each run ends with all commands that `./dev run` prints.
        suggested = re.findall(r"^  (\S.*)$", ran, re.M)
        text = "\n".join(line for line in suggested if line.startswith("export "))
        for run in range(2):
            text += tour(run) + "\n" + "\n".join(suggested) + f"\necho == {run}.suggested"
        for i in range(3):
            text = text.replace(f"localhost:{7777 + i}", f"localhost:{api + i}")
        shell = subprocess.run(["bash"], input=text, cwd=self.directory(), env=e2e.clean_environment(), capture_output=True, text=True, timeout=e2e.WAIT_S)
        output = shell.stdout
        for run in range(2):
            output = check_tour(self, run, output, shell.stderr)
            printed, output = output.split(f"== {run}.suggested\n", 1)
            for part in ('"v":"hello from node-1"}\n{"revision":', "\nok\n", "\nleader "):
                self.assertIn(part, printed, shell.stderr)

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
