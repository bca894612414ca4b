etcd_files_tests = ['bolt', 'etcd_db', 'etcd_wal', 'key_sort']
