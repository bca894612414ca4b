console_sources = [files('console.c'), custom_target(
    input: files(
        '../../docs/openapi.yaml', # pack.py expects it first
        'api.js',
        'cluster.js',
        'console.css',
        'dom.js',
        'icon.svg',
        'index.html',
        'keys.js',
        'live.js',
        'load.js',
        'main.js',
        'undo.js',
    ),
    output: 'console_files.c',
    command: [import('python').find_installation('python3'), files('pack.py'), '@OUTPUT@', '@INPUT@'],
)]
