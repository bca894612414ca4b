codec_sources = files(
    'base64.c',
    'json.c',
    'kubernetes_object.c',
    'protobuf_message.c',
    'transcode.c',
)
codec_dependencies = [proto_dep, jansson, openssl]
