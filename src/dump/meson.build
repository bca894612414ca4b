dump_sources = files(
    'dump.c',
    'dump_directory.c',
    'dump_json.c',
)
