# `./dev sim --archive`: the archiver on simulated targets, clusters and clocks.
archive_sim_library = static_library(
    'archive_sim',
    'cluster.c',
    'main.c',
    'oracle.c',
    'process.c',
    'scenario.c',
    'volume.c',
    'world.c',
    dependencies: backup_dep,
    build_by_default: false,
)
archive_sim = executable(
    'coracle-archive-sim',
    link_whole: archive_sim_library,
    dependencies: backup_dep,
    build_by_default: unit_tests,
)

# Its own objects take precedence over those of the library. The copy of the sources in build/mutants has no scripts.
if not get_option('simulation')
    planted_inputs = []
    planted_outputs = []
    foreach name : [
        'archived_users.c',
        'archiver.c',
        'archiver_monitor.c',
        'base_backup.c',
        'change_feed.c',
        'jobs.c',
        'retention.c',
    ]
        planted_inputs += files('../../../src/backup/archive' / name)
        planted_outputs += 'planted_' + name
    endforeach
    executable(
        'coracle-archive-sim-planted',
        custom_target(
            'planted_archiver',
            input: planted_inputs,
            output: planted_outputs,
            command: [find_program('python3'), '-B', files('plant_bugs.py'), '@OUTDIR@', '@INPUT@'],
        ),
        link_whole: archive_sim_library,
        dependencies: backup_dep,
        build_by_default: false,
    )
endif
