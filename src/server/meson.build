server_sources = files(
    'authenticator.c',
    'awaited_requests.c',
    'connection_http1.c',
    'connection_http2.c',
    'connection_limits.c',
    'connections.c',
    'host_header_check.c',
    'http_call.c',
    'jwt.c',
    'scheduler.c',
    'server.c',
    'snapshot_download.c',
)
