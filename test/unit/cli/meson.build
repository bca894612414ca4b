cli_tests = [
    'bench_content',
    'call_arguments',
    'bug_report',
    'credentials',
    'debug_print',
    'etcd_config_file',
    'histogram',
    'local_cluster',
    'member',
    'progress',
    'restore',
    'txn_text',
]
