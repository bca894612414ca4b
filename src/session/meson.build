session_sources = files(
    'refusal.c',
    'response_check.c',
    'session.c',
)
