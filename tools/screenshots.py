"""Retakes the console's screenshot on the manual's home page, from a local cluster under a light load. Look at it before you commit it.

Run it with ./dev python after ./dev build, as root, so that it gets a network namespace with the default ports.
It needs chromium, chromium-driver and pngquant.
"""

import tempfile

from support import cluster as e2e
from support.browser import Browser, isolate_network

CONSOLE = "http://localhost:7777/console/#/"
IMAGE = e2e.REPOSITORY / "docs/images/console.png"
WIDTH = 1160


def take_screenshot(browser, coracle):
    load = "bench", "--grpc", "--quiet", "--op=put", "--keys=1000", "--rate=300"
    browser.open(CONSOLE + "cluster")
    coracle(*load, "--duration=20")
    coracle("cluster", "kill", "node-3")
    coracle(*load, "--duration=20")
    browser.wait_for("node-3 is unreachable")
    browser.set_viewport(WIDTH, browser.run("return Math.ceil(document.querySelector('main').getBoundingClientRect().bottom)"))
    browser.save_screenshot(IMAGE)
    e2e.run("pngquant", "--force", "--strip", "--nofs", f"--output={IMAGE}", "128", IMAGE)


def main():
    isolate_network()
    with tempfile.TemporaryDirectory() as directory, Browser(WIDTH) as browser:

        def coracle(*arguments):
            done = e2e.coracle(*arguments, cwd=directory)
            assert done.returncode == 0, done

        coracle("cluster", "init")
        try:
            coracle("cluster", "up", "--detach")
            take_screenshot(browser, coracle)
        finally:
            coracle("cluster", "down")


if __name__ == "__main__":
    main()
