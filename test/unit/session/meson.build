session_tests = [
    'rejection',
]
