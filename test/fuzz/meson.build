# Each test/fuzz/fuzz_NAME.c has one LLVMFuzzerTestOneInput. test/fuzz/corpus/NAME holds its seed inputs, if there are any, and
# NAME.tar.xz those that `./dev fuzz --keep` has found.
#
# Each target is a test. In the suite `fuzz`, replay.c runs the saved inputs, and mutates them for CI. In a build with -Dfuzz=true,
# the suite `libfuzzer` uses libFuzzer, which looks for inputs that reach new code.
fuzz_targets = {
    'api': [sim_dep, nghttp2],
    'archive': [backup_dep],
    'aws_config': [backup_dep],
    'backup_report': [api_dep],
    'certificate': [os_dep, codec_dep],
    'client': [sim_dep, cli_dep, nghttp2],
    'credentials': [server_dep],
    'dump': [dump_dep],
    'etcd_db': [etcd_files_dep],
    'etcd_replay': [backup_dep],
    'etcd_wal': [etcd_files_dep],
    'generator_http1': [client_dep],
    'gzip': [http_dep],
    'history_page': [api_dep],
    'http1': [http_dep],
    'http2': [http_dep],
    'json_body': [api_dep, jansson],
    'key_paths': [dump_dep],
    'kubernetes_object': [plan_dep],
    'kv_requests': [api_dep],
    'kv_responses': [backup_dep],
    'log': [cli_dep],
    'member_health': [kv_dep],
    'load_report': [api_dep],
    'member_report': [api_dep],
    'members': [kv_dep],
    'mirror_position': [backup_dep],
    'peer_frame': [kv_dep],
    'peers': [sim_dep],
    'protobuf': [codec_dep],
    'recover_files': [kv_dep],
    's3_xml': [backup_dep],
    'settings': [dump_dep],
    'slots': [cli_dep],
    'snapshot': [cli_dep],
    'snapshot_parts': [kv_dep],
    'srv': [os_dep],
    'store_snapshot': [store_dep],
    'texts': [simulator_dep],
    'txn_format': [kv_dep],
    'transcode': [codec_dep],
    'trusted_proxies': [server_dep],
}

# Debian 12 has no llhttp library, only a package with its sources, which ./dev unpacks (tools/setup.sh).
llhttp = dependency('libllhttp', method: 'pkg-config', required: false)
llhttp_share = '../../build/llhttp/usr/share'
if not llhttp.found() and filesystem.is_dir(llhttp_share / 'llhttp')
    llhttp = declare_dependency(
        include_directories: include_directories(llhttp_share / 'include/llhttp', is_system: true),
        link_with: static_library(
            'llhttp',
            [llhttp_share / 'llhttp/api.c', llhttp_share / 'llhttp/http.c', llhttp_share / 'llhttp/llhttp.c'],
            include_directories: llhttp_share / 'include/llhttp',
            c_args: ['-w', '-DLLHTTP_STRICT_MODE=1'], # the only mode since version 9
        ),
    )
endif
if llhttp.found()
    fuzz_targets += {'http1_llhttp': [http_dep, llhttp]}
else
    warning('fuzz_http1_llhttp is left out: it needs llhttp (Debian: ./dev test; Fedora: llhttp-devel)')
endif

fuzz_sources = {
    'api': files('../unit/http/http2_frames.c'),
    'client': files('../unit/http/http2_frames.c'),
    'json_body': files('../unit/api/fixture.c'),
    'peers': files('../unit/replog/peer_fixture.c'),
    'store_snapshot': files('../sim/checks/sim_check_store.c'),
    'txn_format': files('../sim/checks/sim_check_store.c'),
}

fuzz_main = get_option('fuzz') ? [] : static_library('replay', 'replay.c', dependencies: base_dep)

foreach name, fuzz_dependencies : fuzz_targets
    fuzz_corpus = 'corpus' / name
    if get_option('fuzz')
        fuzz_suite = 'libfuzzer'
        # libFuzzer writes inputs that reach new code to the first directory, so it must not be the one in the repository.
        fuzz_arguments = [
            '-timeout=10',
            '-error_exitcode=1', # the default is 77, which Meson treats as a skipped test
            '-rss_limit_mb=2048',
            '-create_missing_dirs=1',
            '-artifact_prefix=@0@/@1@-'.format(meson.current_build_dir(), name),
            meson.project_build_root() / 'corpus' / name,
        ]
    else
        fuzz_suite = 'fuzz'
        fuzz_arguments = []
    endif
    if filesystem.is_dir(fuzz_corpus)
        fuzz_arguments += meson.current_source_dir() / fuzz_corpus
    endif
    if filesystem.exists(fuzz_corpus + '.tar.xz')
        fuzz_arguments += custom_target(
            input: fuzz_corpus + '.tar.xz',
            output: name + '.kept',
            command: ['sh', '-c', 'rm -rf "$1" && mkdir "$1" && tar -xf "$0" -C "$1"', '@INPUT@', '@OUTPUT@'],
        )
    endif
    fuzzer = executable(
        'fuzz_' + name,
        ['fuzz_@0@.c'.format(name), fuzz_sources.get(name, [])],
        link_whole: fuzz_main,
        dependencies: fuzz_dependencies,
        override_options: unoptimized,
        link_args: [fast_link_args, get_option('fuzz') ? '-fsanitize=fuzzer' : []],
    )
    test(
        fuzz_suite / name,
        fuzzer,
        args: fuzz_arguments,
        suite: fuzz_suite,
        env: test_environment,
        workdir: meson.project_source_root(),
        timeout: 300,
    )
endforeach
