store_tests = [
    'key_index',
    'prefix_usage',
    'range_evaluation',
    'store',
    'store_digest',
    'store_leases',
    'store_random',
    'store_record',
    'store_snapshot',
    'txn_cost',
    'txn_evaluation',
    'value_compression',
    'watch_random',
    'watch_registry',
    'watched_ranges',
]
test_support += files('store_model.c', '../txn_maker.c')
