"""Tests the manual as a whole: its links, the names that it uses, and the site that MkDocs builds. Other tests run the guides' commands."""

# suite: ci
# needs: chromium chromium-driver mkdocs

import collections
import functools
import http.server
import os
import re
import subprocess
import threading

from support import browser
from support import cluster as e2e
from support.guide import Page, fenced_blocks
from tools import interface

ROOT = e2e.REPOSITORY
FENCED_BLOCK = re.compile(r"^ *```.*?^ *```$", re.M | re.S)
CODE_SPAN = re.compile(r"`([^`]+)`")
FLAG = re.compile(r"(?<![\w-])--[a-z][a-z0-9-]*")
METRIC = re.compile(r"(?<![\w/.-])(?:coracle|etcd|grpc|process)_[a-z0-9_]+(?![\w/.(-])")

# Names that the pages use, and that belong to other programs.
FOREIGN_FLAGS = {
    "--collector", "--etcd-servers-overrides", "--force-conflicts", "--namespace-mappings", "--no-hooks", "--storage-compression-config", "--tags",
    "--wait-for-jobs",
}
FOREIGN_METRICS = set()


@functools.cache
def texts():
    """Returns {path: text} for the text files that Git tracks. This file is left out, because it has wrong names on purpose."""
    names = e2e.run("git", "-C", ROOT, "grep", "-I", "--name-only", "").splitlines()
    return {name: (ROOT / name).read_text(errors="replace") for name in names if name != "test/e2e/test_manual.py"}


def pages(*prefixes):
    return {name: text for name, text in texts().items() if name.endswith(".md") and name.startswith(prefixes or "")}


def sources(*prefixes):
    return "\n".join(text for name, text in texts().items() if name.startswith(prefixes) and not name.endswith(".md"))


def prose(text):
    return FENCED_BLOCK.sub("", text)


def headings(text):
    return re.findall(r"^#+ (.*)", prose(text), re.M)


def anchors(text):
    """Returns the anchors that GitHub gives the headings."""
    counts = collections.Counter(re.sub(r"[^\w -]|\]\(.*?\)", "", heading.lower()).replace(" ", "-") for heading in headings(text))
    return {f"{anchor}-{i}" if i else anchor for anchor, count in counts.items() for i in range(count)}


def broken_links(name, text):
    for link in re.findall(r"\]\(([^):\s]+)\)", CODE_SPAN.sub("", prose(text))):
        path, _, anchor = link.partition("#")
        target = os.path.normpath(os.path.join(os.path.dirname(name), path)) if path else name
        if target.startswith(("/", "..")) or not (ROOT / target).exists() or (anchor and anchor not in anchors(texts().get(target, ""))):
            yield link


def broken_mentions(text):
    """Yields the pages and sections that don't exist. A text names a section as 'Title' in docs/PAGE.md, or as docs/PAGE.md, 'Title'."""
    if ".md" not in text:
        return
    text = re.sub(r'"?\n\s*(?:\*|//|#|")? *', " ", text).replace("  ", " ")  # comments and strings continue in the next line
    for match in re.finditer(r"(?<![\w/.-])(docs/[a-zA-Z0-9/-]+|SECURITY|CONTRIBUTING)\.md(?:#([\w-]+))?", text):
        page = texts().get(f"{match[1]}.md")
        before = re.search(r"[ \"]'([A-Z](?:[^']|\b'\b)*)' (?:in|of) $", text[max(0, match.start() - 100) : match.start()])
        after = re.match(r"(?:, | \()['\"]([A-Z](?:[^'\"]|\b'\b)*)['\"]\B(?! in | of )", text[match.end() : match.end() + 100])
        sections = {found[1] for found in (before, after) if found}
        if page is None or (match[2] and match[2] not in anchors(page)) or not sections <= set(headings(page)):
            yield " ".join([match[0], *sections])


def faults_of_markdown(text):
    """Yields the lines that a Git host and MkDocs wouldn't render alike, and blocks of code without a language."""
    yield from (f"no language: {body[:60]}" for language, body in fenced_blocks(text) if not language)
    for paragraph in FENCED_BLOCK.sub("", text).split("\n\n"):
        first, *others = paragraph.strip("\n").split("\n")
        if not re.match(r" |[*-] |\d+\. |\||>", first):
            yield from (f"no blank line before: {line[:60]}" for line in others if re.match(r"[*-] |1\. |\| ---", line))
        if re.match(r" {1,3}\S", first):
            yield f"not indented by four spaces: {first[:60]}"


def section_of(text, title):
    """Returns the text between the heading and the next one, or "" if there is no such heading."""
    found = re.search(rf"^#+ {re.escape(title)}\n(.*?)(?=^#|\Z)", prose(text), re.M | re.S)
    return found[1] if found else ""


def reasons_without_own_remedy(obstacles):
    """Yields the codes whose remedy is missing, is another reason's, or leads to a section that doesn't name the code."""
    for one in obstacles:
        if named := interface.SECTION_OF_GUIDE.search(one.remedy):
            is_own = f"`{one.code}`" in section_of(texts()[f"docs/{named[2]}"], named[1])
        else:
            is_own = one.remedy and [other.remedy for other in obstacles].count(one.remedy) == 1
        if not is_own:
            yield one.code


class TestCase(e2e.TestCase):
    def assert_none(self, find, files):
        """Fails with a list of everything that find(name, text) yields."""
        found = [f"{name}: {fault}" for name, text in files.items() for fault in dict.fromkeys(find(name, text))]
        self.assertTrue(files)
        self.assertFalse(len(found), "\n" + "\n".join(found))


class TextTest(TestCase):
    def test_links_and_anchors_resolve(self):
        example = "[a](../README.md) [b](gone.md) [c](#reference) [d](#gone) [e](../SECURITY.md#gone) `[f](code.md)` [g](https://example.org)"
        self.assertEqual(list(broken_links("docs/index.md", example)), ["gone.md", "#gone", "../SECURITY.md#gone"])
        self.assert_none(broken_links, pages())

    def test_pages_and_sections_that_code_names_exist(self):
        example = "See 'Reference' in docs/index.md, 'Gone' in\n * docs/index.md. See docs/gone.md and docs/index.md ('Lost')."
        self.assertEqual(list(broken_mentions(example)), ["docs/index.md Gone", "docs/gone.md", "docs/index.md Lost"])
        self.assert_none(lambda _, text: broken_mentions(text), texts())

    def test_each_obstacle_leads_to_its_own_remedy(self):
        """test_reference.py checks that the table in docs/reference/errors.md is current."""
        see = "See 'DNS fails' in docs/guides/troubleshooting.md."
        remedies = {"unresolved_names": see, "diverged": see, "own": "Wait.", "empty": "", "first": "Retry.", "second": "Retry."}
        example = [interface.Obstacle(code, "", "", remedy) for code, remedy in remedies.items()]
        self.assertEqual(list(reasons_without_own_remedy(example)), ["diverged", "empty", "first", "second"])
        self.assertIn("no_quorum", [one.code for one in interface.obstacles()])
        self.assertEqual(list(reasons_without_own_remedy(interface.obstacles())), [])

    def test_markdown_is_portable(self):
        self.assertEqual(len(list(faults_of_markdown("Text:\n- item\n\n  more\n\n```\ncode\n```\n"))), 3)
        self.assert_none(lambda _, text: faults_of_markdown(text), pages())

    def test_a_test_runs_each_guide(self):
        tested = collections.defaultdict(list)
        for name, section in re.findall(r'Page\(self(?:\.test)?, "([\w/-]+)"(?:, "([^"]+)")?\)', sources("test/")):
            tested[f"docs/{name}.md"] += Page(None, name, section).remaining()

        def untested(name, text):
            return [body for language, body in fenced_blocks(text) if language == "sh" and body not in tested[name]]

        guides = pages("docs/start/", "docs/clients/", "docs/guides/", "docs/reference/chart.md")
        self.assertGreater(sum("sh" in dict(fenced_blocks(text)) for text in guides.values()), 20)
        self.assert_none(untested, guides)

    def test_the_build_by_hand_is_that_of_dev(self):
        install, build = (body.replace("\\\n", "").split() for language, body in fenced_blocks(texts()["docs/start/install.md"]) if language == "bash")
        packages = re.search(r"BUILD_PACKAGES=\((.*?)\)", texts()["tools/setup.sh"], re.S)[1].split()
        self.assertCountEqual(install, ["apt-get", "install", "--no-install-recommends", *packages])
        self.assertIn(re.search(r"local release=\((.*)\)", sources("dev", "tools/"))[1], " ".join(build))

    def test_each_page_is_in_the_navigation(self):
        listed = {f"docs/{name}" for name in re.findall(r"[\w/-]+\.md$", texts()["mkdocs.yml"], re.M) if not name.startswith("repository/")}
        self.assertEqual(listed, set(pages("docs/")))


@functools.cache
def help_of(*words):
    return e2e.coracle(*(words or ("help", "--all")), "--help").stdout


def subcommands(*words):
    listed = re.findall(r"^  ([a-z][a-z0-9-]*)  +[a-z]", help_of(*words), re.M)
    return [word for word in listed if help_of(*words, word) != help_of(*words) or not words]


def all_flags(*words):
    """Returns the flags in the help of a command and its subcommands."""
    text = help_of(*words) + (help_of("connection") if "`coracle connection`" in help_of(*words) else "")
    return {"--help", *FLAG.findall(text)}.union(*(all_flags(*words, word) for word in subcommands(*words)))


def code_of(text):
    """Returns the code spans, and the lines of the blocks for a shell without their comments."""
    blocks = "".join(body for language, body in fenced_blocks(text) if language in ("sh", "bash", "console"))
    lines = re.sub(r"(^| )# .*", "", blocks, flags=re.M).replace("\\\n", " ").splitlines()
    return lines + [" ".join(span.split()) for span in CODE_SPAN.findall(prose(text))]


def unknown_commands(text):
    """Yields the `coracle …` commands that don't exist, and the flags that such a command doesn't take."""
    start = r"(?:^|[;&|({] *|\b(?:do|then|until|while|if|exec|sudo|-u \w+) |\w=\S* |-- )"
    for line in code_of(text):
        for arguments in re.findall(rf"{start}coracle ((?!coracle )[^;&|()#]*)", line):
            words, rest = (), re.sub(r"'[^']*'|\"[^\"]*\"| -- .*", "", arguments).split()
            while rest and rest[0] in subcommands(*words):
                words += (rest.pop(0),)
            needs_subcommand = "\nDetails: coracle " in help_of(*words)
            if needs_subcommand and rest and re.fullmatch(r"[a-z][a-z0-9-]*", rest[0]):
                yield " ".join(["coracle", *words, rest[0]])
            elif words and not words[0].startswith("etcd"):  # their flags are etcd's, and their help doesn't list them all
                yield from (" ".join(["coracle", *words, flag]) for flag in FLAG.findall(" ".join(rest)) if flag not in all_flags(*words))


class NamesTest(TestCase):
    """The pages name only what exists. The changelog is left out, because it also names what was removed."""

    def setUp(self):
        super().setUp()
        self.pages = {name: text for name, text in pages().items() if name != "CHANGELOG.md"}

    def test_commands_and_their_flags(self):
        example = "`coracle member lst`, `coracle get --prefix --cacert=x`\n```sh\nx=$(coracle lease grant 5 \\\n  --prefix) # coracle no\n```\n"
        self.assertEqual(list(unknown_commands(example)), ["coracle lease grant --prefix", "coracle member lst"])
        self.assert_none(lambda _, text: unknown_commands(text), self.pages)

    def test_flags_that_stand_alone(self):
        of_etcd = {f"--{name}" for name in re.findall(r'"(?:--)?([a-z][a-z0-9-]*)=?"', sources("src/cli/etcd/"))}
        for_users = all_flags() | of_etcd | FOREIGN_FLAGS
        tools = sources("dev", "tools/", "bench/", "test/sim/", "test/explore/", "test/chaos/")
        for_developers = for_users | set(FLAG.findall(tools)) | {f"--{name}" for name in re.findall(r'"([a-z-]+)"', tools)}

        def unknown(name, text):
            alone = [code for code in code_of(text) if code.startswith("--")]
            in_commands = FLAG.findall(" ".join(code for code in code_of(text) if not code.startswith("--")))  # such as helm's
            known = for_developers if name.startswith(("docs/design/", "docs/contributing/", "CONTRIBUTING", "test/")) else for_users
            return sorted(set(FLAG.findall(" ".join(alone))) - known - set(in_commands))

        self.assertEqual(unknown("README.md", "`--data-dir=x`, `--data-directory`, `helm get --all`, `--all`"), ["--data-directory"])
        self.assert_none(unknown, self.pages)

    def test_metrics(self):
        # Some settings, fields and functions begin like metrics, so a name may be any word of the code.
        known = set(METRIC.findall(sources("src/", "include/", "deploy/helm/").replace("(", " "))) | FOREIGN_METRICS
        known |= {f"coracle_archive_{name}" for name in re.findall(r'\{"([a-z_]+)", "', sources("src/backup/archive/archiver_service.c"))}
        known |= {f"{name}_{part}" for name in known for part in ("bucket", "count", "sum")}

        def unknown(_, text):
            named = METRIC.findall(" ".join([*code_of(text), *(body for _, body in fenced_blocks(text))]))
            return [name for name in named if name not in known and not (name.endswith("_") and any(one.startswith(name) for one in known))]

        self.assertEqual(unknown("", "`etcd_server_has_leader`, `coracle_archive_*`, `rate(coracle_gone_total[5m])`"), ["coracle_gone_total"])
        self.assert_none(unknown, self.pages)


class SiteServer(http.server.SimpleHTTPRequestHandler):
    """Serves the site with a policy that forbids other origins. The browser logs an error for each request that it blocks."""

    def end_headers(self):
        self.send_header("Content-Security-Policy", "default-src 'self' 'unsafe-inline' data:")
        super().end_headers()

    def log_message(self, *_):
        pass


class SiteTest(TestCase):
    @classmethod
    def setUpClass(cls):
        browser.isolate_network()

    def test_the_site_builds_and_works_without_another_origin(self):
        site = self.directory()
        built = subprocess.run([ROOT / "build/mkdocs/bin/mkdocs", "build", "--strict", f"--site-dir={site}"], cwd=ROOT, capture_output=True, text=True)
        self.assertEqual(built.returncode, 0, built.stderr)

        # No page embeds anything from elsewhere, and a link that leaves docs/ stays in the site.
        html = {str(path.relative_to(site)): path.read_text() for path in site.rglob("*.html")}
        self.assert_none(lambda _, text: re.findall(r'<(?!a )\w+ [^>]*(?:src|href)="(?:\w+:)?//[^"]*', text), html)
        self.assertIn('href="../repository/src/codec/json.h.html"', html["design/dependencies.html"])
        self.assertIn("json_parse", html["repository/src/codec/json.h.html"])
        self.assertIn("ssl_channel_credentials", html["clients/index.html"])

        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(SiteServer, directory=site)))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        page = self.enterContext(browser.Browser())
        page.open(f"http://127.0.0.1:{server.server_port}/design/architecture.html")
        page.wait_for("The path of a write")
        self.assertEqual(page.text(".md-header__topic").lower().split(), e2e.coracle("version").stdout.split()[:2])
        widths = page.run("return [...document.querySelectorAll('article img')].map((image) => image.naturalWidth)")
        self.assertTrue(widths and all(widths), widths)

        page.type(".md-search__input", "scrub")
        found = "return !!document.querySelector('.md-search-result a[href*=recovery]')"
        e2e.wait_until(lambda: page.run(found), "a result of the search", interval=0.2)
        self.assertEqual(page.errors(), [])

        # The check above would have noticed a request to another origin.
        page.run("return fetch('http://127.0.0.2:9/').catch(() => {})")
        e2e.wait_until(lambda: any("Content Security Policy" in error for error in page.errors()), "the report of a blocked request")


if __name__ == "__main__":
    e2e.main()
