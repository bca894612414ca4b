"""Drives a headless Chromium through its WebDriver (W3C WebDriver, https://www.w3.org/TR/webdriver2/)."""

import atexit
import base64
import ctypes
import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request

from support import cluster as e2e

SHOWN_CHARACTERS = 500
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"  # WebDriver §12, 'web element identifier'
CLONE_NEWNET = 0x40000000  # unshare(2)


def isolate_network():
    """Moves this thread and its future children to a new network namespace. Call it before opening any socket.

    Chromium aborts its requests with ERR_NETWORK_CHANGED whenever an interface gains or loses an address, and tests that run at the same
    time create interfaces. Without `ip` or the permission, this does nothing, but then those tests can't run either.
    """
    if shutil.which("ip") and ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0:
        e2e.run_ip("link", "set", "lo", "up")


class Browser:
    """A browser with one page. A context manager."""

    def __init__(self, width=1280, height=900, home=None):
        port = e2e.free_ports(1)[0]
        environment = {**os.environ, **({"HOME": str(home)} if home else {})}
        self.driver = subprocess.Popen(["chromedriver", f"--port={port}"], env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        atexit.register(self.close)
        self.url = f"http://127.0.0.1:{port}"
        e2e.wait_until(self._is_ready, "chromedriver")
        arguments = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", f"--window-size={width},{height}"]
        options = {
            "goog:chromeOptions": {"args": arguments, "binary": "/usr/bin/chromium"},
            "goog:loggingPrefs": {"browser": "ALL"},
            "acceptInsecureCerts": True,
        }
        self.url += "/session/" + self._call("POST", "/session", {"capabilities": {"alwaysMatch": options}})["sessionId"]

    def _is_ready(self):
        try:
            return self._call("GET", "/status")["ready"]
        except OSError:
            return False

    def _call(self, method, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=e2e.WAIT_S) as response:
                return json.load(response)["value"]
        except urllib.error.HTTPError as error:
            raise AssertionError(json.load(error)["value"]["message"]) from None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        if self.driver.poll() is None:
            try:
                self._call("DELETE", "")
            except (OSError, AssertionError):
                pass
            self.driver.kill()
            self.driver.wait()

    def open(self, url):
        self._call("POST", "/url", {"url": "about:blank"})  # a change after "#" alone wouldn't load the page
        self._call("POST", "/url", {"url": url})

    def run(self, script, *arguments):
        """Runs JavaScript in the page, and returns what it returns. A promise is awaited."""
        return self._call("POST", "/execute/sync", {"script": script, "args": list(arguments)})

    def text(self, selector="main"):
        return self.run("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def wait_for(self, text, selector="main"):
        """Waits until the element shows this text."""
        try:
            return e2e.wait_until(lambda: text in self.text(selector), f"{text!r} in the page")
        except e2e.TimedOut as error:
            shown = self.text(selector)[:SHOWN_CHARACTERS]
            log = [entry["message"] for entry in self._call("POST", "/se/log", {"type": "browser"})]
            raise e2e.TimedOut(f"{error}; it shows {shown!r}, and the browser logged {log}") from None

    def _find(self, name):
        """Finds the last button or link with this text: a dialog's come after the page's."""
        script = "return [...document.querySelectorAll('button, a')].findLast((e) => e.innerText.startsWith(arguments[0]))"
        return e2e.wait_until(lambda: self.run(script, name), f"a button {name!r}")[ELEMENT]

    def click(self, name):
        def clicked():
            try:
                self._call("POST", f"/element/{self._find(name)}/click", {})
            except AssertionError as error:
                if "stale element reference" not in str(error):
                    raise
                return False  # the page has replaced the element since it was found, so nothing was clicked
            return True

        e2e.wait_until(clicked, f"a click on {name!r}")

    def type(self, selector, text):
        """Replaces the content of the last field that matches, key by key."""
        script = "return [...document.querySelectorAll(arguments[0])].at(-1)"
        element = e2e.wait_until(lambda: self.run(script, selector), f"a field {selector}")[ELEMENT]
        self._call("POST", f"/element/{element}/clear", {})
        self._call("POST", f"/element/{element}/value", {"text": text})

    def errors(self):
        """Returns what the page has reported as errors: failed scripts, and what the security policy has blocked."""
        entries = self._call("POST", "/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE" and "Failed to load resource" not in entry["message"]]

    def set_viewport(self, width, height):
        """Gives the page this size in pixels, without scroll bars."""
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        for command, parameters in ("setScrollbarsHidden", {"hidden": True}), ("setDeviceMetricsOverride", size):
            self._call("POST", "/goog/cdp/execute", {"cmd": f"Emulation.{command}", "params": parameters})

    def save_screenshot(self, path):
        with open(path, "wb") as out:
            out.write(base64.b64decode(self._call("GET", "/screenshot")))
