node_tests = ['admission', 'config', 'context', 'join', 'lifecycle', 'memory_share']
test_support += files('own_directory.c')
