# `./dev explore`: all orders of events in small clusters.
explore_library = static_library(
    'explore',
    'catalog.c',
    'member.c',
    'raft_digest.c',
    'search.c',
    'counterexample.c',
    'world.c',
    link_with: harness_library,
    dependencies: [sim_dep, threads],
)
executable(
    'coracle-explore',
    'main.c',
    link_with: explore_library,
    dependencies: [sim_dep, threads],
    build_by_default: unit_tests,
)
if unit_tests
    test(
        'explore/digests',
        executable('test_digests', 'test_digests.c', link_with: explore_library, dependencies: [unit_dep, sim_dep, threads]),
        suite: 'explore',
        env: test_environment,
        timeout: 600,
    )
endif
