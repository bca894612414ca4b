# Files that `meson install` installs in addition to the binary and libreplog. The Debian packages (deploy/debian) contain them, too.

install_data(
    'systemd/coracle.service',
    'systemd/coracle-archive.service',
    'systemd/coracle-archive-drill.service',
    'systemd/coracle-archive-drill.timer',
    'systemd/coracle-backup.service',
    'systemd/coracle-backup.timer',
    install_dir: get_option('prefix') / 'lib/systemd/system',
    install_tag: 'runtime',
)
install_data('systemd/coracle.sysusers', rename: 'coracle.conf', install_dir: get_option('prefix') / 'lib/sysusers.d', install_tag: 'runtime')

# Not among the documents, which a system may be set up to leave out.
install_data('move.sh', install_dir: get_option('datadir') / 'coracle', install_mode: 'rwxr-xr-x', install_tag: 'runtime')

# The manual has the same paths as in the repository, because its links and the binary's messages use them.
documents = get_option('datadir') / 'doc/coracle'
install_data(
    'systemd/archive.env',
    '../CHANGELOG.md',
    '../CONTRIBUTING.md',
    '../README.md',
    '../SECURITY.md',
    install_dir: documents,
    install_tag: 'runtime',
)
install_data('README.md', install_dir: documents / 'deploy', install_tag: 'runtime')
install_subdir('grafana', install_dir: documents / 'deploy', install_tag: 'runtime')
install_subdir('prometheus', install_dir: documents / 'deploy', install_tag: 'runtime')
install_subdir('../docs', exclude_files: ['replog.3', 'site.css'], install_dir: documents, install_tag: 'runtime')
install_subdir('../examples', exclude_directories: ['python/__pycache__'], install_dir: documents, install_tag: 'runtime')

foreach shell, path : {
    'bash': 'bash-completion/completions/coracle',
    'zsh': 'zsh/site-functions/_coracle',
    'fish': 'fish/vendor_completions.d/coracle.fish',
}
    install_data(
        '../src/cli/completion' / shell,
        rename: filesystem.name(path),
        install_dir: get_option('datadir') / filesystem.parent(path),
        install_tag: 'runtime',
    )
endforeach

foreach shell, path : {
    'bash': 'bash-completion/completions/etcdctl',
    'zsh': 'zsh/site-functions/_etcdctl',
    'fish': 'fish/vendor_completions.d/etcdctl.fish',
}
    install_data(
        '../src/cli/completion/etcdctl.' + shell,
        rename: filesystem.name(path),
        install_dir: get_option('datadir') / filesystem.parent(path),
        install_tag: 'etcd',
    )
endforeach

# The manual pages are generated from the output of --help.
if meson.can_run_host_binaries()
    meson.add_install_script('../tools/manual.py', coracle.full_path(), get_option('mandir') / 'man1', install_tag: 'man')
endif

# Under these names, the binary behaves like etcd's tools. To leave out the links: meson install --tags=runtime,devel,man
foreach name : ['etcd', 'etcdctl', 'etcdutl']
    install_symlink(name, pointing_to: 'coracle', install_dir: get_option('bindir'), install_tag: 'etcd')
endforeach
