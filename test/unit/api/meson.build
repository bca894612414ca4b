api_tests = ['backup_status', 'cluster', 'coordination', 'credentials', 'etcd', 'etcd_hash', 'etcd_health', 'etcd_watch', 'diagnostics', 'health', 'keep_alive', 'load', 'members', 'metrics', 'range_stream', 'rejections', 'rest', 'rest_data', 'rest_watch', 'routes', 'snapshot', 'text_stream']
test_support += files('fake_transport.c', 'fixture.c')
