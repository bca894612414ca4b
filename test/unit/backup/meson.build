backup_tests = [
    'aws',
    'drill_budget',
    'etcd_data',
    'keep',
    'moment',
    'target',
]
