"""Checks that the history of client operations is linearizable.

Keys are registers, written with unique values. A write without a response may have taken effect at any time after it began, or not at all. Acknowledged
writes are ordered by their revisions. So the search only has to find linearization points for the other operations, and its result is exact.
"""

import collections
import dataclasses
import math

PUT, DELETE, GET = "put", "delete", "get"
ABSENT = None


@dataclasses.dataclass(slots=True)
class Operation:
    kind: str
    key: str
    value: str | None  # written or read; ABSENT if the key was deleted or didn't exist
    begin: float
    end: float  # math.inf if the outcome is unknown
    revision: int = 0  # for acknowledged writes
    existed: bool | None = None  # for acknowledged deletes
    where: str = ""  # client and node, for messages

    def __str__(self):
        what = {PUT: f"put {self.value}", DELETE: "delete", GET: f"get -> {self.value}"}[self.kind]
        end = "no response" if math.isinf(self.end) else f"{self.end:.6f}"
        extra = f" revision {self.revision}" if self.revision else ""
        extra += "" if self.existed is None else f" existed {self.existed}"
        return f"{self.begin:.6f} … {end} {what}{extra} [{self.where}]"


def _describe(problem, operations):
    lines = sorted(operations, key=lambda operation: operation.begin)
    return "\n".join([problem, *(f"  {line}" for line in lines)])


def _unwritten_reads(key, operations):
    """Yields problems with values that were read, but never written."""
    written = {operation.value for operation in operations if operation.kind == PUT}
    for operation in operations:
        if operation.kind == GET and operation.value is not ABSENT and operation.value not in written:
            yield f"{key}: read {operation.value}, which was never written to it"


def _explains(operations):
    """Returns True if one key's operations have a linearization."""
    writes = sorted(
        (o for o in operations if not math.isinf(o.end) and (o.kind == PUT or (o.kind == DELETE and o.existed))),
        key=lambda o: o.revision,
    )
    # A delete that found nothing counts as a read that found nothing.
    reads = [o for o in operations if o.kind == GET or (o.kind == DELETE and o.existed is False)]
    read_values = {o.value for o in reads}
    unknown = [o for o in operations if math.isinf(o.end)]
    # Writes whose values were read come first. The others are rarely needed to explain anything.
    unknown.sort(key=lambda o: (o.kind == PUT and o.value not in read_values, o.begin))

    known = sorted([(o.end, "w", i) for i, o in enumerate(writes)] + [(o.end, "r", i) for i, o in enumerate(reads)])
    by_value = collections.defaultdict(list)
    for i, read in enumerate(reads):
        by_value[ABSENT if read.kind == DELETE else read.value].append(i)

    def first_end(done, reads_done):
        for end, kind, i in known:
            if i >= done if kind == "w" else not reads_done >> i & 1:
                return end
        return math.inf

    def consume_reads(done, reads_done, value):
        """Linearizes reads of the current value as early as possible, which never rules out a solution."""
        while True:
            limit = first_end(done, reads_done)
            consumed = False
            for i in by_value[value]:
                if not reads_done >> i & 1 and reads[i].begin <= limit:
                    reads_done |= 1 << i
                    consumed = True
            if not consumed:
                return reads_done, limit

    all_reads = (1 << len(reads)) - 1
    seen = set()
    stack = [(0, 0, 0, ABSENT)]  # count of acknowledged writes, bitmasks of unknown writes and of reads linearized so far, current value
    while stack:
        done, used, reads_done, value = stack.pop()
        reads_done, limit = consume_reads(done, reads_done, value)
        if done == len(writes) and reads_done == all_reads:
            return True
        state = (done, used, reads_done, value)
        if state in seen:
            continue
        seen.add(state)
        for i in reversed(range(len(unknown))):
            if not used >> i & 1 and unknown[i].begin <= limit:
                stack.append((done, used | 1 << i, reads_done, unknown[i].value))
        if done < len(writes) and writes[done].begin <= limit:
            write = writes[done]
            if write.kind == PUT or value is not ABSENT:
                stack.append((done + 1, used, reads_done, write.value))
    return False


def _revision_problems(operations):
    """Revisions totally order all acknowledged writes. So they must be unique, and consistent with real-time order."""
    writes = [o for o in operations if not math.isinf(o.end) and (o.kind == PUT or (o.kind == DELETE and o.existed))]
    seen = {}
    for write in writes:
        other = seen.setdefault(write.revision, write)
        if other is not write:
            yield f"two writes have revision {write.revision}:\n  {other.key}: {other}\n  {write.key}: {write}"
    by_end = sorted(writes, key=lambda o: o.end)
    ended, newest = 0, None
    for write in sorted(writes, key=lambda o: o.begin):
        while ended < len(by_end) and by_end[ended].end < write.begin:
            if newest is None or by_end[ended].revision > newest.revision:
                newest = by_end[ended]
            ended += 1
        if newest is not None and newest.revision >= write.revision:
            yield f"a later write has a lower revision:\n  {newest.key}: {newest}\n  {write.key}: {write}"


def problems(operations):
    """Returns a description of each linearizability violation in this history."""
    found = list(_revision_problems(operations))
    by_key = collections.defaultdict(list)
    for operation in operations:
        by_key[operation.key].append(operation)
    for key, mine in by_key.items():
        found += list(_unwritten_reads(key, mine))
        if not _explains(mine):
            found.append(_describe(f"{key}: the history isn't linearizable:", mine))
    return found


def random_history(rng):
    """Returns a history of up to six operations on one key. Puts with a revision are numbered in the order of their revisions."""
    operations, revision = [], 0
    values = [f"v{i}" for i in range(3)]
    for _ in range(rng.randint(2, 6)):
        begin = rng.randrange(12)
        end = begin + rng.randrange(1, 6) + 0.5
        kind = rng.choice((PUT, PUT, GET, GET, DELETE))
        if kind == PUT and not values:
            kind = GET
        if kind == GET:
            operations.append(Operation(GET, "k", rng.choice((ABSENT, "v0", "v1")), begin, end))
            continue
        value = values.pop(0) if kind == PUT else None
        if rng.random() < 0.35:
            operations.append(Operation(kind, "k", value, begin, math.inf))
        elif kind == DELETE and rng.random() < 0.4:
            operations.append(Operation(kind, "k", None, begin, end, 0, False))
        else:
            revision += 1
            operations.append(Operation(kind, "k", value, begin, end, revision, True if kind == DELETE else None))
    return operations
