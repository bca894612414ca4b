"""Retakes the console's screenshots in docs/images, from a local cluster under a light load. Look at them before you commit them.

Run it with ./dev python after ./dev build, as root, so that it gets a network namespace with the default ports.
It needs chromium, chromium-driver and pngquant.
"""

import json
import tempfile
import time

from support import cluster as e2e
from support.browser import Browser, isolate_network

CONSOLE = "http://localhost:7777/console/#/"
WIDTH = 1160


def save(browser, name, height):
    path = e2e.REPOSITORY / f"docs/images/{name}.png"
    browser.set_viewport(WIDTH, height)
    browser.save_screenshot(path)
    e2e.run("pngquant", "--force", "--strip", "--nofs", f"--output={path}", "128", path)


def take_all(browser, coracle):
    for key, value in {"color": "blue", "features/search": "on", "features/uploads": "off", "motto": "dulce et decorum", "tmp/a": "1"}.items():
        coracle("put", f"app/config/{key}", value)
    for host, size in ("db-1", 16), ("db-2", 16), ("db-2", 32):
        time.sleep(1)
        coracle("put", "app/config/database", json.dumps({"host": f"{host}.internal", "port": 5432, "pool": {"min": 4, "max": size}}))
    coracle("del", "app/config/tmp/", "--prefix")
    browser.open(CONSOLE + "keys/app/config/?key=app/config/database")
    browser.wait_for("First written")
    save(browser, "console-keys", 540)

    browser.open(CONSOLE + "live")
    browser.wait_for("0 so far")
    for i in range(16):
        coracle("put", f"app/sessions/{4711 + i}", json.dumps({"user": ("alice", "bob", "carol")[i % 3]}))
        if i % 4 == 3:
            coracle("del", f"app/sessions/{4708 + i}")
        time.sleep(0.15)
    save(browser, "console-live", 497)

    load = "bench", "--grpc", "--quiet", "--op=put", "--keys=1000", "--rate=300"
    browser.open(CONSOLE + "cluster")
    coracle(*load, "--duration=20")
    coracle("cluster", "kill", "node-3")
    coracle(*load, "--duration=20")
    browser.wait_for("node-3 is unreachable")
    save(browser, "console", browser.run("return Math.ceil(document.querySelector('main').getBoundingClientRect().bottom)"))


def main():
    isolate_network()
    with tempfile.TemporaryDirectory() as directory, Browser(WIDTH) as browser:

        def coracle(*arguments):
            done = e2e.coracle(*arguments, cwd=directory)
            assert done.returncode == 0, done

        coracle("cluster", "init")
        try:
            coracle("cluster", "up", "--detach")
            take_all(browser, coracle)
        finally:
            coracle("cluster", "down")


if __name__ == "__main__":
    main()
