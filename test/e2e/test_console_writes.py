#!/usr/bin/env python3
"""Changes keys in the console while other clients write, and while responses get lost."""

# suite: nightly
# needs: chromium chromium-driver libnss3-tools openssl

import json
import threading
import unittest

from support import cluster as e2e
from support.browser import ESCAPE, isolate_network
from support.console import PASSWORD, TOP_DIALOG, Console, WithCertificate, WithPassword, encode

LARGE_FOLDER_KEYS = 210_000  # more than a transaction may visit


def setUpModule():
    isolate_network()


def is_write(request):
    return any(word in request for word in (b'"then"', b"request_put", b"request_delete_range"))


class Writes(Console):
    """The page shows app/color, through a proxy."""

    def setUp(self):
        super().setUp()
        self.node = self.begin(1).nodes[0]
        self.put(self.node, "app/color", "blue")
        self.between = self.proxy(self.node)
        self.go("keys/app/?key=app/color")

    def go(self, page):
        self.visit(f"{self.between.url}console/#/{page}")

    def edit(self, text):
        self.browser.click("Edit")
        self.browser.type("textarea", text)

    def save(self):
        self.browser.click("Review the change")
        self.browser.click("Save")

    def confirm_deletion(self, prefix, count):
        self.browser.wait_for(f"Delete {count:,} key", TOP_DIALOG)
        self.browser.type("dialog input:not([type])", prefix)
        self.browser.click(f"Delete {count:,} key")

    def at_write(self, number, act):
        """Has `act(forward)` handle the write with that number, as Proxy.intercept does."""
        writes = []

        def intercept(request, forward):
            if not is_write(request):
                return forward()
            writes.append(request)
            return act(forward) if len(writes) == number else forward()

        self.between.intercept = intercept

    def lose_response(self, afterward=lambda: None, arrives=True):
        def lose(forward):
            if arrives:
                forward()
            afterward()

        self.at_write(1, lose)

    def hold_write(self):
        """Returns two events: the first is set when the next write has reached the proxy, and the second lets it through."""
        arrived, released = threading.Event(), threading.Event()
        self.addCleanup(released.set)
        self.at_write(1, lambda forward: arrived.set() or (released.wait() and forward()))
        return arrived, released

    def operations(self, key="app/color"):
        return [change["op"] for change in reversed(self.node.request("GET", f"/v1/history?key={key}").json()["changes"])]

    def put_with_lease(self, value):
        self.call(self.node, "lease/grant", {"ID": 7, "TTL": 3600})
        self.call(self.node, "kv/put", {"key": encode(b"app/color"), "value": encode(value.encode()), "lease": 7})
        self.go("keys/app/?key=app/color")


class Conflicts(Writes):
    def test_two_people_edit_one_key(self):
        self.edit("green")
        self.browser.click("Review the change")
        self.browser.wait_for("− blue", TOP_DIALOG)
        self.put(self.node, "app/color", "red")
        self.browser.click("Save")
        self.browser.wait_for("This key was modified in the meantime", TOP_DIALOG)
        self.assertEqual(self.value(self.node, "app/color"), "red")
        self.browser.wait_for("red", ".pane pre")

        self.browser.click("Review the change")
        self.browser.wait_for("− red\n+ green", TOP_DIALOG)
        self.browser.wait_for("− blue\n+ red", TOP_DIALOG)
        self.browser.wait_for("your draft replaces the other client's value", TOP_DIALOG)
        self.browser.click("Save")
        self.browser.wait_for("green", ".pane pre")
        self.browser.click("Revert")
        self.browser.wait_for("blue", "dialog")
        self.browser.click("Revert")
        e2e.wait_until(lambda: self.value(self.node, "app/color") == "blue", "the old value")

    def test_a_key_expires_during_an_edit(self):
        self.put_with_lease("red")
        self.edit("green")
        self.call(self.node, "lease/revoke", {"ID": 7})
        self.save()
        self.browser.wait_for("its lease has expired", TOP_DIALOG)
        self.browser.click("Review the change")
        self.browser.wait_for("it never expires", TOP_DIALOG)
        self.browser.click("Save")
        self.browser.wait_for("green", ".pane pre")

    def test_a_revert_mentions_the_expiry(self):
        self.put_with_lease("red")
        self.browser.click("Revert")
        self.browser.wait_for("The key keeps its lease, so it expires in ", "dialog")

    def save_with_ttl(self):
        self.save()

    def test_an_edit_keeps_the_ttl(self):
        self.node.request("PUT", "/v1/data/app/color?ttl=3600", b"red")
        lease = self.node.request("GET", "/v1/data/app/color").json()["lease"]
        self.browser.wait_for("red", ".pane pre")
        self.edit("green")
        self.save_with_ttl()
        self.browser.wait_for("green", ".pane pre")
        self.assertEqual(self.node.request("GET", "/v1/data/app/color").json()["lease"], lease)
        self.assertEqual(self.node.request("GET", f"/v1/leases/{lease}").status, 200)

    def test_a_full_quota_is_not_taken_for_a_lost_response(self):
        self.node.request("PUT", "/v1/quotas?prefix=app/&keys=1")
        self.browser.click("New key")
        self.browser.type("dialog input", "app/second")
        self.browser.click("Create")
        self.browser.wait_for("quota", "dialog .problem")

    def test_a_modified_key_is_not_deleted(self):
        self.browser.wait_for("Edit")
        self.browser.click("Delete")
        self.put(self.node, "app/color", "red")
        self.browser.click("Delete")
        self.browser.wait_for("You have deleted nothing.", "dialog")
        self.assertEqual(self.value(self.node, "app/color"), "red")

    def test_a_deleted_key_is_created_again(self):
        self.browser.wait_for("Edit")
        self.browser.click("Delete")
        self.browser.click("Delete")
        self.browser.wait_for("Key app/color not found.")
        self.browser.click("New key")
        self.browser.type("dialog input", "app/color")
        self.browser.type("textarea", "green")
        self.browser.click("Create")
        self.browser.wait_for("green", ".pane pre")


class Reviews(Writes):
    LINES = tuple(f"line {i}" for i in range(1, 201))

    def text(self, changes=(), end="\n", lines=LINES):
        return "".join(dict(changes).get(number, line) + end for number, line in enumerate(lines, 1))

    def draft(self, value, draft):
        self.put(self.node, "app/text", value)
        self.go("keys/app/text")
        self.browser.click("Edit")
        self.browser.run("document.querySelector('textarea').value = arguments[0]", draft)

    def review(self):
        """Returns the changed lines of each difference."""
        self.browser.click("Review the change")
        self.browser.wait_for("Save this change?", TOP_DIALOG)
        script = "return [...document.querySelectorAll('.difference')].map((all) => [...all.querySelectorAll('.put, .del')].map((part) => part.textContent))"
        return self.browser.run(script)

    def review_after_conflict(self, value):
        self.put(self.node, "app/text", value)
        self.save()
        self.browser.wait_for("Your draft isn't saved", TOP_DIALOG)
        return self.review()

    def assert_saves(self, value):
        self.browser.click("Save")
        self.wait_for_dialogs(0)
        self.assertEqual(self.value(self.node, "app/text"), value)

    def test_distant_changes_of_two_clients_are_both_kept(self):
        self.draft(self.text(), self.text({6: "mine\f"}))
        shown = self.review_after_conflict(self.text({151: "theirs"}))
        self.assertEqual(shown, [["− line 151", "+ theirs"], ["− line 6", "+ mine␌"]])
        self.assert_saves(self.text({6: "mine\f", 151: "theirs"}))

    def test_a_change_is_not_moved_to_lines_that_look_the_same(self):
        lines = ["on"] * 20
        self.draft(self.text({5: "x", 15: "x"}, lines=lines), self.text({5: "mine", 15: "x"}, lines=lines))
        self.review_after_conflict(self.text({5: "theirs", 15: "x"}, lines=lines))
        self.assertIn("can't be combined", self.browser.text(TOP_DIALOG))

    def test_another_client_converts_the_line_ends(self):
        self.draft(self.text(end="\r\n"), self.text({6: "mine"}))
        self.assertEqual(self.review_after_conflict(self.text()), [["− line 6", "+ mine"]])
        self.assertIn("All line ends change from CRLF to LF.", self.browser.text(TOP_DIALOG))
        self.assert_saves(self.text({6: "mine"}))

    def test_a_change_within_a_long_line_is_marked(self):
        settings = {f"name{i}": i for i in range(1000)}
        self.draft(json.dumps(settings), json.dumps(settings | {"name500": 7}))
        self.assertLess(len(str(self.review())), 1000)
        self.assertEqual(self.browser.run("return [...document.querySelectorAll('mark')].map((mark) => mark.innerText)"), ["500", "7"])

    def test_the_ends_of_a_huge_value(self):
        lines = [str(i) for i in range(80_000)]
        self.draft(self.text(lines=lines), self.text({1: "first", 80_000: "last"}, lines=lines))
        self.assertEqual(self.review(), [["− 0", "+ first", "− 79999", "+ last"]])

    def test_a_hopeless_difference(self):
        before, after = (self.text(lines=[f"{letter}{i}" for i in range(50_000)]) for letter in "ab")
        self.draft(before, after)
        self.review()
        self.assertRegex(self.browser.text(TOP_DIALOG), r"(?s)couldn't be matched.*only the beginning")
        self.assert_saves(after)


class Habits(Writes):
    def test_a_new_key_begins_with_its_folder(self):
        for folder in (b"app/", b"caf\xe9/", b"a\nb/"):
            with self.subTest(folder=folder):
                self.go("keys/" + "".join(f"%{byte:02x}" for byte in folder))
                self.browser.click("New key")
                self.browser.press("size")
                self.browser.click("Create")
                self.browser.wait_for("/size", ".pane dl")
                self.assertEqual(self.call(self.node, "kv/range", {"key": encode(folder + b"size")}).get("count"), "1")

    def test_a_held_enter_confirms_nothing(self):
        self.browser.click_on("[data-id=Delete]")
        press = """
            const event = new KeyboardEvent("keydown", {key: "Enter", repeat: arguments[0], bubbles: true, cancelable: true});
            return document.activeElement.dispatchEvent(event)"""
        self.assertEqual([self.browser.run(press, is_repeated) for is_repeated in (True, False)], [False, True])

    def test_typing_during_a_slow_save(self):
        arrived, released = self.hold_write()
        self.edit("green")
        self.save()
        e2e.wait_until(arrived.is_set, "the write")
        self.browser.click("Back")
        self.browser.type("textarea", "greenish")
        released.set()
        self.browser.wait_for("What you have typed since isn't", TOP_DIALOG)
        self.assertEqual(self.value(self.node, "app/color"), "green")
        self.save()
        self.browser.wait_for("greenish", ".pane pre")

    def test_canceling_a_slow_deletion(self):
        arrived, released = self.hold_write()
        self.browser.click_on("[data-id=Delete]")
        self.browser.click("Delete")
        e2e.wait_until(arrived.is_set, "the write")
        self.browser.click("Cancel")
        released.set()
        self.browser.wait_for("The key was deleted", TOP_DIALOG)


class Folders(Writes):
    def test_a_folder_that_is_written_all_the_time(self):
        self.between.intercept = lambda request, forward: (not is_write(request) or self.put(self.node, "app/color", "red")) and forward()
        self.browser.click("Delete folder")
        self.confirm_deletion("app/", 1)
        self.browser.click_on("dialog [type=checkbox]")
        self.confirm_deletion("app/", 1)
        self.browser.wait_for("You deleted 1 key")
        self.assertEqual(self.count(self.node, "app/"), 0)

    def test_only_the_confirmed_keys_are_deleted(self):
        self.put_many(self.node, 2, b"app/a  b/")
        self.go("keys/app/a%20%20b/")
        self.browser.click("Delete folder")
        self.confirm_deletion("app/", 2)
        self.browser.wait_for("The prefix doesn't match.", "dialog")
        self.put_many(self.node, 30, b"app/a  b/new")
        self.confirm_deletion("app/a␣␣b/", 2)
        self.browser.wait_for("Nothing was deleted.", TOP_DIALOG)
        self.assertEqual(self.count(self.node, "app/"), 33)
        self.confirm_deletion("app/a  b/", 32)
        self.browser.wait_for("This folder is empty.")
        self.assertEqual(self.count(self.node, "app/"), 1)


class LargeFolders(Writes):
    def test_a_folder_that_is_too_large_for_one_transaction(self):
        folder, first = "big/", "big/00000"
        self.put_many(self.node, LARGE_FOLDER_KEYS, folder.encode())
        self.go(f"keys/{folder}")
        self.browser.click("Delete folder")
        self.browser.wait_for("in several steps", "dialog")
        self.at_write(2, lambda forward: self.put(self.node, first + "-new", "1") and self.put(self.node, folder + "~new", "1") and forward())
        self.confirm_deletion(folder, LARGE_FOLDER_KEYS)
        self.browser.wait_for("keys had been deleted by then.", TOP_DIALOG)
        self.assertEqual([self.value(self.node, key) for key in (first + "-new", folder + "~new")], ["1", "1"])

        # Now few keys are left, but the deleted ones between them still count as visits.
        self.confirm_deletion(folder, self.count(self.node, folder))
        self.browser.wait_for(f"You deleted {LARGE_FOLDER_KEYS + 2:,} keys")
        revision = self.browser.text(".command").split()[2].removeprefix("--rev=")
        self.assertEqual(self.node.request("GET", f"/v1/data/{first}?revision={revision}").status, 200)

    def test_a_large_folder_that_is_written_all_the_time(self):
        self.put_many(self.node, LARGE_FOLDER_KEYS, b"big/")
        self.go("keys/big/")
        self.browser.click("Delete folder")
        self.wait_for_dialogs(1)
        self.put(self.node, "big/00000", "new")
        self.confirm_deletion("big/", LARGE_FOLDER_KEYS)
        self.browser.click_on("dialog [type=checkbox]")
        self.confirm_deletion("big/", LARGE_FOLDER_KEYS)
        self.browser.wait_for(f"You deleted {LARGE_FOLDER_KEYS:,} keys")


class LostResponses(Writes):
    def test_a_save_that_was_applied_and_then_overwritten(self):
        self.lose_response(lambda: self.put(self.node, "app/color", "red"))
        self.edit("green")
        self.save()
        self.wait_for_dialogs(0)
        self.assertEqual((self.operations(), self.value(self.node, "app/color")), (["create", "change", "change"], "red"))

    def test_a_save_that_never_arrived(self):
        self.lose_response(arrives=False)
        self.edit("green")
        self.save()
        self.wait_for_dialogs(0)
        self.assertEqual((self.operations(), self.value(self.node, "app/color")), (["create", "change"], "green"))

    def test_a_save_that_another_client_overtook(self):
        self.lose_response(lambda: self.put(self.node, "app/color", "red"), arrives=False)
        self.edit("green")
        self.save()
        self.browser.wait_for("Your draft isn't saved", TOP_DIALOG)

    def test_a_key_is_not_created_twice(self):
        self.lose_response(lambda: self.node.request("DELETE", "/v1/data/app/job"))
        self.browser.click("New key")
        self.browser.type("dialog input", "app/job")
        self.browser.click("Create")
        self.browser.wait_for("Key app/job not found.")
        self.assertEqual(self.operations("app/job"), ["create", "delete"])

    def test_an_abandoned_attempt_is_not_taken_for_a_later_write(self):
        def lose_all(request, forward):
            if is_write(request):
                forward()
            return not is_write(request) and b"/v1/history?key=app/job" not in request and forward()

        self.between.intercept = lose_all
        self.browser.click("New key")
        self.browser.type("dialog input", "app/job")
        self.browser.click("Create")
        self.browser.wait_for("Finding out whether the change was made", TOP_DIALOG)
        self.browser.click("Cancel")
        self.browser.click("Discard")
        self.browser.click("Close")
        del self.between.intercept
        self.node.request("DELETE", "/v1/data/app/job")
        self.browser.run("location.hash = '#/keys/app/job'")
        self.browser.click("Recreate")
        self.wait_for_dialogs(1)
        self.browser.click("Recreate")
        self.wait_for_dialogs(0)
        self.assertEqual(self.operations("app/job"), ["create", "delete", "create"])

    def test_a_folder_is_not_deleted_twice(self):
        self.lose_response(lambda: self.put(self.node, "app/color", "red"))
        self.browser.click("Delete folder")
        self.confirm_deletion("app/", 1)
        self.wait_for_dialogs(0)
        self.assertEqual(self.operations(), ["create", "delete", "create"])

    def test_the_user_stops_waiting_and_saves_again(self):
        self.lose_response(self.node.kill)
        self.edit("green")
        self.save()
        self.browser.wait_for("Finding out whether the change was made", TOP_DIALOG)
        self.browser.wait_for("node-1 isn't responding.", TOP_DIALOG)
        self.browser.click("Back")
        self.browser.wait_for("may or may not have been made", TOP_DIALOG)
        self.browser.click("Close")
        self.node.start()
        e2e.wait_until_writable(self.node)
        self.save()
        self.wait_for_dialogs(0)
        self.assertEqual(self.operations(), ["create", "change"])


class Drafts(Writes):
    def is_unload_prevented(self):
        return not self.browser.run("return dispatchEvent(new Event('beforeunload', {cancelable: true}))")

    def test_each_way_out_asks(self):
        self.go("cluster")
        self.browser.run("location.hash = '#/keys/app/color'")
        self.browser.click("Edit")
        self.assertFalse(self.is_unload_prevented())
        self.browser.type("textarea", "green")
        self.assertTrue(self.is_unload_prevented())
        for leave in (lambda: self.browser.press(ESCAPE * 5), lambda: self.browser.click("Cancel"), lambda: self.browser.run("history.back()")):
            leave()
            self.browser.click("Keep editing")
            self.wait_for_dialogs(1)
            self.assertEqual(self.browser.run("return [document.querySelector('textarea').value, location.hash]"), ["green", "#/keys/app/color"])
        self.browser.run("history.back()")
        self.browser.click("Discard")
        self.browser.wait_for("The only member serves.", "h1")
        self.wait_for_dialogs(0)

    def test_a_dialog_without_a_draft_closes_with_its_page(self):
        self.browser.wait_for("Edit")
        self.browser.click("Delete")
        self.browser.run("location.hash = '#/cluster'")
        self.wait_for_dialogs(0)


class ConflictsWithPassword(WithPassword, Conflicts):
    pass


class ConflictsWithCertificate(WithCertificate, Conflicts):
    def save_with_ttl(self):
        self.save()
        self.browser.wait_for("this key was written with ttl. Sign in with a password", TOP_DIALOG)
        self.browser.click("sign in with a password")
        self.sign_in("root", PASSWORD)
        self.browser.wait_for("root", "#who")
        self.browser.click("Save")


class ReviewsWithPassword(WithPassword, Reviews):
    pass


class ReviewsWithCertificate(WithCertificate, Reviews):
    pass


class HabitsWithPassword(WithPassword, Habits):
    pass


class HabitsWithCertificate(WithCertificate, Habits):
    pass


class FoldersWithPassword(WithPassword, Folders):
    pass


class FoldersWithCertificate(WithCertificate, Folders):
    pass


class LostResponsesWithPassword(WithPassword, LostResponses):
    pass


class LostResponsesWithCertificate(WithCertificate, LostResponses):
    pass


class DraftsWithPassword(WithPassword, Drafts):
    pass


class DraftsWithCertificate(WithCertificate, Drafts):
    pass


if __name__ == "__main__":
    unittest.main()
