#!/usr/bin/env python3
"""Writes a manual page for each command from the output of its --help.

  manual.py PROGRAM DIRECTORY

For example, `coracle lease grant` has the page coracle-lease-grant(1). The text of --help consists of paragraphs. The
important ones begin with "Usage: ", with a heading such as "Flags:", or with "Exit code". Indented lines are a list of
terms or an example to type.
The program's etcd names have pages too, which show the pages of the corresponding commands.
"""

import itertools
import os
import pathlib
import re
import subprocess
import sys

SECTIONS = ["DESCRIPTION", "COMMANDS", "OPTIONS", "ENVIRONMENT", "EXIT STATUS", "EXAMPLES"]
HEADINGS = {"Examples:": "EXAMPLES", "Quick start:": "EXAMPLES"}
GROUPS = ["Run:", "Keys:", "Configuration:", "History:", "Cluster:", "Users:", "Backups:", "Tools:", "Rarely needed:"]  # of `coracle help --all`
OPTIONAL_SUBCOMMANDS = "Subcommands, each with its own --help:"  # of a command that also runs without one
ETCD = ["etcd", "etcdctl", "etcdutl"]
TERM = r"  (\S+(?: \S+)*)  +(\S.*)"
FLAG = r"  (?:-(\w), )?--([\w-]+)(?:=(\S+))?(?: \(also --([\w-]+)\))?(?:   \[(.*)\])?"


class Help:
    """The help text of a command: {section: [paragraph]}. A paragraph is a list of lines."""

    def __init__(self, program, words):
        self.words = words
        environment = {"PATH": os.environ["PATH"]}  # other variables would appear as defaults, and so might a cluster in this directory
        arguments = [os.path.abspath(program), *(words[1:] or ["help", "--all"]), "--help"]
        self.text = text = subprocess.run(arguments, check=True, capture_output=True, text=True, env=environment, cwd="/").stdout
        self.sections = {}
        self.groups = {}  # {heading: [command]}, only for the program itself
        section = "DESCRIPTION"
        for paragraph in re.sub(r"\s(Exit codes?\b)", r"\n\n\1", text.rstrip()).split("\n\n"):
            lines = paragraph.strip("\n").split("\n")
            first = lines[0]
            if first.startswith("Usage: "):
                self.add("SYNOPSIS", [first.removeprefix("Usage: ")])
            elif first.startswith("Flags"):
                section = "OPTIONS"
                self.add(section, lines[first == "Flags:" :])
            elif first in GROUPS:
                self.add("COMMANDS", lines[1:])
                self.groups[first.strip(":")] = [line.split()[0] for line in lines[1:] if not line.startswith("  help ")]
            elif first.endswith(OPTIONAL_SUBCOMMANDS):
                self.add("DESCRIPTION", [first.removesuffix(OPTIONAL_SUBCOMMANDS).strip()])
                self.add("COMMANDS", lines[1:])
            elif re.fullmatch(r"[A-Z][a-z, ]+:", first):
                section = HEADINGS.get(first) or first.strip(":").split(",")[0].upper()
                self.add(section, lines[1:])
            elif first.startswith("Exit code"):
                self.add("EXIT STATUS", lines)
            elif first.startswith(" "):
                self.add(section, lines)
            elif re.search(r"environment variable|_[A-Z]+ is read", paragraph):
                self.add("ENVIRONMENT", lines)
            elif not first.startswith("Details: "):
                self.add("DESCRIPTION", lines)
        self.commands = {}
        if "\nDetails: coracle " in text or OPTIONAL_SUBCOMMANDS in text:  # the command has subcommands
            groups = self.sections.pop("COMMANDS", None) or [self.sections["DESCRIPTION"].pop()]
            lines = [line for group in groups for line in group if not line.startswith("  help ")]
            self.commands = dict(re.fullmatch(TERM, line).groups() for line in lines)
        self.mentioned = re.findall(r"coracle ((?:[a-z0-9-]+ ?)+)", text)

    def add(self, section, lines):
        self.sections.setdefault(section, []).append(lines)

    def name(self):
        return "-".join(self.words)


def read_helps(program, words=("coracle",), summary="a replicated key-value store"):
    """Yields the Help and the summary of a command, and then of all its subcommands, in the order in which it lists them."""
    one = Help(program, list(words))
    yield one, summary
    for command, about in one.commands.items():
        yield from read_helps(program, [*words, command], about)


def escape(text):
    text = text.replace("\\", r"\e").replace("-", r"\-")
    return re.sub(r"^([.'])", r"\\&\1", text)


def literal(text):
    """Escapes a text that readers will copy."""
    for character, name in {"'": "aq", "`": "ga", "^": "ha", "~": "ti"}.items():
        text = text.replace(character, f"\\({name}")
    return text


def bold(text):
    return f"\\fB{escape(text)}\\fP"


def slanted(text):
    return f"\\fI{escape(text)}\\fP"


def prose(text):
    """Formats `command` and --flag in bold."""
    parts = re.split(r"(`[^`]+`|(?<![\w-])--?[a-z][\w-]*)", text)
    return "".join(bold(part.strip("`")) if i % 2 else escape(part) for i, part in enumerate(parts))


def usage(text):
    """Formats the command in bold, and placeholders in italics."""
    command, rest = re.fullmatch(r"((?:[a-z0-9-]+(?: |$))+)(.*)", text).groups()
    parts = re.split(r"(--[a-z-]+|\b[A-Z][A-Z_]*\b)", rest)
    parts[1::2] = [bold(part) if part.startswith("-") else slanted(part) for part in parts[1::2]]
    parts[0::2] = [escape(part) for part in parts[0::2]]
    return bold(command) + "".join(parts)


def body(lines):
    """Formats sentences, with indented lines between them."""
    text = []
    for is_indented, group in itertools.groupby(lines, key=lambda line: line.startswith(" ")):
        group = list(group)
        if not is_indented:
            text += [".PP", prose(" ".join(group))]
        elif all(re.fullmatch(TERM, line) or line.startswith(" " * 8) for line in group):
            text += terms(group)
        else:
            text += examples(group)
    return text


def terms(lines):
    text = []
    for line in lines:
        match = re.fullmatch(TERM, line)
        text += [".TP", bold(match[1]), prose(match[2])] if match else [prose(line.strip())]
    return text


def options(lines):
    text = []
    for line in lines:
        flag = re.fullmatch(FLAG, line)
        if flag is None:
            text.append(prose(line.strip()))
            continue
        letter, name, value, second, default = flag.groups()
        names = [bold(f"-{letter}")] if letter else []
        names += [bold(f"--{each}") + (f"={slanted(value)}" if value else "") for each in (name, second) if each]
        text += [".TP", ", ".join(names) + (f" (default: {escape(default)})" if default else "")]
    return text


def exit_status(lines):
    """Formats codes and their meanings, such as "0 success; 1 failure" or "0: it is good; 1: it isn't"."""
    codes = re.split(r"; (?=\d)", re.sub(r"^Exit codes?:? ", "", " ".join(lines)).rstrip("."))
    if not all(re.match(r"\d+:? ", code) for code in codes) or len(codes) == 1:
        return body(lines)
    return [line for code in codes for line in (".TP", bold(re.match(r"\d+", code)[0]), prose(re.sub(r"^\d+:? ", "", code)))]


def synopsis(lines):
    form, _, other = lines[0].partition("     (or: ")
    return [usage(form)] + ([".br", usage(other.partition(",")[0].rstrip(")"))] if other else [])


def examples(lines):
    return [".PP", ".RS 4", ".EX", *(literal(escape(line.removeprefix("  "))) for line in lines), ".EE", ".RE"]


WRITERS = {"OPTIONS": options, "EXIT STATUS": exit_status, "EXAMPLES": examples}


def page(one, summary, related, release):
    """Returns the text of one page in roff."""
    text = [
        f'.TH "{escape(one.name().upper())}" 1 "" "coracle {release}" "User Commands"',
        ".nh",
        ".ad l",
        ".SH NAME",
        f"{escape(one.name())} \\- {prose(summary)}",
        ".SH SYNOPSIS",
        *synopsis(one.sections["SYNOPSIS"][0]),
    ]
    others = [section for section in one.sections if section not in ["SYNOPSIS", *SECTIONS]]
    for section in [*SECTIONS[:2], *others, *SECTIONS[2:]]:
        if section == "COMMANDS" and one.commands:
            text.append(".SH COMMANDS")
            for command, about in one.commands.items():
                text += [".TP", f".BR {escape(f'{one.name()}-{command}')} (1)", prose(about)]
        if section in one.sections:
            text.append(f".SH {section}")
            for lines in one.sections[section]:
                text += WRITERS.get(section, body)(lines)
    text += [".SH SEE ALSO", *(f".BR {escape(name)} (1){',' if name != related[-1] else ''}" for name in related)]
    return "\n".join(text) + "\n"


def main(program, directory):
    directory = pathlib.Path(os.environ.get("MESON_INSTALL_DESTDIR_PREFIX", "."), directory)
    directory.mkdir(parents=True, exist_ok=True)
    release = subprocess.run([program, "--version"], check=True, capture_output=True, text=True).stdout.split()[1]
    summaries, helps = {}, {}
    for one, summary in read_helps(program):
        helps[one.name()], summaries[one.name()] = one, summary
    for name, one in helps.items():
        one.sections.setdefault("EXIT STATUS", helps["coracle"].sections["EXIT STATUS"])
        parents = ["-".join(one.words[:count]) for count in range(1, len(one.words))]
        mentioned = ["coracle-" + words.strip().replace(" ", "-") for words in one.mentioned]
        related = [other for other in dict.fromkeys(parents + mentioned) if other in helps and other != name]
        (directory / f"{name}.1").write_text(page(one, summaries[name], related, release))
    for name in ETCD:
        shown = f"coracle-{name}" if f"coracle-{name}" in helps else "coracle"
        (directory / f"{name}.1").write_text(f".so man1/{shown}.1\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
