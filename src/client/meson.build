client_sources = files(
    'client.c',
    'endpoints.c',
    'load_calls.c',
    'load_http1.c',
    'methods.c',
    'response_error.c',
    'response_text.c',
)
