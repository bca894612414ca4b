codec_tests = [
    'base64',
    'json',
    'json_parse',
    'protobuf',
    'protobuf_message',
    'transcode',
    'utf8',
]
