# setup.sh - installs what ./dev needs on a machine. ./dev sources it in the root of the repository.

readonly APT_PATIENCE_S=600
readonly GO_VERSION=1.26.0 # etcd's modules ask for it

say() {
    printf '%s\n' "$*"
}

die() {
    printf 'dev: %s\n' "$*" >&2
    exit 1
}

# has PACKAGE: succeeds if the package is installed. COMMAND:PACKAGE succeeds if the command exists, wherever it comes from.
has() {
    case $1 in
    *:*) command -v "${1%%:*}" >/dev/null ;;
    python3-venv) python3 -c 'import ensurepip' 2>/dev/null ;;
    *) [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ] ;;
    esac
}

# apt_get ARGUMENT...: runs apt-get as root, and waits if another program has its lock. The output is in build/apt.log.
apt_get() {
    local command=(env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get "$@") waited=0
    [ "$(id -u)" -eq 0 ] || command=(sudo "${command[@]}")
    until "${command[@]}" >build/apt.log 2>&1; do
        grep -q 'Could not get lock' build/apt.log && [ $waited -lt $APT_PATIENCE_S ] || return 1
        [ $waited -gt 0 ] || say "waiting for another program to finish: $(sed -n '/Could not get lock/{s/^E: //p;q}' build/apt.log)"
        sleep 2
        waited=$((waited + 2))
    done
}

# need PACKAGE...: installs the missing packages. Without dpkg it does nothing, and the compiler will report what is missing. Two
# names aren't packages: `go` is a Go that is new enough, and `promtool` is unpacked but not installed, because its package starts
# a service.
need() {
    local package missing=()
    for package in "$@"; do
        case $package in
        go) need_go ;;
        promtool) unpack promtool prometheus ;;
        *) has "$package" || missing+=("${package#*:}") ;;
        esac
    done
    [ ${#missing[@]} -gt 0 ] && command -v dpkg-query >/dev/null || return 0
    local by_hand="apt-get update && apt-get install --no-install-recommends ${missing[*]}"
    if [ "$(id -u)" -ne 0 ] && ! command -v sudo >/dev/null; then
        die "packages are missing, and only root can install them. Run this as root, then try again:
  $by_hand"
    fi
    mkdir -p build
    say "packages are missing: ${missing[*]}"
    # A fresh machine or container has empty or old package lists. So they are updated first, but only if something is missing.
    if apt_get update -qq; then
        say "installing them: $(download_mib "${missing[@]}") MiB to download"
        ! apt_get install -y -qq --no-install-recommends "${missing[@]}" || return 0
    fi
    tail -n 20 build/apt.log >&2
    die "could not install the missing packages (all of the output: build/apt.log). Run this as root, then try again:
  $by_hand"
}

# download_mib PACKAGE...: prints the download size of the missing packages and their missing dependencies.
download_mib() {
    apt-get install --print-uris -qq --no-install-recommends "$@" 2>/dev/null |
        awk '{ bytes += $3 } END { printf "%d", bytes / 1048576 + 1 }'
}

# Puts a Go that is new enough first in PATH. Debian's own may be older. Then it downloads a newer one, which is a module like any
# other, with the same checks.
need_go() {
    local directory=$PWD/build/go-$GO_VERSION oldest architecture module log=build/go.log
    export GOTOOLCHAIN=local
    if [ ! -x "$directory/bin/go" ]; then
        need go:golang-go
        oldest=$(printf '%s\n' "$GO_VERSION" "$(go env GOVERSION | sed 's/^go//')" | sort -V | sed -n 1p)
        [ "$oldest" != $GO_VERSION ] || return 0
        architecture=$(go env GOARCH)
        module=golang.org/toolchain@v0.0.1-go$GO_VERSION.linux-$architecture
        say "fetching Go $GO_VERSION"
        mkdir -p build
        if ! GOPATH=$PWD/build/go-path GOFLAGS=-modcacherw go mod download "$module" >"$log" 2>&1; then
            tail -n 20 "$log" >&2
            die "could not fetch Go $GO_VERSION (all of the output: $log)"
        fi
        # The files of a module are never executable.
        chmod +x "build/go-path/pkg/mod/$module"/bin/* "build/go-path/pkg/mod/$module"/pkg/tool/*/*
        mv "build/go-path/pkg/mod/$module" "$directory"
        rm -rf build/go-path
    fi
    export PATH=$directory/bin:$PATH
}

# unpack PROGRAM PACKAGE: unpacks Debian's package under build/PROGRAM, so that no service is installed or started.
unpack() {
    if command -v "$1" >/dev/null || [ -x "build/$1/usr/bin/$1" ]; then return; fi
    say "fetching $2"
    mkdir -p "build/$1"
    if ! (cd "build/$1" && apt-get download "$2") >"build/$1.log" 2>&1; then
        apt_get update -qq && (cd "build/$1" && apt-get download "$2") >"build/$1.log" 2>&1 ||
            die "could not fetch Debian's $2 (see build/$1.log)"
    fi
    dpkg-deb -x "build/$1/$2"_*.deb "build/$1"
}
