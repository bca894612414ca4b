backup_tests = [
    'aws',
    'drill_budget',
    'etcd_data',
    'retention',
    'mirror_position',
    'timestamp',
    'target',
]
