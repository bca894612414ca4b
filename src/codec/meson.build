codec_sources = files(
    'base64.c',
    'json.c',
    'json_string.c',
    'protobuf_message.c',
    'transcode.c',
    'yaml_tree.c',
)
codec_dependencies = [proto_dep, jansson, openssl, yaml]
