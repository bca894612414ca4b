backup_tests = [
    'aws',
    'change_feed',
    'drill_budget',
    'etcd_data',
    'retention',
    'mirror_position',
    'timestamp',
    'target',
    'users_restrict',
]
