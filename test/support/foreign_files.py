"""Somebody else's files, which a test plants among Coracle's."""

import os

# Names that resemble those of an archive's files, and the files of another archive in a subdirectory.
ARCHIVE_NAMES = [
    *("changes-1", "changes-notes", "changes-000000000001.bak", "changes-000000000002.tmp", "changes-0000000000001", "archive-id.bak"),
    *("merged-1-2", "merged-000000000001-000000000002.bak", "copy-000000000001", "copy-of-the-key", "end-of-year", "end-000000000001.bak"),
    *(".unfinished-notes", ".unfinished-0123456789abcdef.bak", ".unfinished-0123456789ABCDEF", "report.tmp", "other/changes-000000000001"),
]
CONTENT = "precious"


class ForeignFiles:
    """Creates an old file, directory or symbolic link at each path."""

    KINDS = ["file", "directory", "link", "looping link"]

    def __init__(self, test, kind, paths):
        self.test, self.kind, self.paths = test, kind, set(paths)
        # A confined node couldn't write to a target in another directory anyway.
        link_target = paths[0].with_name("link-target")
        for path in self.paths:
            path.parent.mkdir(parents=True, exist_ok=True)
            if kind == "directory":
                path.mkdir()
            elif kind != "file":
                path.symlink_to(link_target if kind == "link" else path)
            if kind != "looping link":
                self.file_at(path).write_text(CONTENT)
            os.utime(path, (1, 1), follow_symlinks=False)

    def file_at(self, path):
        return path / "file" if self.kind == "directory" else path

    def assert_untouched(self):
        for path in self.paths:
            self.test.assertEqual(path.lstat().st_mtime, 1, path)
            if self.kind != "looping link":
                self.test.assertEqual(self.file_at(path).read_text(errors="replace")[:100], CONTENT, path)
