#!/usr/bin/env python3
"""Tests docs/guides/beside-etcd.md. test/compat/etcd-releases runs the same cases with other releases."""

# suite: nightly
# needs: go openssl

from support import cluster as e2e
from support import etcd_beside_cases


class Beside(etcd_beside_cases.Beside):
    """With the etcd of go.mod."""


if __name__ == "__main__":
    e2e.main()
