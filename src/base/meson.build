base_sources = files(
    'arena.c',
    'bytes.c',
    'calendar.c',
    'check.c',
    'crc32c.c',
    'digest.c',
    'duration.c',
    'duration_histogram.c',
    'error.c',
    'fair_queue.c',
    'hash_table.c',
    'hex.c',
    'logger.c',
    'mem.c',
    'options.c',
    'overflow_heap.c',
    'probe.c',
    'protobuf_wire.c',
    'random.c',
    'release.c',
    'setting_names.c',
    'shares.c',
    'sort.c',
    'types.c',
    'shell_word.c',
    'utf8.c',
    'work.c',
)
base_dependencies = [isal, openssl]
base_sources += configure_file(
    input: 'version.c.in',
    output: 'version.c',
    configuration: {
        'version': meson.project_version(),
        'oldest_rolling_release': oldest_rolling_release,
    },
)

version_numbers = meson.project_version().split('.')
next_version_source = configure_file(
    input: 'version.c.in',
    output: 'next_version.c',
    configuration: {
        'version': '@0@.@1@.0'.format(version_numbers[0], version_numbers[1].to_int() + 1),
        'oldest_rolling_release': '@0@.@1@'.format(version_numbers[0], version_numbers[1]),
    },
)
