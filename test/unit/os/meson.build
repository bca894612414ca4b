os_tests = [
    'bcrypt',
    'certificate',
    'crypto',
    'disk',
    'disk_queue',
    'dns_srv',
    'jwt_signature',
    'limits',
    'log_output',
    'loop',
    'net',
    'net_address',
    'net_connect',
    'net_random',
    'process',
    'tls',
]
test_support += files('net_harness.c', 'tls_files.c', 'tls_fixture.c')
