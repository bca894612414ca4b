#!/usr/bin/env python3
"""Tests the headers that RFC 9110 and reverse proxies give a meaning: Date, Content-Range, Content-Encoding and X-Forwarded-Prefix."""

# suite: quick
# needs: curl python3-jsonschema python3-yaml

import email.utils
import gzip
import re
import subprocess
import time

from support import cluster as e2e
from support import openapi


def setUpModule():
    openapi.check_responses()


class HeadersTest(e2e.TestCase):
    def setUp(self):
        cluster = self.cluster(1, {}).start()
        cluster.wait_until_writable()
        (self.node,) = cluster.nodes
        self.lease = self.node.request("POST", "/v1/leases?ttl=600").json()["lease"]

    def head(self, path, *flags):
        """Returns the status and the headers of a response, without waiting for the end of a stream."""
        command = ["curl", "--silent", "--noproxy", "*", "--path-as-is", "--no-buffer", "--dump-header", "-", *flags, f"http://{self.node.endpoint()}{path}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as curl:
            status, *lines = iter(lambda: curl.stdout.readline().decode().strip(), "")
            curl.kill()
        return int(status.split()[1]), {name.lower(): value for name, value in (line.split(": ", 1) for line in lines)}

    def date(self, *arguments):
        before = int(time.time())
        text = self.head(*arguments)[1]["date"]
        seconds = email.utils.parsedate_to_datetime(text).timestamp()
        self.assertEqual(text, email.utils.formatdate(seconds, usegmt=True))
        self.assertTrue(before - 1 <= seconds <= time.time(), text)
        return seconds

    def test_each_kind_of_response_has_the_date(self):
        for version in ("--http1.1", "--http2-prior-knowledge"):
            for request in (
                ("/v1/data/a", "-X", "PUT", "-d", "1"),
                ("/v1/data/missing",),
                ("/v1/watch?key=a",),
                (f"/v1/locks/a?lease={self.lease}", "-X", "POST"),
                ("/v3/kv/range", "-d", '{"key":"YQ=="}'),
                ("/console/",),
                ("/health", *(f"-Hx-{number}:1" for number in range(101))),
            ):
                with self.subTest(version, path=request[0]):
                    self.date(*request, version)
            first = self.date("/health", version)
            e2e.wait_until(lambda version=version, first=first: self.date("/health", version) > first, "the date advances")

    def test_a_part_or_an_encoded_form_of_a_value_is_rejected(self):
        self.node.request("PUT", "/v1/data/a", b"whole")
        for method, path in (("PUT", "/v1/data/a"), ("POST", f"/v1/locks/a?lease={self.lease}")):
            for body in (gzip.compress(b"new"), b"x" * 1_000_000):
                self.assert_json_error(self.node.request(method, path, body, {"Content-Range": "bytes 0-1/5"}), 400, "bad_request")
                for coding in ("gzip", "identity, br", "identity\r\nContent-Encoding: gzip"):
                    rejected = self.node.request(method, path, body, {"Content-Encoding": coding})
                    self.assertIn("send it uncompressed", self.assert_json_error(rejected, 415, "unsupported_encoding"))
        for version in ("--http1.1", "--http2-prior-knowledge"):
            status, headers = self.head("/v1/data/a", version, "-X", "PUT", "-d", "1", "-H", "Content-Encoding: gzip")
            self.assertEqual((status, headers["accept-encoding"]), (415, "identity"))
        self.assertEqual(self.node.request("GET", "/v1/data/a").json()["v"], "whole")
        self.assertEqual(self.node.request("GET", "/v1/locks/a").status, 404)
        self.assertEqual(self.node.request("PUT", "/v1/data/a", b"new", {"Content-Encoding": "Identity"}).status, 200)

    def test_links_begin_with_the_forwarded_prefix_if_that_is_a_path(self):
        for key in "ab":
            self.node.request("PUT", f"/v1/data/{key}", b"1")
        valid = {"/coracle": "/coracle", "/a/b%20c/": "/a/b%20c", "/": ""}
        ignored = ("//example.org", "/\\example.org", "http://example.org", "coracle", "/a?b", "/a, /b", '/"', "/" + "a" * 256)
        with self.node.client() as client:  # one connection, whose requests must not inherit a prefix
            for given, expected in (*valid.items(), *((prefix, "") for prefix in ignored), ("/last", "/last"), (None, "")):
                headers = {"X-Forwarded-Prefix": given} if given else {}
                for route in ("/v1/data", "/v1/history"):
                    self.assertRegex(client.request("GET", f"{route}?limit=1", headers=headers).json()["next"], f"^{re.escape(expected + route)}\\?")
                self.assertEqual(self.head("//version", f"-HX-Forwarded-Prefix:{given or ''}")[1]["location"], f"{expected}/version")


if __name__ == "__main__":
    e2e.main()
