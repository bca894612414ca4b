dump_tests = ['key_paths', 'settings']
