"""Tests that README.md and the tests agree: each item's command selects exactly one case, and each replay has an item."""

# suite: ci

import pathlib
import re
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
COMMAND = re.compile(r"`\./dev test (\w+)/(\w+) --only=(\w+)`")
REPLAYS = (ROOT / "test/chaos/replays/README.md").read_text()
ITEMS = re.findall(r"^\* .*(?:\n  .*)*", REPLAYS, re.M)


def cases(path):
    return re.findall(r"^    def test_(\w+)", path.read_text(), re.M)


class Page(unittest.TestCase):
    def test_each_item_has_a_command_that_selects_one_case(self):
        listed = (ROOT / "test/meson.build").read_text()
        self.assertTrue(ITEMS)
        for item in ITEMS:
            self.assertRegex(item, COMMAND)
            for folder, program, case in COMMAND.findall(item):
                folder = folder.replace("replays", "chaos/replays")
                self.assertRegex(listed, rf"'{folder}': \[[^]]*'{program}'")
                self.assertEqual([name for name in cases(ROOT / "test" / folder / f"test_{program}.py") if case in name], [case])

    def test_each_replay_has_an_item(self):
        named = {command for item in ITEMS for command in COMMAND.findall(item)}
        for path in (ROOT / "test/chaos/replays").glob("test_*.py"):
            program = path.stem.removeprefix("test_")
            for case in cases(path) if program not in ("page", "planted") else ():
                self.assertIn(("replays", program, case), named)


if __name__ == "__main__":
    unittest.main(verbosity=2)
