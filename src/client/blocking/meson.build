blocking_sources = files(
    'rejection.c',
    'response_check.c',
    'session.c',
)
