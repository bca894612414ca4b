# jsdiff compares values in the console. Debian's node-diff has it, and needs no Node.js. Elsewhere, npm installs it.
jsdiff = []
jsdiff_root = meson.get_external_property('sys_root', '') # tools/static.sh
foreach directory, license : {
    '/usr/share/nodejs/diff': '/usr/share/doc/node-diff/copyright',
    '/usr/local/lib/node_modules/diff': '/usr/local/lib/node_modules/diff/LICENSE',
    '/usr/lib/node_modules/diff': '/usr/lib/node_modules/diff/LICENSE',
}
    if import('fs').is_file(jsdiff_root + directory / 'lib/index.mjs')
        jsdiff = files(jsdiff_root + directory / 'lib/index.mjs', jsdiff_root + license)
        break
    endif
endforeach
if jsdiff.length() == 0
    error('jsdiff is missing. Install Debian\'s node-diff, or run: npm install --global diff@5')
endif
install_data(jsdiff[1], rename: 'jsdiff.copyright', install_dir: get_option('datadir') / 'doc/coracle', install_tag: 'runtime')

console_sources = [files('console.c'), custom_target(
    input: jsdiff + files(
        '../../docs/openapi.yaml', # pack.py expects it here
        'account.js',
        'api.js',
        'change_feed.js',
        'cluster.js',
        'console.css',
        'deletions.js',
        'dialog.js',
        'diff_worker.js',
        'difference.js',
        'dom.js',
        'freshness.js',
        'icon.svg',
        'index.html',
        'key_dialogs.js',
        'key_pane.js',
        'keys.js',
        'live.js',
        'load.js',
        'main.js',
        'members.js',
        'permissions.js',
        'redraw.js',
        'undo.js',
        'usage.js',
        'values.js',
        'writes.js',
    ),
    output: 'console_files.c',
    command: [import('python').find_installation('python3'), files('pack.py'), '@OUTPUT@', '@INPUT@'],
)]
