client_tests = [
    'client',
    'endpoints',
    'methods',
    'response_error',
    'response_text',
]
test_support += files('script_net.c')
