http_sources = files(
    'accept_encoding.c',
    'grpc.c',
    'gzip.c',
    'http1.c',
    'http1_parser.c',
    'http2.c',
    'http2_client.c',
    'http2_server.c',
)
http_dependencies = [nghttp2, zlib]
if not compiler.has_function('nghttp2_option_set_max_continuations', dependencies: nghttp2)
    error('nghttp2 lacks the fix for CVE-2024-28182: install 1.61 or later, or the security updates of your system')
endif
if compiler.has_function('nghttp2_option_set_glitch_rate_limit', dependencies: nghttp2)
    http_dependencies += declare_dependency(compile_args: '-DHAVE_NGHTTP2_GLITCH_RATE_LIMIT')
endif
