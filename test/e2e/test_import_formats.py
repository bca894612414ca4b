#!/usr/bin/env python3
"""Compares `coracle import --expand` with python-dotenv and Java's Properties, on random files."""

# suite: nightly
# needs: python3-dotenv javac:default-jdk-headless

import os
import random
import re
import subprocess

import dotenv.parser

from support import cluster as e2e
from support.import_cases import OneNode

SEED = int(os.environ.get("CORACLE_TEST_SEED", "1"))
FILE_COUNT = 4000
LINE_ENDS = ["\n", "\n", "\r\n", "\r"]

# Prints a line for each file: its name, and then each setting as NAME:VALUE in hexadecimal, or "!" for an error.
JAVA = """
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;

public class Load {
    static String hex(Object text) {
        if (!StandardCharsets.UTF_8.newEncoder().canEncode((String) text)) throw new IllegalArgumentException();
        return HexFormat.of().formatHex(((String) text).getBytes(StandardCharsets.UTF_8));
    }

    public static void main(String[] arguments) throws Exception {
        for (Path path : Files.newDirectoryStream(Path.of(arguments[0]))) {
            StringBuilder line = new StringBuilder(path.getFileName().toString());
            try (var reader = Files.newBufferedReader(path)) {
                new Properties() {
                    public Object put(Object name, Object value) {
                        return line.append(" " + hex(name) + ":" + hex(value));
                    }
                }.load(reader);
            } catch (IllegalArgumentException error) {
                line.append(" !");
            }
            System.out.println(line);
        }
    }
}
"""

# Where python-dotenv 0.21 differs on purpose. It takes the comment of `A= # text` for the value. It takes the quote in \\" for an escaped
# one, and the one in \" for the closing one if no other follows. And it allows quotes in and around a name. It keeps the backslash of "\$".
OWN_RULES = re.compile(r"""["].*\\\$|=[ \t]+#|\\\\["']|^[^=#]*["']|=[ \t]*(["']).*\\\1[^"']*$|=[ \t]*(["']).*\\\2\s*(#.*)?$""", re.DOTALL)


class Formats(OneNode):
    def random_files(self, ending, make_line):
        generator = random.Random(SEED)

        def some(pieces, most):
            return "".join(generator.choices(pieces, k=generator.randint(0, most)))

        def text():
            lines = [make_line(generator, some) + generator.choice(LINE_ENDS) for _ in range(generator.randint(1, 3))]
            return "".join(lines)[: generator.choice([None, -1])]

        return {f"{i}{ending}": text() for i in range(FILE_COUNT)}

    def compare(self, files, settings):
        """`settings` has the other reader's pairs for each file, or None if it has rejected it."""
        valid = {name: pairs for name, pairs in settings.items() if pairs is not None and len(dict(pairs)) == len(pairs) and "" not in dict(pairs)}
        self.assertGreater(len(valid), FILE_COUNT / 4)
        self.run_import(self.tree({name: files[name] for name in valid}), "app/", "--expand", "--yes")

        found = {name.partition(".")[0]: {} for name in valid}
        for key, value in self.keys().items():
            _, stem, name = key.decode().split("/", 2)
            found[stem][name] = value.decode()
        for name, pairs in valid.items():
            self.assertEqual(found[name.partition(".")[0]], dict(pairs), repr(files[name]))

        invalid = sorted(settings.keys() - valid.keys())
        self.assertGreater(len(invalid), 100)
        root = self.tree({name: files[name] for name in invalid})
        for name in invalid:
            with self.subTest(text=files[name]):
                self.run_import(root / name, "other/", "--expand", "--dry-run", code=2)

    def test_dotenv(self):
        pieces = [*"ab0 \t#=$\\\\n'\"ü", "${a}"]

        def make_line(generator, some):
            if generator.random() < 0.15:
                return some(pieces, 3)
            quote = generator.choice(["", "", "'", '"'])
            name = some([" ", "export "], 1) + "A" + some("abcdefg_.-", 3) + some(" \t", 1)
            return f"{name}={some(' ', 1)}{quote}{some(pieces + LINE_ENDS * bool(quote), 5)}{quote}{some([' ', ' # c', '#'], 1)}"

        files, settings = self.random_files(".env", make_line), {}
        for name, path in ((path.name, path) for path in self.tree(files).iterdir()):
            with path.open(encoding="utf-8") as stream:
                lines = list(dotenv.parser.parse_stream(stream))
            if not any(OWN_RULES.search(line.original.string) for line in lines):
                is_valid = not any(line.error or (line.key is not None and line.value is None) for line in lines)
                is_valid &= not any(re.match(r"[^=#]*=[ \t]*=(\s|$)", line.original.string) and line.value == "=" for line in lines)
                settings[name] = [(line.key, line.value) for line in lines if line.key is not None] if is_valid else None
        self.compare(files, settings)

    def test_properties(self):
        pieces = [*"abc.tn  \t\f=:#!\\\\ü", "\\u00Fc", "\\ud83d\\ude00", "\\\n", "\\\r\n ", "ab", "cd"]

        def make_line(generator, some):
            ending = generator.choice(["", " v", "=v", ":v"])
            return some(pieces + ["\\u1", "\\ud83d"] * (generator.random() < 0.1), 8) + ending

        files = self.random_files(".properties", make_line)
        # After a last line that has only a backslash, Java adds a setting without a name.
        files = {name: text for name, text in files.items() if not re.search(r"(^|[\r\n])[ \t\f]*\\[\r\n]?\Z", text)}
        program = self.tree({"Load.java": JAVA}) / "Load.java"
        output = subprocess.run(["java", program, self.tree(files)], check=True, capture_output=True, text=True).stdout

        def pair(word):
            name, value = (bytes.fromhex(part).decode() for part in word.split(":"))
            return name.replace(".", "/"), value

        settings = {name: None if "!" in words else list(map(pair, words)) for name, *words in map(str.split, output.splitlines())}
        # Coracle rejects a name alone, and NAME==. Java's result doesn't tell these from NAME= and NAME=\=, which the unit tests cover.
        self.compare(files, {name: pairs for name, pairs in settings.items() if not any(value in ("", "=") for _, value in pairs or [])})


if __name__ == "__main__":
    e2e.main()
