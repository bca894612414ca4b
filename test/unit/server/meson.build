server_tests = [
    'catch_up',
    'connections',
    'costs',
    'authenticator',
    'repair',
    'permissions',
    'snapshot_download',
    'scheduler',
]
test_support += files('clients_fixture.c')
