undo_sources = files(
    'import_plan.c',
    'import_since.c',
    'import_txn.c',
    'import_write.c',
    'kubernetes_keys.c',
    'kubernetes_object.c',
    'kubernetes_rules.c',
    'kubernetes_undo.c',
    'kubernetes_value.c',
    'object_lifetime.c',
    'object_table.c',
    'result_judge.c',
    'undo_plan.c',
    'volume_protection.c',
)
undo_dependencies = [zlib]
