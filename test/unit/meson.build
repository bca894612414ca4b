# test/unit/DIRECTORY/meson.build lists DIRECTORY_tests. Each NAME in the list is a program test_NAME.c, which links its
# directory and the directories that this directory may use. Files that several tests share are in test_support, and compiled once.

test_support = files('harness/requests.c')

unit_folders = [
    'base',
    'store',
    'codec',
    'http',
    'replog',
    'kv',
    'etcd_files',
    'api',
    'server',
    'os',
    'client',
    'node',
    'backup',
    'plan',
    'dump',
    'cli',
    'sim',
]

subdir('base')
subdir('store')
subdir('codec')
subdir('http')
subdir('replog')
subdir('kv')
subdir('etcd_files')
subdir('api')
subdir('server')
subdir('os')
subdir('client')
subdir('node')
subdir('backup')
subdir('plan')
subdir('dump')
subdir('cli')
subdir('sim')

test_support_library = static_library(
    'test_support',
    test_support,
    link_with: harness_library,
    dependencies: [sim_dep, os_dep, proto_dep, cmocka, jansson, nghttp2],
)

unit_programs = {}
foreach directory : unit_folders
    unit_deps = [unit_dep, get_variable(directory + '_dep'), jansson, nghttp2]
    if directory in ['replog', 'server', 'client']
        unit_deps += [sim_dep, proto_dep]
    endif
    if directory == 'client'
        unit_deps += blocking_dep
    endif
    if directory == 'etcd_files'
        unit_deps += os_dep
    endif
    if directory == 'os'
        unit_deps += codec_dep
    endif
    if directory == 'replog'
        unit_deps += kv_dep
    endif
    if directory == 'sim'
        unit_deps += simulator_dep
    endif
    foreach name : get_variable(directory + '_tests')
        unit_program = executable(
            'test_@0@_@1@'.format(directory, name),
            directory / 'test_@0@.c'.format(name),
            link_with: test_support_library,
            dependencies: unit_deps,
            override_options: unoptimized,
            link_args: fast_link_args,
        )
        unit_programs += {directory / name: unit_program}
        test(
            'unit' / directory / name,
            unit_program,
            suite: 'unit',
            env: test_environment,
            workdir: meson.project_source_root(),
            timeout: 600,
        )
    endforeach
endforeach
