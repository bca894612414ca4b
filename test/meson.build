# tools/test_report.py counts the tests by the summaries that cmocka and unittest print.
test_environment = environment()
test_environment.set('CMOCKA_MESSAGE_OUTPUT', 'STDOUT')
test_environment.set('ASAN_OPTIONS', 'abort_on_error=1:detect_leaks=1:strict_string_checks=1')
test_environment.set('UBSAN_OPTIONS', 'halt_on_error=1:print_stacktrace=1')
test_environment.set('TSAN_OPTIONS', 'halt_on_error=1')
test_environment.set('MALLOC_PERTURB_', '0') # Meson's default would slow down real processes

# For the two hundred test programs. Sanitizers add so many relocations that these flags save three quarters of the time for linking.
fast_link_args = []
if get_option('b_sanitize').contains('address') and compiler.get_id() == 'gcc'
    fast_link_args = compiler.get_supported_link_arguments('-fuse-ld=gold', '-no-pie')
elif get_option('fuzz')
    fast_link_args = compiler.get_supported_link_arguments('-fuse-ld=lld')
endif

if unit_tests
    unit_dep = declare_dependency(
        link_with: static_library('unit', 'unit/unit.c', dependencies: [base_dep, cmocka]),
        dependencies: cmocka,
    )
endif

subdir('unit/harness')
subdir('explore')
subdir('sim/archive')

if unit_tests
    subdir('unit')
    subdir('compat/porcupine')
    subdir('compat/etcd')
    subdir('compat/grpc')
    subdir('compat/s3')

    # Nightly tests compile these files themselves. With this target, CI already notices if that would fail.
    static_library(
        'nightly_sources',
        ['../examples/counter.c', 'e2e/embed_limits.c', 'e2e/embed_snapshot.c', 'e2e/slow_sync.c'],
        include_directories: '../include',
        c_args: ['-U_GNU_SOURCE', '-Wno-missing-prototypes'], # those tests don't pass these flags of the project
    )

    # test/DIRECTORY/test_NAME.py. They run the binaries of this build, unless ./dev test selects others.
    python_tests = {
        'unit/layers': ['cycles', 'dependencies', 'imports', 'includes', 'link_maps', 'planted_bugs', 'scripts', 'symbols'],
        'compat/porcupine': ['porcupine'],
        'compat/etcd': ['archive', 'beside', 'differential', 'drop_in', 'edit_and_env', 'empty_arguments', 'etcdctl', 'export', 'fleet', 'import', 'input', 'metrics', 'migration', 'move_script', 'odd_clients', 'replay', 'robustness', 'snapshot_as_archive', 'suite', 'survey', 'users', 'wire'],
        'compat/etcd-releases': ['newest', 'replay'],
        'explore': ['bounds', 'mutants'],
        'compat/grpc': ['grpc'],
        'compat/s3': ['credentials', 'requests', 'target'],
        'compat/s3-servers': ['moto', 'seaweedfs'],
        'sim': ['archive', 'mutants', 'runner', 'sanitizers', 'scenarios', 'seeds', 'sweeps'],
        'compat/openapi': ['generated_clients', 'openapi'],
        'e2e': [
            'admission',
            'archive',
            'archive_resources',
            'archive_s3',
            'archive_safety',
            'archive_users',
            'arguments',
            'as_etcd',
            'audit',
            'audit_restart',
            'auth',
            'backstop',
            'backup_alarms',
            'backup_safety',
            'budgets',
            'catching_up',
            'cert',
            'charts',
            'cli',
            'client_habits',
            'closed',
            'compare',
            'contexts',
            'compatibility',
            'compression',
            'config',
            'confinement',
            'console',
            'console_keys',
            'console_live',
            'console_outages',
            'console_writes',
            'coordination',
            'core_dumps',
            'deploy',
            'dialing',
            'dns',
            'doctor',
            'doctor_endpoints',
            'drill',
            'edit',
            'embed',
            'endurance',
            'env',
            'env_watch',
            'evidence',
            'export',
            'export_gives_up',
            'export_watch',
            'foreign_files',
            'forgotten_tls',
            'fork',
            'deleted_files',
            'full_disk',
            'guide_configuration',
            'guide_discovery',
            'guide_dns',
            'guides_data',
            'handshake_cost',
            'hardening',
            'hints',
            'history',
            'import',
            'import_directories',
            'import_formats',
            'interface',
            'hostile_server',
            'identity',
            'k8s',
            'kill',
            'lifecycle',
            'live_copy',
            'load',
            'local_cluster',
            'lone_store',
            'long_command_pairs',
            'long_commands',
            'manual',
            'members',
            'memory',
            'mirror',
            'obstacles',
            'old_releases',
            'openapi',
            'overflow',
            'peer_tls',
            'permissions',
            'progress',
            'provision',
            'input',
            'quotas',
            'ranges',
            'readme',
            'recover_mailbox',
            'recover',
            'reference',
            'register',
            'removal',
            'request_cost',
            'resource_limits',
            'rest',
            'rest_headers',
            'rest_leases',
            'rest_locks',
            'restore',
            'retention',
            'reverse_proxy',
            'salvage',
            'second_site',
            'slow_disks',
            'slow_member_reports',
            'snapshot',
            'stale_disk',
            'tls',
            'top_command',
            'trusted_proxies',
            'unavailable',
            'undo_kubernetes',
            'upgrade',
            'usage',
            'wiped_first_member',
            'witness',
        ],
        'chaos/replays': ['consul', 'etcd34', 'etcd35', 'nats', 'planted', 'redis', 'tigerbeetle', 'zookeeper'],
        'packaging/install': ['chart', 'dev', 'image', 'package', 'texts', 'workflows'],
        'packaging/fresh': ['debian12', 'debian13', 'dockerfile'],
        'chaos': ['doctor', 'history_checker', 'judges', 'lossyfs', 'mutants', 'run', 'slow_members'],
        'compat/clients': ['etcdctl', 'go', 'manual', 'node', 'prometheus', 'python'],
        'e2e/recipes': ['curl', 'go', 'mixed', 'python', 'shell'],
        'compat/clients-built': ['java', 'rust', 'slow_members'],
        'compat/kubernetes': ['control_plane', 'etcd_archive', 'helm', 'integration', 'kubeadm', 'load', 'quota', 'slow_members', 'storage', 'undo'],
        'packaging/release': ['arm64', 'baseline', 'packages', 'publish', 'reproducible', 'static'],
        'machines': ['confinement', 'docker', 'memory', 'power_cuts', 'three_machines'],
    }
    # test/compat/apps/APPLICATION/test_NAME.py. Unless NAME is `quick`, they run only if they are named.
    application_tests = {
        'apisix': ['long', 'quick'],
        'cilium': ['suite'],
        'kvtools': ['suite'],
        'patroni': ['faults', 'quick'],
        'seaweedfs': ['faults'],
        'tooz': ['quick'],
        'traefik': ['faults'],
        'vault': ['faults'],
        'vitess': ['suite'],
    }
    # What the tests run, by the name of a test or else of its directory. First the targets of this build, which has sanitizers.
    # ./dev test builds `binary:coracle` in place of this build's `coracle`, so a test that runs both also names `checked:coracle` below.
    depends = {
        'unit/layers': [coracle, coracle_sim, sim_one_seed_program, sim_sweeps_program],
        'compat/porcupine': [porcupine_histories],
        'compat/etcd/suite': [],
        'compat/etcd/wire': [wire_echo],
        'explore/bounds': [],
        'explore/mutants': [unit_programs['replog/scripts']],
        'compat/grpc': [grpc_server, grpc_client],
        'compat/s3': [coracle, target_tool],
        'compat/s3-servers': [coracle, target_tool],
        'sim': [coracle_sim, sim_sweeps_program],
        'sim/archive': [archive_sim],
        'e2e/upgrade': [coracle, coracle_next],
        'chaos/history_checker': [],
        'chaos/replays': [],
        'chaos/slow_members': [],
        'compat/clients-built/slow_members': [],
        'compat/kubernetes/etcd_archive': [],
        'compat/kubernetes/slow_members': [],
        'compat/kubernetes/undo': [],
        'machines': [],
        'packaging/release': [],
        'packaging/fresh': [],
        'packaging/install/chart': [],
        'packaging/install/dev': [],
        'packaging/install/image': [],
        'packaging/install/workflows': [],
    }
    foreach application, names : application_tests
        python_tests += {'compat/apps' / application: names}
        depends += {'compat/apps' / application: []}
    endforeach
    # Then the targets of other builds, as BUILD:TARGET. Meson can't build these, but passes them on to ./dev test. Flags decide which
    # builds `binary` and `simulator` are; usually edit or release, and sim. `dist` is what ./dev release builds, and `package` what
    # ./dev package builds.
    with_next_release = 'binary:coracle binary:coracle-next'
    with_sanitizers = 'binary:coracle checked:coracle'
    with_lossyfs = 'binary:coracle chaos:test/chaos/lossyfs'
    depends_elsewhere = {
        'unit/layers': '',
        'packaging/fresh': '',
        'packaging/fresh/dockerfile': 'binary:coracle release:coracle',
        'packaging/install/dev': '',
        'packaging/install/workflows': '',
        'explore/bounds': 'release:test/explore/coracle-explore',
        'explore/mutants': 'sim:test/explore/coracle-explore',
        'sim': 'simulator:coracle-sim',
        'sim/archive': 'binary:test/sim/archive/coracle-archive-sim binary:test/sim/archive/coracle-archive-sim-planted',
        'sim/runner': 'simulator:coracle-sim binary:coracle-sim',
        'sim/sanitizers': '',
        'sim/sweeps': 'simulator:sim_sweeps',
        'compat/kubernetes/helm': with_next_release,
        'e2e/endurance': with_next_release,
        'chaos/replays': with_lossyfs,
        'chaos/replays/planted': with_lossyfs + ' sim:coracle',
        'chaos/replays/tigerbeetle': with_lossyfs + ' binary:coracle-next',
        'e2e/embed': 'binary:coracle binary:all',
        'e2e/hostile_server': with_sanitizers,
        'e2e/long_command_pairs': with_sanitizers,
        'e2e/long_commands': with_sanitizers,
        'e2e/top_command': with_sanitizers,
        'e2e/readme': 'binary:coracle release:coracle',
        'packaging/install/image': 'binary:coracle release:coracle',
        'packaging/install/package': 'binary:coracle release:all release:coracle-next',
        'chaos': with_lossyfs + ' chaos:test/chaos/chaos_judge',
        'chaos/doctor': with_lossyfs,
        'chaos/history_checker': '',
        'chaos/mutants': with_lossyfs + ' chaos:test/chaos/chaos_judge sim:coracle',
        'chaos/slow_members': 'binary:coracle',
        'machines': 'binary:coracle package:all',
        'packaging/release': 'binary:coracle dist:all',
    }
    # These tests run last, and alone: a request that timed out would abort the comparison with etcd, and the Kubernetes tests
    # would build the same packages at the same time. A fresh system uses all cores. The other tests mostly wait, and have their own
    # ports and directories.
    fresh = ['packaging/fresh/debian12', 'packaging/fresh/debian13', 'packaging/fresh/dockerfile']
    alone = fresh + ['compat/etcd/differential', 'compat/etcd/users', 'compat/kubernetes/control_plane', 'compat/kubernetes/etcd_archive', 'compat/kubernetes/helm', 'compat/kubernetes/kubeadm', 'compat/kubernetes/load', 'compat/kubernetes/quota']
    # Beside other tests, etcd's largest import can time out, and Go's HTTP client drops a connection if it stalls for 50 ms.
    alone += ['compat/etcd/import', 'compat/etcd/odd_clients']
    # Beside other tests, a member could be slow without a fault.
    alone += ['chaos/slow_members', 'compat/apps/patroni/faults', 'compat/clients-built/slow_members', 'compat/kubernetes/slow_members', 'compat/kubernetes/undo']
    # The first run of the directory kubernetes builds Kubernetes, `compat/etcd/suite` has a limit for each of its many functions, and
    # `e2e/endurance` and `e2e/archive_s3` run for a given time. The long `explore/bounds` ends by itself.
    without_timeout = fresh + ['compat/kubernetes/control_plane', 'compat/kubernetes/helm', 'compat/kubernetes/kubeadm', 'compat/kubernetes/load', 'compat/kubernetes/quota', 'compat/kubernetes/undo', 'compat/etcd/suite', 'e2e/endurance', 'e2e/archive_s3', 'explore/bounds']
    # These suites have deadlines of their own, which they would miss beside other tests.
    foreach name : ['compat/etcd/robustness', 'compat/kubernetes/integration', 'compat/kubernetes/storage']
        alone += [name]
        without_timeout += [name]
        depends += {name: []}
    endforeach
    # The first test with virtual machines builds their image, and emulation may be very slow.
    foreach name : python_tests['machines']
        alone += ['machines' / name]
        without_timeout += ['machines' / name]
    endforeach
    # The longest tests would otherwise still run when all others have finished.
    first = ['packaging/install/package', 'chaos/run', 'e2e/lifecycle', 'e2e/members', 'e2e/old_releases', 'e2e/recover', 'sim/archive']
    python = find_program('/usr/bin/python3', 'python3') # the modules that ./dev installs belong to the system's Python
    test_environment.set('CORACLE_BUILD_DIR', meson.project_build_root())
    test_environment.prepend('PYTHONPATH', meson.current_source_dir(), meson.project_source_root())
    foreach directory, names : python_tests
        foreach name : names
            own_environment = test_environment
            own_environment.set(
                'CORACLE_TEST_DEPENDS',
                depends_elsewhere.get(directory / name, depends_elsewhere.get(directory, 'binary:coracle')),
            )
            test(
                directory / name,
                python,
                args: ['-B', files(directory / 'test_@0@.py'.format(name)), '-v'],
                suite: directory.split('/')[-1],
                depends: depends.get(directory / name, depends.get(directory, [coracle])),
                env: own_environment,
                workdir: meson.project_source_root(),
                is_parallel: directory / name not in alone,
                priority: directory / name in alone ? -1 : (directory / name in first).to_int(),
                timeout: directory / name in without_timeout ? 0 : 3000,
            )
        endforeach
    endforeach
endif
