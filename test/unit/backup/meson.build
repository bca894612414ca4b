backup_tests = [
    'etcd_data',
    'keep',
    'moment',
    'target',
]
