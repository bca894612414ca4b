# `coracle-sim`, which runs seeds and reports what failed. Its main function is in main.c.
simulator_sources = files(
    'sim_jobs.c',
    'sim_options.c',
    'sim_report.c',
    'sim_seeds.c',
    'sim_state.c',
)
simulator_sources += vcs_tag(
    command: ['git', 'describe', '--always', '--dirty', '--abbrev=12', '--exclude=*'],
    input: 'commit.h.in',
    output: 'commit.h',
    fallback: 'unknown',
)
