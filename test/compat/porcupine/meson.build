porcupine_histories = executable(
    'porcupine_histories',
    ['maker/histories.c', '../../unit/sim/history_maker.c'],
    dependencies: sim_dep,
)
