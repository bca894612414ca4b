#!/usr/bin/env python3
"""Java's client for etcd, jetcd."""

# suite: named
# needs: javac:default-jdk-headless mvn:maven

import pathlib
import unittest

from support import client_pages as manual
from support import tour
from support.client_pages import Page

HERE = pathlib.Path(__file__).resolve().parent


class Java(tour.TestCase):
    def test_tour(self):
        self.java()

    def test_tour_with_users(self):
        self.java(users=True)

    def java(self, **options):
        directory = self.java_client()
        self.tour("java", "-classpath", directory / "jars/*", HERE / "java/Tour.java", **options)


class Manual(manual.TestCase):
    def test_the_program(self):
        self.follow(Page(self, "clients/index", "Java"), f"ln -s {self.java_client()}/jars .")


if __name__ == "__main__":
    unittest.main(verbosity=2)
