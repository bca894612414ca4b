dump_sources = files(
    'current_link.c',
    'dump.c',
    'dump_directory.c',
    'dump_json.c',
    'export_json.c',
    'export_reader.c',
    'file_tree.c',
    'key_paths.c',
    'new_directory.c',
)
