target_tool = executable('target_tool', 'tool/target_tool.c', dependencies: backup_dep)
