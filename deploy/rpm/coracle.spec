# tools/package.sh defines `coracle_version`, `licenses` and `installed`: a directory with the static binary and its files below usr/local.

%global units coracle-archive-drill.timer coracle-archive-drill.service coracle-backup.timer coracle-backup.service coracle-archive.service coracle.service
# The files are prebuilt, and may be for another architecture.
%global __os_install_post %{nil}
%global _build_id_links none
# The same input gives the same package.
%global _buildhost coracle
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _binary_payload w9.gzdio

Name: coracle
Version: %{coracle_version}
Release: 1
Summary: Replicated key-value store
License: %{licenses}
AutoReqProv: no
Requires(pre): /usr/sbin/useradd

%description
Three, five or seven machines keep one consistent state with the Raft
consensus algorithm: for configuration, service discovery, leader election
and locks. Clients use REST or the etcd API.

%package etcd
Summary: etcd-compatible command names for Coracle
License: Apache-2.0
Requires: coracle = %{version}-%{release}
Conflicts: etcd

%description etcd
The commands etcd, etcdctl and etcdutl are links to coracle.

%install
mkdir -p %{buildroot}/etc/coracle
cp -a '%{installed}/usr/local' %{buildroot}/usr

%pre
getent passwd coracle >/dev/null ||
    useradd --system --user-group --home-dir /var/lib/coracle --shell /sbin/nologin --comment 'Coracle, a key-value store' coracle

# Nothing is started or restarted. The operator does that, since only one member may be restarted at a time.
%post
if [ "$1" -eq 1 ]; then systemctl --quiet enable coracle.service || :; fi
if [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi

%preun
if [ "$1" -eq 0 ]; then
    if [ -d /run/systemd/system ]; then systemctl stop %{units} || :; fi
    systemctl --quiet disable %{units} || :
    rm -f /var/lib/systemd/timers/stamp-coracle-backup.timer /var/lib/systemd/timers/stamp-coracle-archive-drill.timer
fi

%postun
if [ -d /run/systemd/system ]; then systemctl daemon-reload || :; fi

%files
%dir /etc/coracle
%dir /usr/share/bash-completion
%dir /usr/share/bash-completion/completions
%dir /usr/share/fish
%dir /usr/share/fish/vendor_completions.d
%dir /usr/share/zsh
%dir /usr/share/zsh/site-functions
/usr/bin/coracle
/usr/lib/systemd/system/coracle*
/usr/lib/sysusers.d/coracle.conf
/usr/share/bash-completion/completions/coracle
/usr/share/coracle
/usr/share/doc/coracle
/usr/share/fish/vendor_completions.d/coracle.fish
/usr/share/man/man1/coracle*
/usr/share/zsh/site-functions/_coracle

%files etcd
/usr/bin/etcd*
/usr/share/bash-completion/completions/etcdctl
/usr/share/fish/vendor_completions.d/etcdctl.fish
/usr/share/man/man1/etcd*
/usr/share/zsh/site-functions/_etcdctl
