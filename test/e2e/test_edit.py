#!/usr/bin/env python3
"""Tests `coracle edit`, with scripts as editors."""

# suite: ci

import json
import signal
import socket
import subprocess
import threading

from support import cluster as e2e
from support.command_line import CommandLine
from support.edit_and_env_cases import EditCases


class EditTest(EditCases, CommandLine):
    def setUp(self):
        self.begin(1, **{"bcrypt-cost": 4})
        (self.node,) = self.nodes.nodes
        self.begin_editing()
        self.run_ok("put", "a", "old")

    def test_visual_comes_first_and_may_be_any_shell_command(self):
        self.use_editor("exit 1")
        for number, visual in enumerate(("sed -i 's/.*/0/'", "LC_ALL=C sed -i s/0/1/", "cd / && sed -i s/1/2/")):
            self.environment["VISUAL"] = visual
            self.run_ok("edit", "a")
            self.assertEqual(self.value("a"), str(number))
        self.environment |= {"VISUAL": "", "EDITOR": ""}
        self.run_failing(2, "set EDITOR", "edit", "a")

    def test_the_file_is_private_and_named_after_the_key(self):
        for key, name in (("app/nginx.conf", "nginx.conf"), ("a/..", "value"), ("a/", "value"), (".exrc", "exrc"), ("$(a b)", "__a_b_")):
            done = self.edit(key, 'stat -c %a "$1" "${1%/*}"; basename "$1"; cp "$1" "$1~"')
            self.assertEqual(done.stdout, f"600\n700\n{name}\nno changes\n")
        self.assertEqual(self.run_ok("get", "", "--prefix", "--keys-only"), "a\nare-you-there\n")

    def test_a_final_newline_that_the_editor_adds_is_dropped(self):
        cases = [
            ("host", r"other\n", "other"),
            ("host", r"host\n\n", "host\n"),
            ("host\n", r"other\n", "other\n"),
            ("host\n", "host", "host"),
            ("a\r\nb", r"a\r\nc\r\n", "a\r\nc"),
            (None, r"host\n", "host"),
            (None, r"a\nb\n", "a\nb\n"),
        ]
        for number, (old, typed, stored) in enumerate(cases):
            if old is not None:
                self.run_ok("put", f"key{number}", old)
            self.edit(f"key{number}", f"printf '{typed}' >\"$1\"")
            self.assertEqual(self.value(f"key{number}"), stored)

        before = self.run_ok("get", "a", "--json")
        self.assertEqual(self.edit("a", 'echo >>"$1"').stdout, "no changes\n")
        self.assertEqual(self.run_ok("get", "a", "--json"), before)

    def test_binary_and_empty_texts_are_rejected(self):
        self.node.request("PUT", "/v1/data/binary", b"\xff\0")
        self.assertEqual(self.edit("binary", "echo the editor ran", code=1).stdout, "")
        self.assertIn("the text is empty", self.edit("a", 'echo >"$1"', code=1).stderr)
        self.assertEqual(list(self.drafts.iterdir()), [])
        done = self.edit("a", "printf '\\377' >\"$1\"", code=1)
        self.assertEqual(self.value("a"), "old")
        self.paste_recovery(done.stderr)
        self.assertEqual(json.loads(self.run_ok("get", "a", "--json"))["v_base64"], "/w==")

    def test_a_failed_editor_saves_nothing_and_loses_nothing(self):
        self.assertIn("exit code 127", self.edit("a", "no-such-editor", code=1).stderr)
        self.assertEqual(list(self.drafts.iterdir()), [])
        done = self.edit("a", 'echo mine >"$1"; exit 1', code=1)
        self.assertEqual(self.value("a"), "old")
        self.paste_recovery(done.stderr)
        self.assertEqual(self.value("a"), "mine")

    def test_a_text_that_was_saved_under_another_name_stays(self):
        self.use_editor('echo mine >"$1.new"')
        self.assertIn("has left other files", e2e.coracle("edit", "a", environment=self.environment).stderr)
        self.assertEqual([file.read_text() for file in self.drafts.glob("*/*")], ["mine\n"])

    def test_a_denied_write_keeps_the_text(self):
        self.add_user_and_enable_authentication()
        root = {**self.environment, "CORACLE_USER": "root", "CORACLE_PASSWORD": "password-of-root"}
        e2e.coracle("role", "grant-permission", "alice", "read", "a", environment=root).check_returncode()
        done = self.edit("a", 'echo mine >"$1"', code=1)
        self.environment = root
        self.paste_recovery(done.stderr)
        self.assertEqual(self.value("a"), "mine")

    def start_editing(self, script, *flags):
        self.use_editor(script)
        return self.launch("edit", "a", *flags, stderr=subprocess.PIPE)

    def finish(self, process, code):
        stderr = process.communicate(timeout=e2e.WAIT_S)[1].decode()
        self.assertEqual(process.returncode, code, stderr)
        return stderr

    def start_waiting_editor(self, text):
        """Returns the command once its editor has written the text. The editor exits when the file `done` exists."""
        (self.home / "done").unlink(missing_ok=True)
        self.addCleanup((self.home / "done").touch)
        process = self.start_editing(f'echo {text} >"$1"; echo written; until [ -e {self.home}/done ]; do sleep 0.02; done')
        e2e.wait_until(lambda: "written" in process.output(), "the editor has written")
        return process

    def test_a_signal_ends_the_editor_but_ctrl_c_is_left_to_it(self):
        for number in signal.SIGTERM, signal.SIGHUP:
            process = self.start_waiting_editor(number.name)
            process.send_signal(number)
            self.paste_recovery(self.finish(process, 128 + number))
            self.assertEqual(self.value("a"), number.name)

        process = self.start_waiting_editor("mine")
        process.send_signal(signal.SIGINT)
        (self.home / "done").touch()
        self.finish(process, 0)
        self.assertEqual(self.value("a"), "mine")

    def test_the_node_may_restart_or_stay_down_while_the_user_types(self):
        for text, code in ("first", 0), ("second", 4):
            process = self.start_waiting_editor(text)
            self.node.kill()
            if code == 0:
                self.node.start()
                self.nodes.wait_until_writable()
            (self.home / "done").touch()
            stderr = self.finish(process, code)
        self.node.start()
        self.nodes.wait_until_writable()
        self.assertEqual(self.value("a"), "first")
        self.paste_recovery(stderr)
        self.assertEqual(self.value("a"), "second")

    def intercept_the_save(self, act):
        """Returns --endpoints with a proxy that calls `act` for the save. Its connection is the second one."""
        proxy = e2e.Interceptor(self.node, "KV/Txn", act, connections=2)
        return f"--endpoints={proxy.endpoint},{self.node.endpoint()}"

    def test_a_lost_response_is_told_from_a_lost_request(self):
        def lose_the_request(client, server, data):
            client.shutdown(socket.SHUT_RDWR)

        def lose_the_response(client, server, data):
            server.sendall(data)
            e2e.wait_until(lambda: self.value("a") == "first", "the text is saved")
            client.shutdown(socket.SHUT_RDWR)

        self.assertIn("saved at revision", self.edit("a", 'echo first >"$1"', self.intercept_the_save(lose_the_response)).stdout)
        done = self.edit("a", 'echo second >"$1"', self.intercept_the_save(lose_the_request), code=4)
        self.assertEqual(self.value("a"), "first")
        self.paste_recovery(done.stderr)
        self.assertEqual(self.value("a"), "second")

    def test_ctrl_c_during_the_save_says_where_the_text_is(self):
        is_saving = threading.Event()
        process = self.start_editing('echo mine >"$1"', self.intercept_the_save(lambda *_: is_saving.set()), "--timeout=1h")
        self.assertTrue(is_saving.wait(e2e.WAIT_S))
        process.send_signal(signal.SIGINT)
        self.paste_recovery(self.finish(process, -signal.SIGINT))
        self.assertEqual(self.value("a"), "mine")


if __name__ == "__main__":
    e2e.main()
