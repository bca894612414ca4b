server_sources = files(
    'awaited_requests.c',
    'client_host_check.c',
    'client_http1.c',
    'client_http2.c',
    'client_limits.c',
    'client_listeners.c',
    'clients.c',
    'http_call.c',
    'identities.c',
    'scheduler.c',
    'server.c',
    'server_config.c',
    'snapshot_copies.c',
)
server_dependencies = [nettle]
