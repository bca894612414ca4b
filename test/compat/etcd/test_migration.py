#!/usr/bin/env python3
"""Tests the migration from etcd and back. test/compat/etcd-releases runs the same cases with other releases."""

# suite: ci
# needs: go

from support import cluster as e2e
from support import etcd_migration_cases


class Migration(etcd_migration_cases.Migration):
    """With the etcd of go.mod."""


if __name__ == "__main__":
    e2e.main()
