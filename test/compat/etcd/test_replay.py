#!/usr/bin/env python3
"""Lets etcd judge the conversion of its files. test/compat/etcd-releases runs the same cases with other releases."""

# suite: nightly
# needs: go

from support import cluster as e2e
from support import etcd_replay_cases


class Replay(etcd_replay_cases.Replay, etcd_replay_cases.MovedBefore):
    """With the etcd of go.mod."""


if __name__ == "__main__":
    e2e.main()
