backup_tests = [
    'drill_budget',
    'etcd_data',
    'keep',
    'moment',
    'target',
]
