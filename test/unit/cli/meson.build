cli_tests = [
    'bench_content',
    'call',
    'doctor',
    'credentials',
    'debug',
    'etcd_config_file',
    'histogram',
    'local_cluster',
    'member',
    'progress',
    'restore',
    'txn',
]
