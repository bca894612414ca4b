#!/usr/bin/env python3
"""Finds and reads keys in the console, in a real browser against real nodes."""

# suite: nightly
# needs: chromium chromium-driver libnss3-tools openssl

import shlex
import time
import unittest

from support import cluster as e2e
from support.browser import DOWN, END, ENTER, OTHER_HOST, TAB, isolate_network
from support.console import TOP_DIALOG, Console, WithCertificate, WithPassword, encode

KEYS = 20_000 if e2e.QUICK else 1_000_000
FIELD = ".finder input"


def setUpModule():
    isolate_network()


class Keys(Console):
    def test_the_sizes_in_a_folder_add_up(self):
        node = self.begin(1).nodes[0]
        self.put(node, "app/color", "blue")
        self.put(node, "app/db/host", "example")
        self.open(node, "keys/app/")
        self.browser.wait_for("2 keys · 31 B of names and values")
        self.assertRegex(self.browser.text(".keys ul"), r"(?s)color\s*13 B.*db/.*18 B")

    def test_hostile_texts(self):
        """Keys and values with markup, control characters, no UTF-8, and a megabyte."""
        cluster = self.begin(1)
        node = cluster.nodes[0]
        markup = "<img src=x onerror=alert(1)><script>document.title='broken'</script>"
        values = {
            markup.encode().replace(b"/", b""): markup.encode(),
            b"controls \x01\x1b[31m \xe2\x80\xae": b"\x00\x07\x1b[2J",
            b"\xff\xfe": bytes(range(256)),
            b"large": b"x" * (1 << 20),
        }
        for key, value in values.items():
            self.call(node, "kv/put", {"key": encode(key), "value": encode(value)})
        self.open(node, "keys")
        self.browser.wait_for("<img src=x onerror=alert(1)>")
        self.browser.wait_for("controls ␁␛[31m ⟨U+202E⟩")
        shown = {"<img": markup, "controls": "␀␇␛[2J", "⟨0xFF⟩⟨0xFE⟩": "000000  00 01 02", "large": "Show all 1.0 MB"}
        for name, text in shown.items():
            self.browser.click(name)
            self.browser.wait_for(text)
        self.browser.click("Show all")
        e2e.wait_until(lambda: len(self.browser.text("pre")) == 1 << 20, "the whole value")
        self.assertEqual(self.browser.run("return document.title"), "Coracle")

    def test_many_keys(self):
        node = self.begin(1).nodes[0]
        self.put_many(node, KEYS)
        self.open(node, "keys/app/")
        self.browser.wait_for("Next page")
        self.assertEqual(self.browser.run("return document.querySelectorAll('.items li').length"), 100)
        pages = []
        for _ in range(3):
            pages.append(self.browser.text(".items"))
            self.browser.click("Next page")
            e2e.wait_until(lambda: self.browser.text(".items") != pages[-1], "the next page")
        for page in reversed(pages):
            self.browser.click("Previous page")
            self.browser.wait_for(page, ".items")
        self.assertNotIn("Previous page", self.browser.text())

        wanted = f"app/{KEYS - 1}"
        self.browser.click("all keys")
        self.browser.wait_for(f"{KEYS:,} keys", ".items")
        self.browser.type(FIELD, wanted[:-1])
        self.browser.wait_for(wanted.rpartition("/")[2], ".items")
        self.browser.press(wanted[-1] + ENTER)
        self.browser.wait_for(wanted, ".pane dl")

    def test_the_field_finds_keys_and_folders(self):
        node = self.begin(1).nodes[0]
        for key in ("app/color", "app/colors/sky", "app/size"):
            self.put(node, key, f"the value of {key}")
        self.open(node, "keys")
        self.browser.type(FIELD, "ap" + ENTER)
        self.browser.wait_for("size", ".items")
        self.browser.press("x")
        self.browser.wait_for("No key begins with app/x.")
        self.browser.type(FIELD, "app/col")
        self.browser.wait_for("colors/", ".items")
        self.assertNotRegex(self.browser.text(), "size|Delete folder")
        self.browser.press(ENTER)
        self.browser.wait_for("the value of app/color")
        self.open(node, "keys/app/size")
        self.browser.wait_for("the value of app/size")

    def test_the_page_follows_other_clients(self):
        node = self.begin(1).nodes[0]
        self.put(node, "app/color", "blue")
        self.open(node, "keys/app/?key=app/color")
        self.browser.wait_for("Edit")
        self.expire_token()
        self.sign_in_again()
        self.browser.wait_until("document.activeElement.matches('.pane')")
        self.browser.run("document.querySelector('[data-id=Edit]').focus()")
        self.put(node, "app/new", "1")
        self.put(node, "app/color", "green")
        self.browser.wait_for("green", ".pane pre")
        self.browser.wait_for("new", ".items")
        self.assertEqual(self.browser.run("return document.activeElement.innerText"), "Edit")

    def test_with_the_keyboard(self):
        node = self.begin(1).nodes[0]
        self.put_many(node, 100)
        self.open(node, "keys/app/")
        self.browser.wait_for("00099")
        self.browser.run("document.querySelector('.items a').focus()")
        self.browser.press(ENTER)
        self.browser.wait_until("document.activeElement.matches('.pane')")
        self.browser.press(TAB + TAB + ENTER)  # the value, then Edit
        self.browser.type("textarea", "new")
        self.browser.press(TAB + ENTER)
        self.browser.wait_for("Save this change?", "dialog:last-of-type")
        self.browser.run("document.querySelector('dialog:last-of-type [type=submit]').focus()")
        self.browser.press(ENTER)
        self.browser.wait_for("new", ".pane pre")
        self.assertEqual(self.browser.run("return document.activeElement.innerText"), "Edit")
        self.browser.press(TAB * 3 + ENTER)  # To the list
        self.assertIn("00000", self.browser.run("return document.activeElement.innerText"))

    def test_the_list_is_one_stop_for_tab(self):
        node = self.begin(1).nodes[0]
        self.put_many(node, 101)
        self.open(node, "keys/app/")
        self.browser.wait_for("101 keys")
        self.browser.run("document.querySelector('.items a').focus()")
        for key, text in ((DOWN, "00001"), (END, "00099"), (TAB, "Next page")):
            self.browser.press(key)
            self.assertIn(text, self.browser.run("return document.activeElement.innerText"))

    def test_back_leads_to_the_page_before_a_search(self):
        node = self.begin(1).nodes[0]
        for key in ("app/color", "shop/cart"):
            self.put(node, key, f"the value of {key}")
        self.open(node, "keys/app/?key=app/color")
        self.browser.wait_for("the value of app/color")
        self.browser.type(FIELD, "sh")
        self.browser.wait_for("shop/", ".items")
        self.browser.press("op/c")
        self.browser.wait_for("cart", ".items")
        self.browser.press(ENTER)
        self.browser.wait_for("the value of shop/cart")
        self.browser.run("history.back()")
        self.browser.wait_for("the value of app/color")

    def test_different_names_look_different(self):
        node = self.begin(1).nodes[0]
        shown = {"a b": "a b", "a  b": "a␣␣b", "a b ": "a b␣", "a\tb": "a␉b", "a\nb": "a␊b", "a\xa0b": "a⟨U+A0⟩b", "a\xadb": "a⟨U+AD⟩b"}
        shown |= {"a\u2060b": "a⟨U+2060⟩b", "a\U000e0041": "a⟨U+E0041⟩", "a␊b": "a⟨U+240A⟩b", "0xff": "0xff", "⟨0xFF⟩": "⟨U+27E8⟩0xFF⟩"}
        shown = {key.encode(): text for key, text in shown.items()} | {b"\xff": "⟨0xFF⟩", b"caf\xe9 \xc3\xa9": "caf⟨0xE9⟩ é"}
        for key in shown:
            self.call(node, "kv/put", {"key": encode(b"app/" + key)})
        self.open(node, "keys/app/")
        self.browser.wait_for(f"{len(shown)} keys")
        names = self.browser.run("return [...document.querySelectorAll('.items a')].map((link) => link.firstChild.data)")
        self.assertEqual(names, [shown[key] for key in sorted(shown)])

    def test_old_versions_of_keys_that_a_url_path_would_change(self):
        node = self.begin(1).nodes[0]
        for key in (b"..", b"a//b"):
            for value in (b"first", b"second"):
                self.call(node, "kv/put", {"key": encode(key), "value": encode(value)})
            self.open(node, f"keys/?key={key.decode()}")
            self.browser.click("Compare")
            self.browser.wait_for("− first\n+ second", "dialog")

    def test_why_a_value_cannot_be_edited(self):
        node = self.begin(1).nodes[0]
        for key, value, reason in (("binary", b"\xff", "This value is binary"), ("mixed", b"a\r\nb\n", "mixes kinds of line ends")):
            node.request("PUT", f"/v1/data/{key}", value)
            self.open(node, f"keys/{key}")
            self.browser.wait_for(reason)
            self.assertNotIn("Edit", self.browser.text())


class Clipboard(Console):
    def test_values_and_commands_are_copied_also_without_https(self):
        node = self.begin(1, **{"host-whitelist": f"{OTHER_HOST},localhost,127.0.0.1"}).nodes[0]
        node.request("PUT", "/v1/quotas?prefix=app/&keys=1")
        node.request("PUT", "/v1/data/app/binary", b"\xff\x00")
        for host in ("localhost", OTHER_HOST):
            with self.subTest(host=host):
                console = f"http://{host}:{node.api_port}/console/#/"
                self.visit(console + "keys/app/binary")
                self.assertEqual(self.browser.run("return isSecureContext"), host == "localhost")
                self.browser.click("Copy as base64")
                self.assertEqual(self.browser.clipboard(), "/wA=")
                self.visit(console + "keys/app/")
                self.browser.click("Undo…")
                self.browser.click("Show what would change")
                self.browser.click_on("dialog .copyable button")
                self.browser.wait_for("Copied", TOP_DIALOG)
                self.assertEqual(self.browser.clipboard(), self.browser.text(".command"))
                self.visit(console + "cluster")
                self.browser.click_on(".diagnostic .copyable button")
                self.assertEqual(self.browser.clipboard(), self.browser.text(".diagnostic .command"))

    def test_the_diff_library_comes_with_its_license(self):
        self.assertIn(b"Redistribution and use", self.begin(1).nodes[0].request("GET", "/console/jsdiff.js").body)


class Narrow(Console):
    FOLDER = "f" * 135 + "/"

    def setUp(self):
        super().setUp()
        self.node = self.begin(1).nodes[0]
        self.browser.set_viewport(390, 700)
        self.addCleanup(self.browser.set_viewport, *self.browser.size)

    def assert_fits(self):
        """Checks that no text or control is beyond the edge, or is cut off other than by an ellipsis."""
        script = """
            const isOutside = (element) => element.getBoundingClientRect().right > innerWidth;
            const hasEllipsis = (element) => getComputedStyle(element).textOverflow === "ellipsis";
            const isCut = (element) => element.scrollWidth > element.clientWidth + 1 && element.clientWidth > 1 && !hasEllipsis(element);
            const elements = document.querySelectorAll("header, header *, main *:not(input, svg *, .hidden), dialog, dialog *:not(input)");
            return [...elements].filter((element) => isOutside(element) || isCut(element)).map((element) => element.outerHTML.slice(0, 80))"""
        self.assertEqual(self.browser.run(script), [])

    def test_a_long_folder(self):
        self.put_many(self.node, 100, self.FOLDER.encode())
        self.put(self.node, self.FOLDER + "00000", "new")
        self.open(self.node, f"keys/{self.FOLDER}")
        self.browser.click("00001")
        self.browser.wait_until("document.querySelector('.pane pre')?.getBoundingClientRect().bottom < innerHeight")
        self.assert_fits()
        for action in ("Delete folder", "Undo…"):
            self.browser.click(action)
            self.wait_for_dialogs(1)
            self.assert_fits()
            self.browser.click("Cancel")

    def test_a_binary_value_with_a_long_name(self):
        self.node.request("PUT", f"/v1/data/{self.FOLDER}binary", bytes(range(128, 192)))
        self.open(self.node, f"keys/{self.FOLDER}binary")
        self.browser.wait_for("000008  88", ".pane pre")
        self.assert_fits()
        self.browser.click_on("[data-id=Delete]")
        self.browser.wait_for("f/binary?", "dialog h2")
        self.assertLess(len(self.browser.text("dialog h2")), 60)

    def test_a_long_key_leaves_space_for_values(self):
        self.open(self.node, "live")
        e2e.wait_until(lambda: self.put(self.node, self.FOLDER, "blue") and "blue" in self.browser.text(), "a change")
        for width in (390, 600, 1280):
            self.browser.set_viewport(width, 700)
            self.assert_fits()
            self.assertGreater(self.browser.run("return document.querySelector('.value').clientWidth"), 200)

    def test_the_other_pages(self):
        for page, text in (("cluster", "Alarms"), ("load", "Slowest requests")):
            self.open(self.node, page)
            self.browser.wait_for(text)
            self.assert_fits()


class History(Console):
    def setUp(self):
        super().setUp()
        self.node = self.begin(1).nodes[0]

    def contents(self, prefix):
        return {item["k"]: item["v"] for item in self.node.request("GET", f"/v1/data?prefix={prefix}&limit=10000").json()["data"]}

    def test_the_history_of_a_key_goes_across_a_deletion(self):
        self.put(self.node, "app/color", "first")
        self.node.request("DELETE", "/v1/data/app/color")
        for i in range(10):
            self.put(self.node, "app/color", f"shade {i}")
        self.node.request("DELETE", "/v1/data/app/color")
        self.open(self.node, "keys/app/")
        self.browser.wait_for("deleted", ".keys ul")
        self.browser.click("color")
        self.browser.wait_for("Key app/color not found.")
        self.browser.click("Older versions")
        self.browser.wait_for("first", ".history")
        changes = self.node.request("GET", "/v1/history?key=app/color").json()["changes"]
        shown = self.browser.run("return [...document.querySelectorAll('.history time')].map((time) => [time.dateTime, time.innerText.slice(-8, -6)])")
        self.assertEqual(shown, [[change["time"], change["time"][-3:-1]] for change in changes])
        self.assertEqual(self.browser.text(".history").count("deleted"), 2)
        self.browser.click("Recreate")
        self.browser.wait_for("first", "dialog")
        self.browser.click("Recreate")
        self.browser.wait_for("Changed")
        self.assertEqual(self.value(self.node, "app/color"), "first")

    def test_a_deleted_folder_comes_back_without_a_loss_for_others(self):
        self.put_many(self.node, 300)
        markup = "<img src=x onerror=alert(1)>"
        for lease, key in ((1, markup), (2, "held"), (3, "released")):
            self.call(self.node, "lease/grant", {"ID": lease, "TTL": 3600})
            self.call(self.node, "kv/put", {"key": encode(f"app/{key}".encode()), "value": encode(b"old"), "lease": lease})
        before = self.contents("app/")
        self.node.request("DELETE", "/v1/data?prefix=app/")
        self.call(self.node, "lease/revoke", {"ID": 1})
        self.open(self.node, "keys")
        self.browser.wait_for("deleted", ".keys ul")
        self.browser.click("app/")
        self.browser.wait_for("This folder is empty.")
        self.browser.click("Undo…")
        self.browser.wait_for("303 keys deleted", "dialog")
        self.call(self.node, "kv/put", {"key": encode(b"app/held"), "value": encode(b"new"), "lease": 2})
        self.browser.click("Show what would change")
        self.browser.wait_for(f"lease expired  app/{markup}", "dialog:last-of-type")
        self.browser.wait_for("has a lease    app/held", "dialog:last-of-type")
        self.run_command()
        del before[f"app/{markup}"], before["app/released"]
        self.assertEqual(self.contents("app/"), {**before, "app/held": "new"})

    def test_a_link_to_a_deleted_key_shows_its_history(self):
        for key in ("app/color", "app/colors"):
            self.put(self.node, key, "blue")
        self.node.request("DELETE", "/v1/data/app/color")
        self.open(self.node, "keys/app/color")
        self.browser.wait_for("blue", ".history")

    def test_older_versions_stay_when_the_key_changes(self):
        for i in range(50):
            self.put(self.node, "app/color", f"shade {i}")
        self.open(self.node, "keys/app/color")
        rows = "document.querySelectorAll('.history time').length === %d"
        for count in (19, 29):
            self.browser.click("Older versions")
            self.browser.wait_until(rows % count)
        self.put(self.node, "app/color", "newer")
        self.browser.wait_until(rows % 30)
        self.browser.click("Older versions")
        self.browser.wait_for("shade 10", ".history")
        self.browser.wait_until(rows % 40)

    def delete_folder(self, count):
        self.put_many(self.node, count)
        self.open(self.node, "keys/app/")
        self.browser.click("Delete folder")
        self.browser.type("dialog input", "app/")
        self.browser.click(f"Delete {count:,} keys")
        self.browser.wait_for(f"You deleted {count:,} keys")

    def test_a_deletion_is_undone_right_away_and_the_page_follows(self):
        self.delete_folder(1000)
        self.browser.wait_for("deleted", ".items")
        self.run_in_shell(self.browser.text(".command"))
        self.assertEqual(self.count(self.node, "app/"), 1000)
        self.browser.wait_for("1,000 keys ·")
        self.assertNotIn("deleted", self.browser.text())

    def test_a_deletion_is_undone_after_other_writes_and_a_reload(self):
        self.delete_folder(1000)
        for i in range(6):
            self.put(self.node, f"app/new{i}", "new")
        self.open(self.node, "keys")
        self.browser.click("Undo…")
        self.browser.wait_for("you deleted 1,000 keys in app/", "dialog")
        self.browser.click("Older changes")
        self.browser.wait_for("125 keys created", "dialog")
        self.assertNotIn("keys deleted", self.browser.text("dialog"))
        self.browser.click("Show what would change")
        self.browser.wait_for("app/00999", TOP_DIALOG)
        self.run_command()
        self.assertEqual(self.count(self.node, "app/"), 1006)

    def test_another_client_has_deleted_in_several_steps(self):
        self.put_many(self.node, 80)
        for tens in range(8):
            self.node.request("DELETE", f"/v1/data?prefix=app/000{tens}")
        self.open(self.node, "keys/app/")
        self.browser.click("Undo…")
        self.browser.click("Show what would change")
        self.browser.wait_for("only a part of a deletion", TOP_DIALOG)
        self.browser.click("Back")
        self.browser.click("Older changes")
        self.browser.click_on("[name=to][value='7']")
        self.browser.click("Show what would change")
        self.browser.wait_for("app/00000", TOP_DIALOG)
        self.assertNotIn("only a part", self.browser.text(TOP_DIALOG))
        self.run_command()
        self.assertEqual(self.count(self.node, "app/"), 80)

    def test_the_command_of_an_undo_is_quoted_for_the_shell(self):
        for folder in (b"it's $(echo a) \\ \"*\"!/", b"--all/", b"~/", "é\n'a/".encode(), b"\xffab/"):
            with self.subTest(folder=folder):
                deleted, newer = ({"key": encode(folder + name)} for name in (b"deleted", b"newer"))
                self.call(self.node, "kv/put", deleted)
                revision = int(self.call(self.node, "kv/deleterange", deleted)["header"]["revision"]) - 1
                self.browser.open("about:blank")
                self.open(self.node, "keys/" + "".join(f"%{byte:02x}" for byte in folder))
                self.browser.click("Undo…")
                self.browser.wait_for("deleted (revision", "dialog")
                self.call(self.node, "kv/put", newer)
                self.browser.run("document.querySelector('dialog [type=checkbox]').click()")
                self.browser.click("Show what would change")
                self.browser.wait_for(f"coracle undo --rev={revision} --only-deleted ", "dialog:last-of-type .command")
                self.run_command()
                self.assertEqual([self.call(self.node, "kv/range", key).get("count") for key in (deleted, newer)], ["1", "1"])

    def test_an_undo_shows_no_command_that_would_revert_a_shorter_prefix(self):
        self.call(self.node, "kv/put", {"key": encode(b"a\0b/new")})
        self.open(self.node, "keys/a%00b/")
        self.browser.click("Undo…")
        self.browser.click("Show what would change")
        self.browser.wait_for("contains a zero byte", "dialog:last-of-type")
        self.assertNotIn("--rev", self.browser.text("dialog:last-of-type"))

    def test_a_deleted_key_at_the_top_level_comes_back_alone(self):
        for key in ("color", "colors"):
            self.put(self.node, key, "blue")
        self.node.request("DELETE", "/v1/data?prefix=color")
        self.open(self.node, "keys/?key=color")
        self.browser.wait_for("Undo…", ".pane")
        self.browser.click("Undo…")
        self.browser.click("Show what would change")
        self.browser.wait_for("--exact color", ".command")
        self.run_command()
        self.assertEqual(self.contents("color"), {"color": "blue"})

    def test_all_keys_go_back(self):
        self.put(self.node, "a", "old")
        self.put(self.node, "a", "new")
        self.open(self.node, "keys")
        self.browser.click("Undo…")
        self.browser.click("Show what would change")
        self.browser.wait_for("--all", ".command")
        self.run_command()
        self.assertEqual(self.value(self.node, "a"), "old")

    def test_a_folder_goes_back_to_a_time(self):
        for key in ("app/changed", "app/deleted", "app/same"):
            self.put(self.node, key, "old")
        before, second = self.contents("app/"), int(time.time()) + 1
        e2e.wait_until(lambda: time.time() > second + 1, "a later second")
        for key in ("app/changed", "app/new", "apple"):
            self.put(self.node, key, "new")
        self.node.request("DELETE", "/v1/data/app/deleted")
        self.open(self.node, "keys/app/")
        self.browser.click("Undo…")
        self.browser.wait_for("app/deleted deleted", "dialog")
        choose = "const field = document.querySelector('[type=datetime-local]'); field.value = arguments[0]; field.dispatchEvent(new Event('input'))"
        self.browser.run(choose, time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(second + 86400)))
        self.browser.click("Show what would change")
        self.browser.wait_for("the requested time is in the future", "dialog .problem")
        self.browser.run(choose, time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(second)))
        self.browser.click("Show what would change")
        self.browser.wait_for("Unchanged", "dialog:last-of-type")
        plan = "Recreate 1 Overwrite 1 Delete 1 Lease expired 0 Unchanged 1 delete app/new overwrite app/changed recreate app/deleted"
        self.assertIn(plan, " ".join(self.browser.text("dialog:last-of-type").split()))
        self.run_command()
        self.assertEqual(self.contents("app"), {**before, "apple": "new"})

    def run_command(self):
        """Checks that the dialog can only be left, and runs the command that it shows in a shell."""
        self.assertEqual(self.browser.text("dialog:last-of-type .buttons"), "Back")
        self.run_in_shell(self.browser.text("dialog:last-of-type .command"))

    def run_in_shell(self, command):
        program = f'coracle() {{ "$0" "$1" --yes {shlex.join(self.connection_flags(self.node))} "${{@:2}}" >/dev/null; }}'
        e2e.run("bash", "-c", f"{program}; {command}", e2e.BINARY)

    def test_a_large_folder_is_left_to_the_command(self):
        self.put_many(self.node, 10_001)
        self.node.request("PUT", "/v1/quotas?prefix=*/&keys=20000&bytes=1073741824")
        self.open(self.node, "keys")
        self.browser.wait_for("Total", ".usage")
        self.assertIn("app/ 50 % of its quota: 20,000 keys, 1 GiB 10,001 120 KB 120 KB 10,001", " ".join(self.browser.text(".usage").split()))
        self.node.request("DELETE", "/v1/data?prefix=app/")
        self.browser.click("app/")
        self.browser.click("Undo…")
        self.browser.click("Show what would change")
        self.browser.wait_for("too large for a preview", "dialog:last-of-type")
        self.run_command()
        self.assertEqual(self.node.request("GET", "/v1/usage?prefix=app/").json()["keys"], 10_001)


class KeysWithPassword(WithPassword, Keys):
    pass


class KeysWithCertificate(WithCertificate, Keys):
    pass


class HistoryWithPassword(WithPassword, History):
    pass


class HistoryWithCertificate(WithCertificate, History):
    pass


if __name__ == "__main__":
    unittest.main()
