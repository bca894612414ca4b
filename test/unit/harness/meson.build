# Replicas whose network and disks a test controls event by event. The simulator (sim) runs whole nodes instead.
harness_library = static_library(
    'harness',
    'harness.c',
    'harness_disk.c',
    'harness_checks.c',
    'harness_network.c',
    'harness_requests.c',
    'harness_snapshot.c',
    'harness_trace.c',
    'log_disk.c',
    'node_script.c',
    'node_trace.c',
    'script.c',
    dependencies: sim_dep,
)
