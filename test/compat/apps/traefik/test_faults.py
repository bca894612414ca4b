"""Traefik watches its routes in Coracle, and proxies requests by them."""

# suite: named

import sys

from support import application
from support import cluster as e2e
from support.application import http, retry

VERSION = "3.7.1"
PROXY_PORT, BACKEND_PORT = 8000, 8001
PAGE = b"from the backend"


def visit(number):
    return http("GET", f"http://127.0.0.1:{PROXY_PORT}/", headers={"Host": f"site-{number}.test"})


class Traefik(application.TestCase):
    def put(self, key, value):
        command = ["put", f"traefik/http/{key}", value, f"--endpoints={self.members.endpoints()}"]
        e2e.wait_until(lambda: e2e.coracle(*command).returncode == 0, f"a write of {key}")

    def move_route(self, number):
        """No later change follows until Traefik has seen this one, so a lost event fails the test."""
        self.put("routers/site/rule", f"Host(`site-{number}.test`)")
        self.assertEqual(retry(lambda: visit(number), f"the route to site {number}"), PAGE)
        with self.assertRaisesRegex(OSError, "404"):
            visit(number - 1)

    def test_each_change_of_a_route_takes_effect(self):
        traefik = self.from_conda("traefik", VERSION) / "traefik"
        self.enter_private_network()
        self.members = self.start_members()

        site = self.directory()
        (site / "index.html").write_bytes(PAGE)
        self.start_process(sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={site}", str(BACKEND_PORT))
        self.put("services/site/loadBalancer/servers/0/url", f"http://127.0.0.1:{BACKEND_PORT}")
        self.put("routers/site/service", "site")
        self.start_process(
            traefik,
            f"--entryPoints.web.address=127.0.0.1:{PROXY_PORT}",
            f"--providers.etcd.endpoints={self.members.endpoints()}",
            "--providers.providersThrottleDuration=10ms",
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
        )

        self.work_through_faults(self.members, self.move_route, errors=())


if __name__ == "__main__":
    e2e.main()
