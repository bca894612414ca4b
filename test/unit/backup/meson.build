backup_tests = [
    'aws',
    'drill_budget',
    'etcd_data',
    'retention',
    'moment',
    'target',
]
