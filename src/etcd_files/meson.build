etcd_files_sources = files(
    'bolt.c',
    'etcd_db_read.c',
    'etcd_db_write.c',
    'etcd_wal.c',
    'key_sort.c',
    'key_value.c',
)
