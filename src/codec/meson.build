codec_sources = files(
    'base64.c',
    'json.c',
    'json_parse.c',
    'protobuf_message.c',
    'transcode_from_json.c',
    'transcode_to_json.c',
    'utf8.c',
)
codec_dependencies = [proto_dep, jansson, openssl]
