"""What a test says about itself, in comments at the top of its file.

    # suite: nightly, optimized
    # needs: go openssl

`suite` names one of SUITES. A test in C, where the comment begins with `//`, is `quick` by default. With `optimized`, the test runs the
release binary even if it is named, because it measures that binary, inspects it, or moves much data. `needs` lists packages for `need`
in setup.sh.
"""

import dataclasses
import functools
import pathlib
import re

TESTS = pathlib.Path(__file__).resolve().parents[1] / "test"

# ./dev test runs the first, --all the first two, and --nightly the third. The last runs only by name.
SUITES = ("quick", "ci", "nightly", "named")
IN_CI = SUITES[:2]


@dataclasses.dataclass(frozen=True)
class Header:
    suite: str
    is_optimized: bool
    needs: tuple[str, ...]


def parse(text: str, default_suite: str | None) -> Header:
    """Raises ValueError for a wrong or missing suite, because such a test would never run."""

    def words(label: str) -> list[str]:
        return " ".join(re.findall(rf"^(?:#|//) {label}: (.*)$", text, re.MULTILINE)).replace(",", " ").split()

    suite, *properties = words("suite") or [default_suite or ""]
    if suite not in SUITES or properties not in ([], ["optimized"]):
        raise ValueError(f"it needs one line `# suite: NAME` or `# suite: NAME, optimized`, where NAME is one of {', '.join(SUITES)}")
    return Header(suite, bool(properties) or suite == "named", tuple(words("needs")))


@functools.cache
def of(name: str) -> Header:
    """The test DIRECTORY/NAME is test/DIRECTORY/test_NAME.py or test_NAME.c. A fuzz target has neither, and is `quick`."""
    directory, _, program = name.rpartition("/")
    for suffix, default_suite in (".py", None), (".c", "quick"):
        path = TESTS / directory / f"test_{program}{suffix}"
        if path.exists():
            try:
                return parse(path.read_text(), default_suite)
            except ValueError as error:
                raise SystemExit(f"dev: {path.relative_to(TESTS.parent)}: {error}") from None
    return parse("", "quick")
