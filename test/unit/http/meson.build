http_tests = [
    'accept_encoding',
    'grpc',
    'grpc_frame',
    'http1_parser',
    'http1_response',
    'http1_uri',
    'http2',
    'http2_attacks',
    'http2_client',
    'http2_oracle',
]
test_support += files('http2_frames.c', 'grpc_fixture.c')
