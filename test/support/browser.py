"""Drives a headless browser through its WebDriver (W3C WebDriver, https://www.w3.org/TR/webdriver2/).

The browser is Chromium, or Firefox with CORACLE_TEST_BROWSER=firefox.
"""

import atexit
import base64
import ctypes
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.request

from support import cluster as e2e

SHOWN_CHARACTERS = 500
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"  # WebDriver §12, 'web element identifier'
TAB, ENTER, ESCAPE, CONTROL, END, DOWN = "\ue004", "\ue007", "\ue00c", "\ue009", "\ue010", "\ue015"  # WebDriver §17.4.2
OTHER_HOST = "coracle.test"  # leads to 127.0.0.1, but the browser treats its pages as those of another machine
CLONE_NEWNET = 0x40000000  # unshare(2)
GUARD_CLICK = """
    const [target] = arguments;
    const root = document.documentElement;
    root.dispatchEvent(new Event("end-guard"));
    const guard = new AbortController();
    root.addEventListener("end-guard", () => guard.abort(), { once: true });
    root.toggleAttribute("data-awaits-click", true);
    root.addEventListener("click", (event) => {
      guard.abort();
      if (target.contains(event.target)) return root.removeAttribute("data-awaits-click");
      event.preventDefault();
      event.stopPropagation();
    }, { capture: true, signal: guard.signal });"""


def isolate_network():
    """Moves this thread and its future children to a new network namespace. Call it before opening any socket.

    Chromium aborts its requests with ERR_NETWORK_CHANGED whenever an interface gains or loses an address, and tests that run at the same
    time create interfaces. Without `ip` or the permission, this does nothing, but then those tests can't run either.
    """
    if shutil.which("ip") and ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0:
        e2e.run_ip("link", "set", "lo", "up")


class WebDriver:
    """A browser. A context manager. `certificate` is the path of a client certificate and of its key, without ".crt" and ".key"."""

    def __init__(self, width=1280, height=900, certificate=None):
        self.size = width, height
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="coracle-browser-"))
        port = e2e.free_ports(1)[0]
        command, options = self._prepare(certificate)
        environment = {**os.environ, "HOME": str(self.home)}
        self.driver = subprocess.Popen([*command, f"--port={port}"], env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        atexit.register(self.close)
        self.url = f"http://127.0.0.1:{port}"
        e2e.wait_until(self._is_ready, command[0])
        capabilities = {"alwaysMatch": {**options, "acceptInsecureCerts": True, "proxy": {"proxyType": "direct"}}}
        self.url += "/session/" + self._call("POST", "/session", {"capabilities": capabilities})["sessionId"]

    def _import_certificate(self, certificate, store):
        """Both browsers keep their certificates in a database of NSS."""
        store.mkdir(parents=True, exist_ok=True)
        pack = self.home / "client.p12"
        e2e.run("openssl", "pkcs12", "-export", "-in", f"{certificate}.crt", "-inkey", f"{certificate}.key", "-out", str(pack), "-passout", "pass:")
        e2e.run("certutil", "-N", "-d", f"sql:{store}", "--empty-password")
        e2e.run("pk12util", "-i", str(pack), "-d", f"sql:{store}", "-W", "")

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
            raise AssertionError("{error}: {message}".format(**json.load(error)["value"])) from None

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
            shutil.rmtree(self.home, ignore_errors=True)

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
            raise e2e.TimedOut(f"{error}; it shows {shown!r}, and the browser logged {self.errors()}") from None

    def wait_until(self, expression):
        """Waits until a JavaScript expression is true."""
        return e2e.wait_until(lambda: self.run(f"return {expression}"), expression)

    def _click(self, find, argument):
        """Clicks the element that the script `find` returns, as soon as there is one.

        The page may move or cover the element after WebDriver has aimed at it. Such a click is kept from the page, and repeated.
        """

        def clicked():
            element = self.run(find, argument)
            if not element:
                return False
            try:
                self.run(GUARD_CLICK, element)
                self._call("POST", f"/element/{element[ELEMENT]}/click", {})
            except AssertionError as error:
                if not str(error).startswith(("stale element reference", "element click intercepted")):
                    raise
                return False
            return not self.run("return document.documentElement.hasAttribute('data-awaits-click')")

        e2e.wait_until(clicked, f"a click on {argument!r}")

    def click(self, name):
        """Clicks the last button or link that begins with this text: a dialog's come after the page's."""
        self._click("return [...document.querySelectorAll('button, a')].findLast((e) => e.innerText.startsWith(arguments[0]))", name)

    def click_on(self, selector):
        self._click("return document.querySelector(arguments[0])", selector)

    def type(self, selector, text):
        """Replaces the content of the last field that matches, key by key."""
        script = "return [...document.querySelectorAll(arguments[0])].at(-1)"
        element = e2e.wait_until(lambda: self.run(script, selector), f"a field {selector}")[ELEMENT]
        self._call("POST", f"/element/{element}/clear", {})
        self._call("POST", f"/element/{element}/value", {"text": text})

    def press(self, keys):
        """Types wherever the focus is."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self._call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def clipboard(self):
        """Returns what Ctrl+V pastes."""
        self.run("""
            const field = (document.querySelector("dialog:last-of-type") ?? document.body).appendChild(document.createElement("textarea"));
            window.pasted = new Promise((resolve) => field.addEventListener("paste", (event) => resolve(event.clipboardData.getData("text/plain"))));
            window.pasted.then(() => setTimeout(() => field.remove()));
            field.focus();""")
        actions = [{"type": kind, "value": key} for kind, key in (("keyDown", CONTROL), ("keyDown", "v"), ("keyUp", "v"), ("keyUp", CONTROL))]
        self._call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})
        return self.run("return window.pasted")

    def new_window(self, kind):
        """Opens a "tab" or a "window", and switches to it. Returns a function that closes it, and switches back."""
        before = self._call("GET", "/window")
        self._call("POST", "/window", {"handle": self._call("POST", "/window/new", {"type": kind})["handle"]})

        def close():
            self._call("DELETE", "/window")
            self._call("POST", "/window", {"handle": before})

        return close

    def save_screenshot(self, path):
        with open(path, "wb") as out:
            out.write(base64.b64decode(self._call("GET", "/screenshot")))


class Chromium(WebDriver):
    def _prepare(self, certificate):
        if certificate:
            self._import_certificate(certificate, self.home / ".pki/nssdb")
        arguments = ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--window-size=%d,%d" % self.size]
        arguments.append(f"--host-resolver-rules=MAP {OTHER_HOST} 127.0.0.1")
        # This chooses the certificate, as a person would in the browser's dialog.
        preferences = {"profile.content_settings.exceptions.auto_select_certificate": {"https://localhost:*,*": {"setting": {"filters": [{}]}}}}
        options = {"args": arguments, "binary": "/usr/bin/chromium", "prefs": preferences}
        return ["chromedriver"], {"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL"}}

    def errors(self):
        """Returns what the page has reported as errors since the last call: failed scripts, and what the security policy has blocked."""
        entries = self._call("POST", "/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE" and "Failed to load resource" not in entry["message"]]

    def set_viewport(self, width, height):
        """Gives the page this size in pixels, without scroll bars."""
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        for command, parameters in ("setScrollbarsHidden", {"hidden": True}), ("setDeviceMetricsOverride", size):
            self._call("POST", "/goog/cdp/execute", {"cmd": f"Emulation.{command}", "params": parameters})


class Firefox(WebDriver):
    """WebDriver has no commands for the log or for a narrow page, so these run as scripts in Firefox's own window."""

    def _prepare(self, certificate):
        profile = self.home / "profile"
        profile.mkdir()
        if certificate:
            self._import_certificate(certificate, profile)
        arguments = ["-headless", "-profile", str(profile), "-width", str(self.size[0]), "-height", str(self.size[1])]
        preferences = {"security.default_personal_cert": "Select Automatically", "network.dns.localDomains": OTHER_HOST}
        options = {"binary": shutil.which("firefox-esr") or shutil.which("firefox"), "args": arguments, "prefs": preferences}
        driver = shutil.which("geckodriver") or str(e2e.REPOSITORY / "build/geckodriver/bin/geckodriver")
        return [driver, "--allow-system-access", f"--websocket-port={e2e.free_ports(1)[0]}"], {"moz:firefoxOptions": options}

    def _run_in_window(self, script, *arguments):
        self._call("POST", "/moz/context", {"context": "chrome"})
        try:
            return self.run(script, *arguments)
        finally:
            self._call("POST", "/moz/context", {"context": "content"})

    def errors(self):
        return self._run_in_window("""
            const entries = Services.console.getMessageArray();
            Services.console.reset();
            const isError = (entry) => entry instanceof Ci.nsIScriptError && entry.flags === entry.errorFlag && /^http/.test(entry.sourceName);
            return entries.filter(isError).map((entry) => entry.message);""")

    def set_viewport(self, width, height):
        script = """
            const [width, height] = arguments;
            Object.assign(gBrowser.selectedBrowser.style, {minWidth: width, maxWidth: width, minHeight: height, maxHeight: height});"""
        self._run_in_window(script, f"{width}px", f"{height}px")
        self.wait_until(f"innerWidth === {width}")


Browser = {"chromium": Chromium, "firefox": Firefox}[os.environ.get("CORACLE_TEST_BROWSER", "chromium")]
