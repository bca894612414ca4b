#!/usr/bin/env python3
"""Changes keys in the console while other clients write, and while responses get lost."""

# suite: nightly
# needs: chromium chromium-driver

import unittest

from support import cluster as e2e
from support.browser import ESCAPE, isolate_network
from support.console import TOP_DIALOG, Console, encode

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
        self.browser.type("dialog input", prefix)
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

    def test_an_edit_keeps_the_ttl(self):
        self.node.request("PUT", "/v1/data/app/color?ttl=3600", b"red")
        lease = self.node.request("GET", "/v1/data/app/color").json()["lease"]
        self.browser.wait_for("red", ".pane pre")
        self.edit("green")
        self.save()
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


class Folders(Writes):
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
        self.browser.wait_for("This folder is empty.")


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


if __name__ == "__main__":
    unittest.main()
