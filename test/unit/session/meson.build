session_tests = [
    'refusal',
]
