#!/usr/bin/env python3
"""Checks which directory includes which in the repository. Also tests the checker with planted violations."""

# suite: quick

import pathlib
import tempfile
import unittest

import layers

ROOT = pathlib.Path(__file__).resolve().parents[3]


class Repo(unittest.TestCase):
    def test_every_include_is_allowed(self):
        self.assertEqual(layers.include_violations(ROOT), [])

    def test_each_header_of_replog_has_the_name_of_its_source(self):
        self.assertEqual(layers.misplaced_functions(ROOT), [])

    def test_there_is_something_to_check(self):
        directories = {layers.folder_of(path, ROOT) for path in layers.source_files(ROOT)}
        self.assertLessEqual({"base", "replog", "store", "port"}, directories)

    def test_every_source_directory_has_a_row(self):
        directories = {path.name for path in (ROOT / "src").iterdir() if path.is_dir()}
        self.assertLessEqual(directories, set(layers.MAY_INCLUDE))


class Checker(unittest.TestCase):
    """Each case plants one line in one file, and says whether the checker must report it."""

    CASES = [
        ("src/store/a.c", '#include "base/error.h"', True),
        ("src/store/a.c", '#include "store/b.h"', True),
        ("src/store/a.c", "#include <string.h>", True),
        ("src/store/a.h", '#include "port/disk.h"', False),
        ("src/store/a.c", "#include <stdio.h>", False),
        ("src/store/a.c", "#include <time.h>", False),
        ("src/store/a.c", "  #  include <sys/socket.h>", False),
        ("src/store/a.c", '#include "b.h"', False),
        ("src/base/a.c", '#include "replog/raft/raft.h"', False),
        ("src/base/a.c", "#include <stdio.h>", True),
        ("src/replog/raft/a.c", '#include "replog/entry/entry.h"', True),
        ("src/replog/raft/a.c", '#include "replog/raft/raft.h"', True),
        ("src/replog/raft/a.c", '#include "replog/core/replog.h"', False),
        ("src/replog/extra/a.c", '#include "replog/raft/raft.h"', False),
        ("src/replog/raft/a.c", '#include "store/store.h"', False),
        ("src/replog/raft/a.c", '#include "http/http1.h"', False),
        ("src/replog/raft/a.c", "#include <stdlib.h>", False),
        ("src/replog/a.c", "#include <jansson.h>", False),
        ("src/replog/a.c", '#include "port/disk.h"', True),
        ("src/replog/a.c", '#include "port/disk.h"\n#include <stdio.h>', True),
        ("src/codec/a.c", "#include <jansson.h>", True),
        ("src/http/a.c", "#include <nghttp2/nghttp2.h>", True),
        ("src/api/a.c", "#include <nghttp2/nghttp2.h>", False),
        ("src/http/a.c", '#include "proto/peer.pb-c.h"', False),
        ("src/kv/a.c", '#include "replog/core/replog.h"', True),
        ("src/kv/a.c", '#include "replog/raft/raft.h"', False),
        ("src/kv/a.c", '#include "proto/peer.pb-c.h"', False),
        ("src/replog/a.c", '#include "proto/peer.pb-c.h"', True),
        ("src/api/etcd/kv_codec.c", '#include "base/protobuf_wire.h"', True),
        ("src/api/etcd/kv_codec.h", '#include "base/protobuf_wire.h"', False),
        ("src/api/etcd/lease_service.c", '#include "base/protobuf_wire.h"', False),
        ("src/replog/a.c", '#include "proto/etcd/rpc.pb-c.h"', False),
        ("src/kv/a.c", '#include "http/http1.h"', False),
        ("src/kv/a.c", '#include "port/net.h"', False),
        ("src/api/a.c", '#include "server/server.h"', False),
        ("src/api/a.c", '#include "codec/json.h"', True),
        ("src/port/a.h", '#include "base/error.h"', True),
        ("src/port/a.h", '#include "replog/files/slots.h"', False),
        ("src/server/a.c", '#include "port/disk.h"', True),
        ("src/server/a.c", '#include "replog/host/member.h"', True),
        ("src/server/a.c", '#include "os/os_disk.h"', False),
        ("src/server/a.c", '#include "replog/raft/raft.h"', False),
        ("src/server/a.c", "#include <uv.h>", False),
        ("src/os/a.c", "#include <uv.h>", True),
        ("src/os/a.c", '#include "server/server.h"', False),
        ("src/client/a.c", '#include "os/os_net.h"', False),
        ("src/node/a.c", '#include "cli/main.h"', False),
        ("src/node/a.c", '#include "replog/files/slots.h"', False),
        ("src/backup/archive/a.c", '#include "cli/cli.h"', False),
        ("src/client/blocking/a.c", '#include "backup/timestamp.h"', False),
        ("src/client/a.c", '#include "client/blocking/session.h"', False),
        ("src/cli/a.c", '#include "test/sim/cluster.h"', False),
        ("test/sim/program/a.c", '#include "cli/cli.h"', True),
        ("src/cli/a.c", '#include "server/server.h"', False),
        ("test/sim/disk.c", '#include "port/disk.h"', True),
        ("test/sim/disk.c", '#include "replog/raft/raft.h"', False),
        ("test/sim/disk.c", '#include "os/os_disk.h"', False),
        ("test/sim/sim_check_log.c", '#include "replog/raft/raft.h"', True),
        ("test/sim/faults/sim_fault_budget.c", '#include "replog/log/wal_scan.h"', True),
        ("test/sim/faults/sim_middle_box.c", '#include "replog/peers/peer_codec.h"', True),
        ("test/sim/sim_check_log.c", '#include "os/os_disk.h"', False),
        ("src/extra/a.c", '#include "base/error.h"', False),
    ]

    def test_planted_lines(self):
        for path, line, allowed in self.CASES:
            with self.subTest(path=path, line=line), tempfile.TemporaryDirectory() as root:
                file = pathlib.Path(root) / path
                file.parent.mkdir(parents=True)
                file.write_text(f"/* a comment */\n{line}\n")
                violations = layers.include_violations(root)
                self.assertEqual(violations == [], allowed, violations)
                if not allowed:
                    self.assertTrue(violations[0].startswith(f"{path}:2: "), violations)

    def test_planted_functions(self):
        declared, defined = "int f(void);\n", "int f(void)\n{\n}\n"
        for files, allowed in [
            ({"a.h": declared, "a.c": defined}, True),
            ({"a.h": declared, "a.c": "", "b.c": defined}, False),
            ({"a.h": declared, "a.c": "", "b.c": defined, "a_internal.h": ""}, True),
            ({"a.h": declared, "b.c": defined, "a_internal.h": ""}, False),
        ]:
            with self.subTest(files), tempfile.TemporaryDirectory() as root:
                directory = pathlib.Path(root, "src/replog/raft")
                directory.mkdir(parents=True)
                for name, text in files.items():
                    (directory / name).write_text(text)
                self.assertEqual(layers.misplaced_functions(root) == [], allowed)


if __name__ == "__main__":
    unittest.main()
