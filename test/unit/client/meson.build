client_tests = [
    'client',
    'endpoints',
    'methods',
    'rejection',
    'response_error',
    'response_text',
]
test_support += files('client_fixture.c', 'script_net.c')
