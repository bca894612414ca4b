"""What each row of the survey should reach. docs/design/performance.md explains these rules."""

import re
from collections.abc import Sequence

from bench.survey.rows import ETCD, REST, Row

TIMES_AS_FAST_AS_ETCD = 2
TIMES_THE_FLOOR = 3  # also for a command beside our own REST
GROWTH_TOLERANCE = 1.5

# Rows beside etcd that needn't be twice as fast, by the reason.
EXEMPT = {
    "it hashes a password": r"auth\.\w+\.first-login",
    "it is a TLS handshake": r"tls\.\w+\.handshake\..*",
    "it waits for a timer": r"lease\.expiry-of-3s-done",
    "it confirms a lease with a quorum": r"lease\.(keepalive.*|ttl|ttl\.rest|ttl-with-keys)",
    "it counts the clients that give up": r"txn\.crowd\.\w+-lost",
    "etcd does another job": r"data\.(separator|usage|history)\.\w+|history\.versions\.cli",
}

# The geometric mean is that of a fixed set of rows, so that it can be compared between releases. These rows came later.
ADDED = (
    r"(config|users)\..*|lease\.(grant|keepalive|ttl|revoke)\.rest|lease\.renewals-at-once|lock\.(rest.*|register|\w+\.enter)"
    r"|txn\.(read-only|crowd)\..*|auth\.busy\..*|.*\.cli-to-rest"
)

# In these rows, the work for one unit doesn't depend on the size, so its cost shouldn't either.
CONSTANT_WORK = (
    r"(lock|watch)\..*|auth\.(?!role-get).*|lease\.(?!list|.*-with-keys).*|history\.get-first-version"
    r"|data\.(limit10\..*|old-limit10\..*|desc-limit1\..*|first-after-delete|metrics)"
)


def exemption(row: Row) -> str | None:
    return next((reason for reason, names in EXEMPT.items() if re.fullmatch(names, row.name)), None)


def is_added(row: Row) -> bool:
    return re.fullmatch(ADDED, row.name) is not None


def sizes_of(row: Row, rows: Sequence[Row]) -> list[Row]:
    """Returns the rows of this name, from the smallest size to the largest."""
    return sorted((other for other in rows if other.name == row.name), key=lambda other: other.size)


def is_too_slow(row: Row, rows: Sequence[Row]) -> bool:
    """Ignores exemptions. A floor has no cost for a command's start, so it counts only at the largest size."""
    if row.reference == ETCD:
        return row.ratio < TIMES_AS_FAST_AS_ETCD
    return row.ratio < 1 / TIMES_THE_FLOOR and (row.reference == REST or row is sizes_of(row, rows)[-1])


def too_fast_growth(rows: Sequence[Row]) -> list[tuple[Row, Row]]:
    """Returns the last two sizes of each row whose CPU time grows faster than its work."""
    found = []
    for row in rows:
        *smaller, largest = sizes_of(row, rows)
        # A row beside our own REST repeats another row, less the command's start, which leaves mostly noise at small sizes.
        if row is largest and smaller and row.by == "cpu" and row.reference != REST:
            work = 1 if re.fullmatch(CONSTANT_WORK, row.name) else row.size / smaller[-1].size
            if row.coracle["cpu"] >= GROWTH_TOLERANCE * work * smaller[-1].coracle["cpu"]:
                found.append((smaller[-1], row))
    return found
