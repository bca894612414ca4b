#!/usr/bin/env python3
"""Tests archives of a real etcd. test/compat/etcd-releases runs the same cases with other releases."""

# suite: nightly
# needs: go

from support import cluster as e2e
from support import etcd_archive_cases


class ArchiveTest(etcd_archive_cases.ArchiveTest):
    """With the etcd of go.mod."""


if __name__ == "__main__":
    e2e.main()
