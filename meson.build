project(
    'coracle',
    'c',
    version: '0.12.0',
    license: 'Apache-2.0',
    meson_version: '>=1.0.0',
    default_options: [
        'c_std=gnu17',
        'warning_level=2',
        'buildtype=debug',
        'libdir=lib', # Meson may choose lib64, where Debian's pkg-config and linker don't look
    ],
)

compiler = meson.get_compiler('c')
filesystem = import('fs')

add_project_arguments(
    '-D_GNU_SOURCE',
    compiler.get_supported_arguments(
        '-Wshadow',
        '-Wstrict-prototypes',
        '-Wmissing-prototypes',
        '-Wno-format-zero-length', # logger_info(logger, "ready", "") is an event without fields
        '-fstack-protector-strong',
        '-fno-omit-frame-pointer', # profiles and sanitizer reports need it; it costs about 1%
    ),
    language: 'c',
)
# The oldest release from which a cluster can be upgraded to this one while it serves. See docs/guides/upgrade.md.
oldest_rolling_release = '0.11'

if get_option('simulation')
    add_project_arguments('-DCORACLE_SIMULATION', language: 'c')
endif

if get_option('b_sanitize').contains('address')
    add_project_arguments('-DCORACLE_ASAN', language: 'c') # see src/base/poison.h
endif

if get_option('b_coverage') # a confined node must be able to write its counters
    add_project_arguments('-DCORACLE_COVERAGE_DIRECTORY="@0@"'.format(meson.project_build_root()), language: 'c')
endif

if get_option('fuzz')
    if compiler.get_id() != 'clang'
        error('the fuzz targets need clang: ./dev fuzz sets that up')
    endif
    # By default, Clang's UBSan continues after an error, and the run would count as clean.
    add_project_arguments('-fsanitize=fuzzer-no-link', '-fno-sanitize-recover=all', language: 'c')
endif

# Hardening for the production binary. Sanitizers detect more than these flags, and are incompatible with some of them.
if get_option('b_sanitize') == 'none' and not get_option('simulation')
    add_project_arguments(
        '-U_FORTIFY_SOURCE',
        get_option('optimization') == '0' ? [] : '-D_FORTIFY_SOURCE=3', # glibc warns that it needs optimization
        compiler.get_supported_arguments(
            '-fstack-clash-protection',
            '-fcf-protection=full', # x86
            '-mbranch-protection=standard', # ARM
        ),
        language: 'c',
    )
    # Don't add -ftrivial-auto-var-init. With it, GCC 12.2 clears the wrong bytes as padding in an array of large structs, and
    # so overwrites fields that were initialized.
    # Debian 12's startup files have no landing pads for indirect branches, so the linker would mark the binary as supporting
    # neither protection, although it supports shadow stacks.
    add_project_link_arguments(
        '-Wl,-z,relro,-z,now',
        compiler.get_supported_link_arguments('-Wl,-z,shstk'),
        language: 'c',
    )
endif

threads = dependency('threads')
# These two are part of the C library, so they may be linked statically only if it is.
math = declare_dependency(link_args: '-lm')
resolv = declare_dependency(link_args: '-lresolv')
libuv = dependency('libuv')
liburing = dependency('liburing')
libseccomp = dependency('libseccomp', version: '>=2.5')
isal = dependency('libisal', version: '>=2.30')
yaml = dependency('yaml-0.1')
openssl = dependency('openssl', version: '>=3.0')
protobuf_c = dependency('libprotobuf-c')
libcrypt = dependency('libcrypt')
nghttp2 = dependency('libnghttp2', version: '>=1.52')
jansson = dependency('jansson', version: '>=2.14')
lz4 = dependency('liblz4', version: '>=1.9.4')
zlib = dependency('zlib')
zstd = dependency('libzstd')
expat = compiler.find_library('expat', has_headers: 'expat.h') # its pkg-config file would make -lm static
libcurl = dependency('libcurl', version: '>=7.87')
is_static = get_option('prefer_static') # tools/static.sh
if is_static
    libcurl = declare_dependency(dependencies: libcurl, compile_args: '-DCORACLE_LINKS_LIBCURL')
else # the library is only loaded if an archive is in S3: src/backup/storage/libcurl.h
    libcurl = libcurl.partial_dependency(compile_args: true, includes: true)
endif
cmocka = dependency('cmocka', required: false)
unit_tests = get_option('unit_tests') and cmocka.found()

# "directory/header.h" from src/; "test/sim/header.h" and the generated "proto/*.pb-c.h" from the root.
include_roots = include_directories('.', 'src')

# With sanitizers, optimizing doubles the time to compile. That pays off only for the code in which tests spend their time.
unoptimized = get_option('b_sanitize') == 'none' or get_option('fuzz') ? [] : ['optimization=0']

subdir('proto')
subdir('test/sim')
subdir('src')
# Here and not in src/cli, so that the binary is BUILD/coracle.
if filesystem.exists('src/cli/main.c')
    coracle = executable(
        'coracle',
        ['src/cli/main.c', is_static ? 'deploy/static_program.c' : []],
        dependencies: get_option('simulation') ? [cli_dep, sim_dep] : cli_dep, # planted bugs belong to the simulator
        link_args: [
            '-Wl,-Map=coracle.map', # for test/unit/layers/test_link_maps.py and tools/sbom.py
            is_static ? ['-static-pie', '-Wl,--wrap=dlopen,--wrap=X509_get_default_cert_file'] : [],
        ],
        install: true,
    )
    coracle_next = []
    if not get_option('simulation') # never installed
        subdir('deploy')
        # For the upgrade tests. Its own version object takes precedence over the one in the base library.
        coracle_next = executable('coracle-next', 'src/cli/main.c', next_version_source, dependencies: cli_dep, build_by_default: false)
    endif
endif
subdir('bench')
if get_option('chaos')
    subdir('test/chaos')
endif

# Only tests, `./dev sim` and `./dev sweeps` run these programs.
coracle_sim = executable('coracle-sim', 'test/sim/program/main.c', dependencies: simulator_dep)
foreach name : sim_programs
    set_variable(
        'sim_' + name + '_program',
        executable(
            'sim_' + name,
            'test/sim/program' / name + '.c',
            dependencies: sim_dep,
            link_args: '-Wl,-Map=sim_@0@.map'.format(name),
            build_by_default: unit_tests,
        ),
    )
endforeach

subdir('test')
if get_option('fuzz') or unit_tests
    subdir('test/fuzz')
endif
