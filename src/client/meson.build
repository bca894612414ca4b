client_sources = files(
    'client.c',
    'endpoints.c',
    'generator_calls.c',
    'generator_http1.c',
    'login.c',
    'methods.c',
    'response_error.c',
    'response_text.c',
)
