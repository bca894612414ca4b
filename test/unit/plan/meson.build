plan_tests = ['combinations', 'judge', 'keys', 'object', 'rules']
test_support += files('fake_cluster.c', 'fake_object.c')
