# One name per line, so that two people can add tests without a merge conflict.
sim_tests = [
    'changes',
    'checker',
    'contents',
    'disk',
    'fault_budget',
    'faults',
    'history',
    'history_random',
    'middle_box',
    'net',
    'pinning',
    'sim_options',
    'trace',
    'world',
]
test_support += files('history_generator.c')
