"""Gives tests the commands of the manual as they are printed, and makes sure that none is left out.

In docs/start, docs/clients and docs/guides, every block that is marked `sh` is meant to be pasted. One test case follows a page, or one section of
it, from top to bottom. test/e2e/test_manual.py checks that these cases cover every such block.
"""

import pathlib
import re

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"


def fenced_blocks(text):
    """Returns the language and the text of each fenced block. A block in a list item loses its indentation."""
    found = re.findall(r"^( *)```(\w*)\n(.*?)^\1```$", text, re.M | re.S)
    return [(language, re.sub(rf"^{indent}", "", body, flags=re.M)) for indent, language, body in found]


class Page:
    """A page, such as "guides/backup", or only its section with the heading `## section`.

    The test case, if one is given, fails unless it has taken each `sh` block by the time that it ends.
    """

    def __init__(self, test, name, section=None):
        self.name = name
        self.text = (DOCS / f"{name}.md").read_text()
        if section:
            _, heading, rest = self.text.partition(f"\n## {section}\n")
            assert heading, f"docs/{name}.md has no section {section!r}"
            self.text = rest.partition("\n## ")[0]
        self.blocks = fenced_blocks(self.text)
        self.untaken = [body for language, body in self.blocks if language == "sh"]
        if test:
            test.addCleanup(lambda: test.assertEqual(self.untaken, [], f"these commands of docs/{name}.md weren't run"))

    def block(self, containing, language="sh", is_all=False):
        """Returns the one block of this language that contains the text or, with `is_all`, that consists of it."""
        found = [body for kind, body in self.blocks if kind == language and (containing == body if is_all else containing in body)]
        assert len(found) == 1, f"docs/{self.name}.md has {len(found)} {language} blocks with {containing!r}"
        self.untaken = [body for body in self.untaken if body != found[0]]
        return found[0]

    def remaining(self):
        """Returns the `sh` blocks that weren't taken yet, in their order."""
        blocks, self.untaken = self.untaken, []
        return blocks
