client_sources = files(
    'client.c',
    'endpoints.c',
    'load_calls.c',
    'methods.c',
    'response_error.c',
    'response_text.c',
)
