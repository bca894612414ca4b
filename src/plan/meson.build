plan_sources = files(
    'key_plan.c',
    'kubernetes_keys.c',
    'kubernetes_object.c',
    'kubernetes_rules.c',
    'kubernetes_undo.c',
    'kubernetes_value.c',
    'object_lifetime.c',
    'object_table.c',
    'result_judge.c',
    'volume_protection.c',
)
plan_dependencies = [zlib]
