#!/usr/bin/env python3
"""Rust's client for etcd, etcd-client."""

# suite: named
# needs: cargo:cargo-web protobuf-compiler libprotobuf-dev

import pathlib
import unittest

from support import tour

HERE = pathlib.Path(__file__).resolve().parent


class Rust(tour.TestCase):
    def test_tour(self):
        self.rust()

    def test_tour_with_users(self):
        self.rust(users=True)

    def rust(self, **options):
        # The lock file contains the registry's name, so it stays in the build directory.
        sources = [HERE / "rust" / name for name in ("Cargo.toml", "main.rs")]
        directory = self.prepared("rust", sources, ["cargo", "build", "--quiet"])
        self.tour(directory / "target/debug/tour", **options)


if __name__ == "__main__":
    unittest.main(verbosity=2)
