# One name per line, so that two people can add tests without a merge conflict.
sim_tests = [
    'changes',
    'checker',
    'contents',
    'disk',
    'faults',
    'history',
    'history_random',
    'keeper',
    'middle_box',
    'net',
    'pinning',
    'sim_options',
    'trace',
    'world',
]
test_support += files('history_maker.c')
