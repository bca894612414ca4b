"""Makes links that leave docs/ work in the site, and adjusts its layout. MkDocs loads this file (https://www.mkdocs.org/user-guide/configuration/#hooks).

The pages link to the rest of the repository by relative paths, as a Git host needs them. Each target of such a link becomes a page below
repository/: Markdown as it is, another file as a block of code, and a directory as a list of its files. The site needs no other host.
A link to a file of examples/ that is a paragraph of its own is followed by that file's code.
"""

import os
import pathlib
import re

from mkdocs.structure.files import File, InclusionLevel

ROOT = pathlib.Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
# The first two alternatives match code, in which nothing is a link. The groups are the text before a relative path, and that path.
LINK = re.compile(r"^ *```(?s:.*?)^ *```+$|`[^`\n]*`|(\]\()([^):#\s]+)(?=[)#])", re.M)
EXAMPLE = re.compile(r"(?<=\n\n)\[[^]]+\]\(([./]+/examples/[^)]+)\)$(?!\n.)", re.M)
SOURCE_PAGE = "---\nhide: [navigation, toc]\nsearch: {exclude: true}\n---\n"
LANGUAGES = {".h": "c", "": "text"}  # otherwise the suffix is the language
WIDE_PAGES = {"repository/test/RUNS.md", "reference/metrics.md"}  # their tables need the space of the table of contents


def place_in_site(path):
    """Returns the name that a file or directory of the repository has among the site's sources."""
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    name = pathlib.Path("repository", path.relative_to(ROOT))
    if path.name == "README.md":
        return str(name.with_name("index.md"))
    return str(name) if path.suffix == ".md" else f"{name}.md"


def as_code(path):
    return f"````{LANGUAGES.get(path.suffix, path.suffix[1:])}\n{path.read_text()}````\n"


def as_markdown(path):
    if path.suffix == ".md":
        return EXAMPLE.sub(lambda link: f"{link[0]}\n\n{as_code(path.parent / link[1])}", path.read_text())
    if path.is_dir():
        entries = (f"`{entry.name}/`" if entry.is_dir() else f"[`{entry.name}`]({path.name}/{entry.name})" for entry in sorted(path.iterdir()))
        body = "".join(f"- {entry}\n" for entry in entries)
    else:
        body = as_code(path)
    return f"{SOURCE_PAGE}# {path.relative_to(ROOT)}\n\n{body}"


def rewrite_links(path):
    """Returns the page with links that fit its place in the site, and their targets. MkDocs reports the links that have none."""
    targets = []

    def rewrite(match):
        target = (path.parent / (match[2] or "")).resolve()
        if not match[2] or not target.exists() or not target.is_relative_to(ROOT):
            return match[0]
        targets.append(target)
        return match[1] + os.path.relpath(place_in_site(target), os.path.dirname(place_in_site(path)) or ".")

    text = as_markdown(path)
    return (LINK.sub(rewrite, text) if path.is_dir() or path.suffix == ".md" else text), targets


def on_config(config):
    """Puts the version into the header."""
    version = re.search(r"^ +version: '(.+)',$", (ROOT / "meson.build").read_text(), re.M)[1]
    config.site_name = f"{config.site_name} {version}"


def on_files(files, config):
    files.append(File.generated(config, "images/icon.svg", abs_src_path=str(ROOT / "src/console/icon.svg")))
    pending = [DOCS / page.src_uri for page in files.documentation_pages()]
    seen = set(pending)
    while pending:
        path = pending.pop()
        text, targets = rewrite_links(path)
        if path.is_relative_to(DOCS):
            files.get_file_from_path(place_in_site(path)).content_string = text
        else:
            files.append(File.generated(config, place_in_site(path), content=text, inclusion=InclusionLevel.NOT_IN_NAV))
        new = {target for target in targets if not target.is_relative_to(DOCS)} - seen
        seen |= new
        pending += sorted(new)
    return files


def on_page_markdown(markdown, page, **_):
    if page.file.src_uri in WIDE_PAGES:
        page.meta["hide"] = ["toc"]
    if page.is_homepage:  # so that the chart is on the first screen
        page.meta["hide"] = ["navigation", "toc"]
    return markdown


def on_page_content(html, **_):
    """Marks each word in code that fits on a phone, so that site.css can keep it in one line."""
    return re.sub(r"<code>(?=[^<\s]{1,32}</code>)", '<code class="word">', html)
