blocking_sources = files(
    'key_pages.c',
    'rejection.c',
    'response_check.c',
    'session.c',
)
