# For ./dev chaos, with -Dchaos=true: a file system that loses unsynced writes, and the simulator's checker of
# histories.
lossyfs = executable(
    'lossyfs',
    'lossy_disk.c',
    'lossy_file.c',
    'lossy_tree.c',
    'lossyfs.c',
    dependencies: [base_dep, threads, dependency('fuse3')],
)
executable('chaos_judge', 'judge.c', '../sim/checks/sim_history.c', dependencies: codec_dep)
