# libreplog: the log with the real ports, behind include/replog.h. The library contains the objects of the directories that it uses. All symbols of these objects are hidden.
replog_objects = [
    base_library.extract_all_objects(recursive: false),
    replog_library.extract_all_objects(recursive: false),
    peer_proto_library.extract_all_objects(recursive: false),
    os_library.extract_objects(os_replog_sources),
]
replog_libraries = [isal, libuv, liburing, lz4, openssl, protobuf_c, threads]
replog_arguments = ['-DREPLOG_VERSION="@0@"'.format(meson.project_version())]

replog_shared = shared_library(
    'replog',
    'replog_node.c',
    c_args: replog_arguments,
    objects: replog_objects,
    include_directories: include_roots,
    dependencies: replog_libraries,
    gnu_symbol_visibility: 'hidden',
    version: meson.project_version(),
    install: true,
)

# Links one object in which the hidden symbols are local, so that they can't clash with the application's functions.
replog_parts = static_library(
    'replog_parts',
    'replog_node.c',
    c_args: replog_arguments,
    objects: replog_objects,
    include_directories: include_roots,
    dependencies: replog_libraries,
    gnu_symbol_visibility: 'hidden',
)
custom_target(
    'libreplog.a',
    input: replog_parts,
    output: 'libreplog.a',
    command: [files('../../tools/link_static.sh'), '@INPUT@', '@OUTPUT@', compiler.cmd_array()],
    build_by_default: true,
    install: true,
    install_dir: get_option('libdir'),
)

install_headers('../../include/replog.h')
import('pkgconfig').generate(
    replog_shared,
    name: 'replog',
    description: 'A replicated log: several processes apply the same commands in the same order',
    libraries_private: replog_libraries,
)
install_man('../../docs/replog.3')
