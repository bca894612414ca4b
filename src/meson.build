# Each directory is one static library. Its own meson.build lists its sources and third-party dependencies.

subdir('base')
subdir('store')
subdir('codec')
subdir('http')
subdir('replog')
subdir('kv')
subdir('etcd_files')
subdir('console')
subdir('api')
subdir('server')
subdir('os')
subdir('client')
subdir('node')
subdir('client/blocking')
subdir('backup')
subdir('plan')
subdir('dump')
subdir('cli')

# The sources of each library, its third-party dependencies, and the libraries of ours that it may use. test/unit/layers checks that.
libraries = {
    'base': [base_sources, base_dependencies, []],
    'store': [store_sources, [lz4], ['base']],
    'codec': [codec_sources, codec_dependencies, ['base']],
    'http': [http_sources, http_dependencies, ['codec', 'base']],
    'replog': [replog_sources, replog_dependencies, ['base']],
    'kv': [kv_sources, [], ['replog', 'store', 'base']],
    'etcd_files': [etcd_files_sources, [], ['kv', 'replog', 'store', 'codec', 'base']],
    'console': [console_sources, [zlib], []],
    'api': [api_sources, [], ['kv', 'store', 'replog', 'http', 'codec', 'console', 'base']],
    'server': [server_sources, [], ['api', 'etcd_files', 'http', 'codec', 'kv', 'replog', 'base']],
    'os': [os_sources, os_dependencies, ['base']],
    'client': [client_sources, [], ['http', 'codec', 'base']],
    'node': [node_sources, [], ['server', 'replog', 'os', 'codec', 'base']],
    'blocking': [blocking_sources, [], ['client', 'os', 'kv', 'base']],
    'backup': [backup_sources, backup_dependencies, ['blocking', 'node', 'api', 'etcd_files', 'kv', 'replog', 'os', 'base']],
    'sim': [sim_sources, [], ['backup', 'server', 'client', 'http', 'base']],
    'plan': [plan_sources, plan_dependencies, ['blocking', 'codec', 'store', 'base']],
    'dump': [dump_sources, [], ['plan', 'blocking', 'os', 'codec', 'store', 'base']],
    'cli': [cli_sources, cli_dependencies, ['dump', 'plan', 'backup', 'blocking', 'node', 'client', 'os', 'api', 'etcd_files', 'kv', 'replog', 'base']],
    'simulator': [simulator_sources, [], ['cli', 'sim', 'os', 'codec', 'base']],
}

# Defines NAME_library and NAME_dep for each row, such as kv_library and kv_dep.
foreach name, row : libraries
    dependencies = row[1]
    foreach used : row[2]
        dependencies += get_variable(used + '_dep')
    endforeach
    archive = static_library(
        'coracle_' + name,
        row[0],
        include_directories: include_roots,
        dependencies: dependencies,
        gnu_symbol_visibility: 'hidden',
        override_options: name in ['node', 'blocking', 'backup', 'plan', 'dump', 'cli', 'simulator'] ? unoptimized : [],
    )
    set_variable(name + '_library', archive)
    set_variable(name + '_dep', declare_dependency(include_directories: include_roots, link_with: archive, dependencies: dependencies))
endforeach

# A build with mutants would need the simulator, and a shared library can't be built from static ones.
if not get_option('simulation') and not is_static
    subdir('embed')
endif
