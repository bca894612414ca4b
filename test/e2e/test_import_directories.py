#!/usr/bin/env python3
"""Tests which files of a directory `coracle import` takes, in checkouts of Git and volumes of Kubernetes."""

# suite: ci
# needs: git

import json
import os
import shutil
import subprocess

from support import cluster as e2e
from support.import_cases import OneNode


def git(directory, *words):
    settings = ["-c", "user.name=a", "-c", "user.email=a@example.test", "-c", "protocol.file.allow=always"]
    subprocess.run(["git", *settings, "-C", directory, *words], check=True, capture_output=True, env=e2e.clean_environment())


class Directories(OneNode):
    def repository(self, tracked, untracked=()):
        root = self.tree(tracked)
        git(root, "init")
        git(root, "add", "--force", ".")
        git(root, "commit", "-m", "first")
        shutil.copytree(self.tree(dict.fromkeys(untracked, "hunter2")), root, dirs_exist_ok=True)
        return root

    def names(self, source, *flags, **named):
        """Returns the names that an import would create, and the reason for each that it leaves out."""
        plan = json.loads(self.run_import(source, "new/", "--dry-run", "--json", *flags, **named))
        left_out = {entry["path"].removeprefix(f"{source}/"): entry["reason"] for entry in plan["left_out"]}
        return {step["k"].removeprefix("new/") for step in plan["keys"]}, left_out

    def without_git(self):
        return {"environment": {"PATH": str(self.directory())}}


class Litter(Directories):
    def test_what_tools_leave_behind_is_named_and_left_out(self):
        litter = dict.fromkeys([".gitignore", ".gitattributes", "d/.gitkeep", ".gitmodules"], "git")
        litter |= dict.fromkeys(["a~", "a.~1~", ".a.swp", "d/.a.swo", ".env.swp", ".a.un~", "#a#"], "editor")
        litter |= dict.fromkeys([".DS_Store", "._a", "Icon\r", "d/Thumbs.db", "Desktop.ini", "a:Zone.Identifier"], "desktop")
        kept = {"a", ".env", "~", "~a", "#a", "a#", "movie.swf", "a.swp", ".github/x", "gitignore", "Icon", "a.bak", "_a"}
        root = self.tree(dict.fromkeys([*litter, *kept, "__MACOSX/a"], "1"))
        (root / ".#a").symlink_to("someone@laptop.4711")

        self.assertEqual(self.names(root), (kept, litter | {".#a": "editor", "__MACOSX/": "desktop"}))
        self.assertEqual(self.names(root, "--all-files"), ({*kept, *litter, "__MACOSX/a"}, {".#a": "editor"}))
        self.assertIn(f"Left out: {root}/a~ (from an editor)\n", self.run_import(root, "app/", "--yes"))

    def test_delete_removes_litter_that_was_imported_earlier_but_needs_more_than_litter(self):
        root = self.tree({"a": "new", "a~": "old"})
        self.run_import(root, "app/", "--all-files", "--yes")
        self.run_import(root, "app/", "--delete", "--yes")
        self.assertEqual(self.keys(), {b"app/a": b"new"})
        self.assert_rejected(2, "--all-files", self.tree({".gitkeep": ""}), "app/", "--delete")

    def test_a_volume_of_kubernetes_is_read_once(self):
        root = self.tree({"v/..2026_02/password": "new", "v/..2026_02/d/a": "1", "v/..2026_01/password": "old", "v/mounted/b": "2"})
        (root / "v/..data").symlink_to("..2026_02")
        for name in ("password", "removed"):  # the kubelet adds and removes these links after it has switched
            (root / "v" / name).symlink_to(f"..data/{name}")
        for flags in ([], ["--all-files"]):
            self.assertEqual(self.names(root, *flags), ({"v/password", "v/d/a", "v/mounted/b"}, {}))
        self.run_import(root / "v", "app/", "--yes")
        self.assertEqual(self.keys(), {b"app/password": b"new", b"app/d/a": b"1", b"app/mounted/b": b"2"})

    def test_too_much_is_rejected_before_it_is_read(self):
        root = self.tree({str(i): "" for i in range(40)})
        for path in root.iterdir():
            os.truncate(path, 60 << 20)
        self.assert_rejected(2, "more than 2 GiB", root, "app/")

        root = self.tree({f"d{i}/file": "x" for i in range(21)})
        for i in range(20):
            for name in "ab":
                (root / f"d{i}/{name}").symlink_to(f"../d{i + 1}")
        self.assert_rejected(2, "more than 10000 times", root, "app/")


class WorkTrees(Directories):
    def test_only_untracked_files_that_git_ignores_are_left_out(self):
        tracked = {".gitignore": "*.key\nbuild/\n", "c/a": "1", "c/public.key": "1", "c/.gitignore": "local\n"}
        root = self.repository(tracked, ["c/new", "c/tls.key", "c/local", "c/build/x", "c/fresh/b", "c/fresh/ü\n.key", "c/mine"])
        (root / ".git/info/exclude").write_text("mine\n")
        os.mkfifo(root / "c/build/pipe")

        kept, ignored = {"a", "public.key", "new", "fresh/b"}, ["tls.key", "local", "build/", "fresh/ü\n.key", "mine"]
        self.assertEqual(self.names(root / "c"), (kept, dict.fromkeys(ignored, "ignored") | {".gitignore": "git"}))
        self.assertEqual(self.names(root)[0], {f"c/{name}" for name in kept})
        self.assertEqual(self.names(root / "c/fresh")[0], {"b"})
        self.assertEqual(self.names(root / "c/fresh", "--all-files")[0], {"b", "ü\n.key"})

    def test_a_source_that_is_ignored_itself_is_taken(self):
        untracked = ["build/a.key", "build/d/b", "build/a~", "secrets/a", "new/only/a.key"]
        root = self.repository({".gitignore": "build/\n*.key\nsecrets/*\n"}, untracked)
        self.assertEqual(self.names(root / "build"), ({"a.key", "d/b"}, {"a~": "editor"}))
        self.assertEqual(self.names(root / "build/d"), ({"b"}, {}))
        self.assertEqual(self.names(root / "secrets"), (set(), {"a": "ignored"}))
        self.assertEqual(self.names(root / "new/only"), (set(), {"a.key": "ignored"}))
        self.assertEqual(self.names(self.repository({".gitignore": "*\n", "a": "1"}, ["b"]))[0], {"a"})

    def test_a_link_doesnt_bring_in_an_ignored_file(self):
        root = self.repository({".gitignore": "*.key\nprivate/\n", "common/a": "1"}, ["common/tls.key", "private/b"])
        for name, target in {"site": "common", "one": "common/tls.key", "two": "private/b"}.items():
            (root / name).symlink_to(target)
        self.assertEqual(self.names(root)[0], {"common/a", "site/a"})

    def test_delete_keeps_away_from_the_key_of_an_ignored_file(self):
        root = self.repository({".gitignore": "password\nprivate/\n", "a": "1"}, ["password", "private/d/b", "private/c"])
        self.run_import(root, "app/", "--all-files", "--yes")
        for name in ("password", "private/d/b"):
            (root / "private/c").unlink(missing_ok=True)
            for flags in ([], ["--dry-run"]):
                output = self.assert_rejected(1, f'would remove "app/{name}"', root, "app/", "--delete", *flags)
                self.assertRegex(output, "--all-files.*`coracle del`")
            (root / name).unlink()
        self.run_import(root, "app/", "--delete", "--yes")
        self.assertEqual(self.keys(), {b"app/a": b"1"})

    def test_delete_keeps_away_from_the_settings_of_an_ignored_file(self):
        root = self.repository({".gitignore": ".env\n", "a": "1"})
        (root / ".env").write_text("PASSWORD=hunter2\nOLD=1\n")
        self.run_import(root, "app/", "--expand", "--all-files", "--yes")
        for text in ("PASSWORD=hunter2\n", "unreadable"):
            (root / ".env").write_text(text)
            self.assert_rejected(1, '.env". That exists, but Git ignores it', root, "app/", "--expand", "--delete")
        (root / ".env").write_text("OTHER=1\n")
        self.run_import(root, "app/", "--expand", "--delete", "--yes")
        self.assertEqual(self.keys(), {b"app/a": b"1"})

    def test_a_submodule_must_be_checked_out_and_has_its_own_rules(self):
        root, clone = self.repository({"c/a": "1"}), self.directory()
        git(root, "submodule", "add", self.repository({"b": "2", ".gitignore": "local\n"}), "c/shared")
        git(root, "commit", "-m", "second")
        (root / "c/shared/local").write_text("hunter2")
        self.assertEqual(self.names(root)[0], {"c/a", "c/shared/b"})

        git(root, "clone", ".", clone)
        for source in (clone, clone / "c"):
            for flags in ([], ["--all-files"]):
                self.assert_rejected(2, "shared\" isn't checked out", source, "app/", "--delete", *flags)
        self.assert_rejected(2, "like a submodule", clone, "app/", "--all-files", **self.without_git())
        self.assertIn("c/shared/b", self.names(root, "--all-files", **self.without_git())[0])

        (clone / ".gitmodules").unlink()
        self.assert_rejected(2, "add --all-files", clone, "app/")
        self.assertIn("a", self.names(clone / "c", "--all-files")[0])

    def test_git_is_needed_only_in_a_work_tree(self):
        root = self.repository({"c/a": "1"})
        for source in (root, root / "c"):
            self.assertIn("--all-files", self.assert_rejected(2, "can't run git", source, "app/", **self.without_git()))
        self.assertEqual(self.names(root, "--all-files", **self.without_git())[0], {"c/a"})

        foreign = {"GIT_TEST_ASSUME_DIFFERENT_OWNER": "1", "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
        self.assertIn("--all-files", self.assert_rejected(2, "safe.directory", root, "app/", environment=foreign))
        shutil.rmtree(root / ".git")
        self.assertEqual(self.names(root, **self.without_git())[0], {"c/a"})

    def test_git_gets_no_credentials_and_starts_nothing(self):
        root, tools = self.repository({".gitignore": "b\n", "a": "1"}, ["b"]), self.directory()
        git(root, "config", "core.fsmonitor", f"touch {tools}/monitored; false")
        (tools / "git").write_text(f'#!/bin/sh\nenv >>{tools}/variables\nexec {shutil.which("git")} "$@"\n')
        (tools / "git").chmod(0o755)

        hook = {"GIT_DIR": "/nowhere", "GIT_INDEX_FILE": "/nowhere/index"}
        environment = hook | {"PATH": f"{tools}:{os.environ['PATH']}", "CORACLE_USER": "ci", "CORACLE_PASSWORD": "hunter2"}
        self.assertEqual(self.names(root, environment=environment)[0], {"a"})
        self.assertNotIn("hunter2", (tools / "variables").read_text())
        self.assertFalse((tools / "monitored").exists())


if __name__ == "__main__":
    e2e.main()
