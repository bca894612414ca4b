#!/usr/bin/env python3
"""Lets releases of etcd from 3.4 to 3.7 judge the conversion of their files. 3.4.16 and 3.5.21 lack checks that the others have."""

# suite: named
# needs: go

from support import cluster as e2e
from support.etcd_replay_cases import MovedBefore, Replay, WithV2

CASES = {
    "3.4.16": (Replay, WithV2),  # it can't read what Coracle exports
    "3.5.21": (Replay, MovedBefore),
    "3.5.37": (Replay, MovedBefore),
    "3.6.18": (Replay, MovedBefore),
    "3.7.5": (Replay, MovedBefore),
}


def load_tests(loader, *_):
    classes = (type(f"Replay_{release.replace('.', '_')}", cases, {"release": release}) for release, cases in CASES.items())
    return loader.suiteClass(map(loader.loadTestsFromTestCase, classes))


if __name__ == "__main__":
    e2e.main()
