node_sources = files(
    'audit_writer.c',
    'config.c',
    'config_load.c',
    'context.c',
    'credentials.c',
    'data_dir.c',
    'join.c',
    'join_k8s.c',
    'lifecycle.c',
    'memory_budget.c',
    'pod.c',
    'tls_config.c',
)
