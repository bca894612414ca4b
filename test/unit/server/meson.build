server_tests = [
    'catch_up',
    'connection_limits',
    'connection_memory',
    'connections',
    'copied_files',
    'costs',
    'denied_requests',
    'failover_check',
    'peer_questions',
    'authenticator',
    'repair',
    'permissions',
    'snapshot_download',
    'scheduler',
    'shedding',
    'trusted_proxies',
]
test_support += files('clients_fixture.c')
