#!/usr/bin/env python3
"""./dev run, ./dev test and ./dev fuzz on a bare Debian 13."""

# suite: named
# needs: git mmdebstrap

import unittest

from support import bare


class Debian13Test(bare.Cases, unittest.TestCase):
    SUITE = "trixie"


if __name__ == "__main__":
    unittest.main()
