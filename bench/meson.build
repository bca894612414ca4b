# Each bench/bench_NAME.c is a separate program. ./dev bench runs bench/run.py.
# The target `benches` builds them. A build with unit tests always builds them, so that they continue to
# compile.
bench_programs = [
    'floor',
    'http2',
    'protobuf',
    'store',
    'tls',
    'txn',
    'wire',
]

bench_wire_sources = files('../test/unit/api/fixture.c')

benches = []
foreach name : bench_programs
    benches += executable(
        'bench_' + name,
        ['bench_' + name + '.c', get_variable('bench_' + name + '_sources', [])],
        include_directories: '../test/unit/api',
        dependencies: cli_dep,
        override_options: unoptimized,
        build_by_default: unit_tests,
    )
endforeach
alias_target('benches', benches)
