"""The groups for single keys, transactions and watches."""

from bench.survey.session import Survey

VALUE_BYTES_MAX = 10**6


def kv(survey: Survey) -> None:
    """Three members. The size is that of a value, and the unit is one request."""
    vias = "grpc gateway rest restjson"
    with survey.pair(3) as both:
        survey.interfaces(both, "kv.small.{}", 100, "values", vias, n=2000, delete=1, workers=16, prefix=survey.prefix)
        sizes = survey.sizes(5000, VALUE_BYTES_MAX)
        for kind in "json", "utf8", "binary":
            for size in sizes if kind == "json" else sizes[-2:]:
                values = {"n": min(600, 24_000_000 // size), "bytes": size, "kind": kind}
                survey.interfaces(both, f"kv.{kind}.{{}}", size, "values", vias, prefix=f"{survey.prefix}{kind}{size}/", **values)


def txn(survey: Survey) -> None:
    """Three members. The size is the number of compares, operations, levels or compared keys. The unit is one transaction."""
    def shape_rows(shape: str, n: int, vias: str) -> None:
        survey.interfaces(both, f"txn.{shape}", n, "txn", vias, n=n, shape=shape, prefix=f"{survey.prefix}{shape}{n}/")

    operations = survey.sizes(1.2, 120)  # both stores allow 128
    with survey.pair(3) as both:
        for shape in "compares", "puts", "gets":
            for n in operations:
                shape_rows(shape, n, "grpc" if n == 1 else "grpc gateway rest")
        for n in operations:
            shape_rows("nested", n, "grpc")
        for n in survey.sizes(30):
            shape_rows("range", n, "grpc")

        script = survey.directory / "txn"
        for size in survey.sizes(100, 10_000):
            script.write_text("\n" + "".join(f"put {survey.prefix}{i} {'v' * size}\n" for i in range(100)) + "\n\n")
            survey.beside_etcdctl(both, "txn.script", size, ["txn"], ["txn"], stdin=script, times=3, writes=True)

        for n in operations:
            shape_rows("read-only", n, "rest")

        for kind, pause_ms in ("lockstep", 0), ("paused", 100):
            name = f"txn.crowd.{kind}"
            if survey.wants(name):
                ours, theirs = (survey.load(store, "swaps", n=20, bytes=52_000, pause_ms=pause_ms, prefix=f"/{kind}") for store in both)
                survey.record(name, 20, ours, theirs)
                survey.record(f"{name}-lost", 20, ours, theirs, by="lost")


def watch(survey: Survey) -> None:
    """One member. The size is the number of watches. The unit is a watch, a put or a delivered event."""
    vias = "grpc gateway sse"
    with survey.pair(1) as both:
        for n in survey.sizes(200):
            survey.beside(both, "watch.{}", n, "watches", n=n, prefix=f"{survey.prefix}{n}/")
        for n in survey.sizes(10):
            survey.interfaces(both, "watch.fanout-{}", n, "fanout", vias, n=n, prefix=f"{survey.prefix}fan{n}/")
        for kind in "json", "utf8":
            large = {"puts": 60, "bytes": 50_000, "kind": kind}
            survey.interfaces(both, f"watch.fanout-50kB-{kind}-{{}}", 10, "fanout", vias, n=10, prefix=f"{survey.prefix}fan{kind}/", **large)
