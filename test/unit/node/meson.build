node_tests = ['config', 'context', 'credentials', 'join', 'lifecycle', 'memory_budget', 'pod']
test_support += files('own_directory.c')
