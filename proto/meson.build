# Each proto/NAME.proto becomes "proto/NAME.pb-c.h". peer.proto has the messages between members, and is a library of its own for
# replog. All other files form one library for the layers above it; etcd/ is the client API.

protoc_c = find_program('protoc-c')
proto_command = [
    protoc_c,
    '--proto_path=@SOURCE_ROOT@', # so that imports and includes begin with "proto/"
    '--c_out=@BUILD_ROOT@',
    '@INPUT@',
]
proto_c_args = '-DNDEBUG' # the generated assertions would need stdio; the callers check the data themselves

peer_generated = custom_target(
    'proto-peer',
    input: 'peer.proto',
    output: ['@BASENAME@.pb-c.c', '@BASENAME@.pb-c.h'],
    command: proto_command,
)
peer_proto_library = static_library(
    'coracle_peer_proto',
    peer_generated,
    c_args: proto_c_args,
    include_directories: include_directories('..'),
    dependencies: protobuf_c,
    gnu_symbol_visibility: 'hidden',
)
peer_proto_dep = declare_dependency(sources: peer_generated[1], link_with: peer_proto_library, dependencies: protobuf_c)

proto_generated = []
subdir('etcd')
foreach name : ['coracle', 'etcd_files', 'kubernetes']
    proto_generated += custom_target(
        'proto-' + name,
        input: name + '.proto',
        output: ['@BASENAME@.pb-c.c', '@BASENAME@.pb-c.h'],
        command: proto_command,
        depend_files: files('etcd/auth.proto', 'etcd/kv.proto', 'etcd/rpc.proto'),
    )
endforeach

proto_library = static_library(
    'coracle_proto',
    proto_generated,
    c_args: proto_c_args,
    include_directories: include_directories('..'),
    dependencies: protobuf_c,
)
proto_headers = []
foreach generated : proto_generated
    proto_headers += generated[1]
endforeach
proto_dep = declare_dependency(
    sources: proto_headers,
    link_with: proto_library,
    dependencies: protobuf_c,
)
