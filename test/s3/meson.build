target_tool = executable('target_tool', 'tool/target_tool.c', dependencies: cli_dep)
