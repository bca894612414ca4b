# Each folder is one static library. Its meson.build holds the list of its sources, FOLDER_sources, and
# where it uses a library from outside FOLDER_dependencies. What a folder may include is set here, and
# test/unit/layers checks it.

folders = {
    'base': [],
    'store': ['base'],
    'codec': ['base'],
    'http': ['codec', 'base'],
    'replog': ['base'],
    'kv': ['replog', 'store', 'base'],
    'etcd_files': ['kv', 'replog', 'store', 'codec', 'base'],
    'console': [],
    'api': ['kv', 'store', 'replog', 'http', 'codec', 'console', 'base'],
    'server': ['api', 'etcd_files', 'http', 'kv', 'replog', 'base'],
    'os': ['base'],
    'client': ['http', 'codec', 'base'],
    'node': ['server', 'replog', 'os', 'codec', 'base'],
    'sim': ['server', 'client', 'base'],
    'session': ['client', 'os', 'kv', 'base'],
    'backup': ['session', 'node', 'api', 'etcd_files', 'kv', 'replog', 'os', 'base'],
    'cli': ['backup', 'session', 'node', 'client', 'os', 'api', 'etcd_files', 'kv', 'replog', 'base'],
    'simulator': ['cli', 'sim', 'os', 'codec', 'base'],
}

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
subdir('session')
subdir('backup')
subdir('cli')

foreach folder, uses : folders
    folder_deps = get_variable(folder + '_dependencies', [])
    foreach used : uses
        folder_deps += get_variable(used + '_dep')
    endforeach
    folder_libraries = []
    folder_sources = get_variable(folder + '_sources')
    if folder_sources.length() > 0
        set_variable(
            folder + '_library',
            static_library(
                'coracle_' + folder,
                folder_sources,
                include_directories: include_roots,
                dependencies: folder_deps,
                gnu_symbol_visibility: 'hidden',
            ),
        )
        folder_libraries += get_variable(folder + '_library')
    endif
    set_variable(
        folder + '_dep',
        declare_dependency(
            include_directories: include_roots,
            link_with: folder_libraries,
            dependencies: folder_deps,
        ),
    )
endforeach

# With mutants it would need the simulator. A shared library can't be made from static ones.
if not get_option('simulation') and not is_static
    subdir('embed')
endif
