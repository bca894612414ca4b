porcupine_histories = executable(
    'porcupine_histories',
    ['maker/histories.c', '../../unit/sim/history_generator.c'],
    dependencies: sim_dep,
)
