# shellcheck shell=bash disable=SC2034 # its users read the lists of packages
# setup.sh - installs what ./dev needs on a machine. It is sourced in the root of the repository.

readonly BUILD_PACKAGES=(gcc libc6-dev pkg-config meson ninja-build libuv1-dev liburing-dev libyaml-dev libssl-dev libcrypt-dev
    libcurl4-openssl-dev libexpat1-dev libisal-dev liblz4-dev libzstd-dev zlib1g-dev libnghttp2-dev libjansson-dev
    libseccomp-dev libprotobuf-c-dev protobuf-c-compiler node-diff)
readonly TEST_PACKAGES=(libcmocka-dev binutils curl python3 iproute2 sanitizers xz-utils)
readonly FUZZ_PACKAGES=(clang lld llvm libclang-rt-dev xz-utils)
readonly CHAOS_PACKAGES=(libfuse3-dev python3 iproute2 util-linux)
readonly FAULT_PACKAGES=(e2fsprogs iproute2 mount util-linux)
readonly LINT_PACKAGES=(clang-format clang-tidy codespell python3 python3-venv shellcheck)
readonly STATIC_PACKAGES=(aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu x86_64-linux-gnu-gcc:gcc-x86-64-linux-gnu cmake dpkg-dev make
    nasm python3 qemu-user)
readonly RELEASE_PACKAGES=(binutils ca-certificates debhelper lintian rpm)

readonly APT_PATIENCE_S=600
readonly RUFF_VERSION=0.17.8
readonly MYPY_VERSION=2.5.0
# Later versions of pymdown-extensions need a newer Python than Debian 12 has.
readonly MKDOCS_REQUIREMENTS=(mkdocs==1.6.1 mkdocs-material==9.8.3 markdown==3.11.4 pymdown-extensions==12.3 pygments==2.21.1)
readonly PATRONI_REQUIREMENTS=(patroni==4.1.6 python-etcd==0.4.5 psycopg2-binary==2.9.13 urllib3==2.8.1)
readonly OPENAPI_PYTHON_REQUIREMENTS=(openapi-python-client==0.29.1 attrs==26.2.0 httpx==0.28.1 pydantic==2.14.4 "ruff==$RUFF_VERSION")
readonly OPENAPI_GENERATOR_VERSION=7.16.0
readonly OPENAPI_GO_MODULE=gopkg.in/validator.v2@v2.0.1 # what the Go client of that generator imports
readonly HELM_VERSION=4.2.0
readonly ACTIONLINT_VERSION=1.7.12
readonly COREDNS_VERSION=1.8.4 # conda-forge's newest
readonly GECKODRIVER_VERSION=0.37.1
readonly GO_VERSION=1.26.0 # etcd's modules require it

# Each row has Debian's package, Fedora's, and a command that succeeds if the system has what the package provides. The minimum
# versions are those of meson.build. With apt, only these versions are used.
readonly PACKAGE_TABLE='
binutils             binutils            command -v objdump
clang                clang               command -v clang
curl                 curl                command -v curl
gcc                  gcc                 has_compiler
git                  git                 command -v git
iproute2             iproute             command -v ip
libc6-dev            glibc-devel         has_headers stdio.h linux/landlock.h linux/seccomp.h sys/queue.h
libclang-rt-dev      compiler-rt         can_link clang -fsanitize=fuzzer-no-link,address
libcmocka-dev        libcmocka-devel     pkg-config cmocka
libcrypt-dev         libxcrypt-devel     pkg-config libxcrypt
libcurl4-openssl-dev libcurl-devel       pkg-config libcurl >= 7.87
libexpat1-dev        expat-devel         pkg-config expat
libfuse3-dev         fuse3-devel         pkg-config fuse3
libisal-dev          isa-l-devel         pkg-config libisal >= 2.30
libjansson-dev       jansson-devel       pkg-config jansson >= 2.14
liblz4-dev           lz4-devel           pkg-config liblz4 >= 1.9.4
libnghttp2-dev       libnghttp2-devel    pkg-config libnghttp2 >= 1.52
libprotobuf-c-dev    protobuf-c-devel    pkg-config libprotobuf-c
libseccomp-dev       libseccomp-devel    pkg-config libseccomp >= 2.5
libssl-dev           openssl-devel       pkg-config openssl >= 3.0
liburing-dev         liburing-devel      pkg-config liburing
libuv1-dev           libuv-devel         pkg-config libuv
libyaml-dev          libyaml-devel       pkg-config yaml-0.1
libzstd-dev          libzstd-devel       pkg-config libzstd
lld                  lld                 command -v ld.lld
llvm                 llvm                command -v llvm-symbolizer
meson                meson               has_meson >= 1.0.0
ninja-build          ninja-build         command -v ninja
node-diff            nodejs-npm          has_jsdiff
pkg-config           pkgconf-pkg-config  command -v pkg-config
protobuf-c-compiler  protobuf-c-compiler command -v protoc-c
python3              python3             command -v python3
python3-jsonschema   python3-jsonschema  has_python_module jsonschema
python3-yaml         python3-pyyaml      has_python_module yaml
sanitizers           libasan,libubsan    can_link cc -fsanitize=address,undefined
util-linux           util-linux          command -v unshare
xz-utils             xz                  command -v xz
zlib1g-dev           zlib-devel          pkg-config zlib
'

declare -A installed=() # the packages that `need` has found: each query takes a process

say() {
    printf '%s\n' "$*"
}

die() {
    printf 'dev: %s\n' "$*" >&2
    exit 1
}

# Prints the path of the Python to which the system's packages belong. The first one in PATH may be a version manager's slow shim.
system_python() {
    PATH=/usr/bin:$PATH command -v python3
}

# has PACKAGE: succeeds if the package is installed. COMMAND:PACKAGE succeeds if the command exists, wherever it comes from.
has() {
    case $1 in
    *:*) command -v "${1%%:*}" >/dev/null ;;
    *) [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ] ;;
    esac
}

has_apt() {
    command -v apt-get >/dev/null && command -v dpkg-query >/dev/null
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

has_compiler() {
    # shellcheck disable=SC2086 # CC may have several words, such as "ccache gcc"
    ${CC:-cc} --version
}

# has_meson '>=' VERSION
has_meson() {
    local version
    version=$(meson --version) && printf '%s\n' "$2" "$version" | sort --check=quiet --version-sort
}

# These are the directories of src/console/meson.build.
has_jsdiff() {
    local directory
    for directory in /usr/share/nodejs /usr/local/lib/node_modules /usr/lib/node_modules; do
        [ ! -f $directory/diff/lib/index.mjs ] || return 0
    done
    return 1
}

has_python_module() {
    "$(system_python)" -c "import $1"
}

has_headers() {
    # shellcheck disable=SC2086
    ${CC:-cc} -E -x c - <<<"$(printf '#include <%s>\n' "$@")"
}

# can_link COMPILER FLAG: succeeds if the compiler has the runtime libraries for that flag.
can_link() {
    "$@" -x c -o /dev/null - <<<'int main(void) { return 0; }'
}

# check_without_apt PACKAGE...: exits with a list of everything that is missing. A package that only a few tests need has no row in
# the table, and isn't checked.
check_without_apt() {
    local package debian fedora check missing=() for_fedora=()
    while read -r debian fedora check; do
        # shellcheck disable=SC2086 # a command and its arguments
        if [ -z "$debian" ] || [[ " $* " != *" $debian "* ]] || $check &>/dev/null; then continue; fi
        case $check in
        'command -v '* | 'pkg-config '*) package=${check#command -v } package=${package#pkg-config } ;;
        has_compiler) package='a C compiler' ;;
        has_jsdiff) package='jsdiff, which this installs: npm install --global diff@5' ;;
        has_meson*) package=${check#has_} ;;
        has_python_module*) package="Python's module ${check#* }" ;;
        has_headers*) package="one of the headers ${check#* }" ;;
        can_link*) package="the libraries for ${check#* }" ;;
        esac
        missing+=("$package") for_fedora+=("${fedora//,/ }")
    done <<<"$PACKAGE_TABLE"
    for package in "$@"; do
        [[ $package != *:* ]] || has "$package" || missing+=("the command ${package%%:*}")
    done
    [ ${#missing[@]} -gt 0 ] || return 0

    die "$(
        say "this system has no apt, so ./dev installs nothing. Install what is missing, then try again:"
        printf '  %s\n' "${missing[@]}"
        [ ${#for_fedora[@]} -eq 0 ] || say "On Fedora: dnf install ${for_fedora[*]}"
    )"
}

# check_versions PACKAGE...: exits if the system lacks a required version, and apt offers only an older one.
check_versions() {
    local package check offered too_old=()
    local -A minimum=()
    while read -r package _ check; do
        # shellcheck disable=SC2086 # a command and its arguments
        [[ $check != *' >= '* || " $* " != *" $package "* ]] || $check &>/dev/null || minimum[$package]=${check##* }
    done <<<"$PACKAGE_TABLE"
    [ ${#minimum[@]} -gt 0 ] || return 0

    while read -r package offered; do
        offered=${offered#*:} # without the epoch
        dpkg --compare-versions "$offered" ge "${minimum[$package]}" ||
            too_old+=("$package ${offered%%-*}, but ${minimum[$package]} is required")
    done < <(LC_ALL=C apt-cache policy "${!minimum[@]}" | awk -F '[:]? +|:$' '/^[^ ]/ { name = $1 } $2 == "Candidate" && $3 != "(none)" { print name, $3 }' | sort)
    [ ${#too_old[@]} -gt 0 ] || return 0

    die "$(
        say "this distribution is too old to build Coracle, so nothing was installed. It has:"
        printf '  %s\n' "${too_old[@]}"
        say "Use Debian 12 or 13. To run Coracle in a container instead, see 'Start in containers' in docs/start/first-cluster.md."
    )"
}

# need PACKAGE...: installs the missing packages, which have Debian's names. Some names are special: `go` is a Go that is new
# enough, `coredns`, `geckodriver` and `helm` aren't in Debian, `mkdocs` and `patroni` come from PyPI, `openapi-generators` from PyPI, npm and Go,
# `docker-registry`, `nginx`, `postgresql` and `promtool` are unpacked but not installed, because their packages start a service, and
# `sanitizers` come with Debian's gcc.
need() {
    local package missing=()
    if ! has_apt; then
        check_without_apt "$@"
        [[ " $* " != *" go "* ]] || need_go
        [[ " $* " != *" helm "* ]] || need_helm
        [[ " $* " != *" mkdocs "* ]] || need_mkdocs
        [[ " $* " != *" openapi-generators "* ]] || need_openapi_generators
        return
    fi
    for package in "$@"; do
        case $package in
        sanitizers) ;;
        go) need_go ;;
        coredns) need_coredns ;;
        geckodriver) need_geckodriver ;;
        helm) need_helm ;;
        mkdocs) need_mkdocs ;;
        openapi-generators) need_openapi_generators ;;
        patroni) need_from_pypi patroni "${PATRONI_REQUIREMENTS[@]}" ;;
        postgresql) need_postgresql ;;
        docker-registry | nginx) unpack "$package" "$package" ;;
        promtool) unpack promtool prometheus ;;
        *) if [ -n "${installed[$package]:-}" ] || has "$package"; then installed[$package]=yes; else missing+=("${package#*:}"); fi ;;
        esac
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    local by_hand="apt-get update && apt-get install --no-install-recommends ${missing[*]}"
    if [ "$(id -u)" -ne 0 ] && ! command -v sudo >/dev/null; then
        check_versions "$@"
        die "packages are missing, and only root can install them. Run this as root, then try again:
  $by_hand"
    fi
    mkdir -p build
    say "packages are missing: ${missing[*]}"
    # A fresh machine or container has empty or stale package lists. So they are updated first, but only if something is missing.
    if apt_get update -qq; then
        check_versions "$@"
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
        need go:golang-go ca-certificates gcc libc6-dev # without a C compiler, Go would fill its cache with other variants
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

# fetch_go_program NAME CONDA_PACKAGE GO_PACKAGE: installs build/NAME/bin/NAME. With micromamba, it comes from conda-forge within
# seconds. Otherwise Go builds it.
fetch_go_program() {
    local directory=$PWD/build/$1 log=build/$1.log
    say "fetching $1"
    rm -rf "$directory"
    mkdir -p build
    ! micromamba create --yes --prefix="$directory" --channel=conda-forge "$2" >"$log" 2>&1 || return 0
    need_go
    say "building $1, which may take some minutes"
    GOBIN=$directory/bin CGO_ENABLED=0 go install "$3" >"$log" 2>&1 || die "could not build $1 (see $log)"
}

# Puts helm into PATH, unless it is there.
need_helm() {
    ! command -v helm >/dev/null || return 0
    [ -x build/helm/bin/helm ] || fetch_go_program helm "kubernetes-helm=$HELM_VERSION" "helm.sh/helm/v4/cmd/helm@v$HELM_VERSION"
    export PATH=$PATH:$PWD/build/helm/bin
}

need_coredns() {
    [ -x build/coredns/bin/coredns ] || fetch_go_program coredns "coredns=$COREDNS_VERSION" "github.com/coredns/coredns@v$COREDNS_VERSION"
}

# Installs Firefox's WebDriver from conda-forge into build/geckodriver, unless it is in PATH.
need_geckodriver() {
    if command -v geckodriver >/dev/null || [ -x build/geckodriver/bin/geckodriver ]; then return; fi
    say "fetching geckodriver $GECKODRIVER_VERSION"
    mkdir -p build
    micromamba create --yes --prefix="$PWD/build/geckodriver" --channel=conda-forge "geckodriver=$GECKODRIVER_VERSION" >build/geckodriver.log 2>&1 ||
        die "could not fetch geckodriver with micromamba (see build/geckodriver.log). Install micromamba, or put geckodriver into PATH"
}

need_actionlint() {
    [[ $(build/actionlint/bin/actionlint -version 2>/dev/null) == *$ACTIONLINT_VERSION* ]] ||
        fetch_go_program actionlint "actionlint=$ACTIONLINT_VERSION" "github.com/rhysd/actionlint/cmd/actionlint@v$ACTIONLINT_VERSION"
}

# Installs ruff from PyPI into build/ruff, because Debian has no package of it.
need_ruff() {
    [ "$(build/ruff/bin/ruff --version 2>/dev/null)" != "ruff $RUFF_VERSION" ] || return 0
    say "fetching ruff $RUFF_VERSION"
    "$(system_python)" -m venv --clear build/ruff
    build/ruff/bin/pip install --quiet --disable-pip-version-check "ruff==$RUFF_VERSION" || die "could not fetch ruff from PyPI"
}

# need_from_pypi NAME ARGUMENT...: runs `pip install` in the virtual environment build/NAME.
need_from_pypi() {
    [ "$(cat "build/$1/installed" 2>/dev/null)" != "${*:2}" ] || return 0
    need python3 python3-venv
    say "fetching $1"
    "$(system_python)" -m venv --clear "build/$1"
    "build/$1/bin/pip" install --quiet --disable-pip-version-check "${@:2}" || die "could not fetch $1 from PyPI"
    say "${*:2}" >"build/$1/installed"
}

need_mypy() {
    need_from_pypi mypy "mypy==$MYPY_VERSION"
}

# need_from_npm NAME: installs the packages that tools/NAME pins into build/NAME.
need_from_npm() {
    need node:nodejs
    mkdir -p "build/$1"
    cp "tools/$1"/* "build/$1"
    ! cmp --silent "build/$1/package-lock.json" "build/$1/installed" || return 0
    need npm:npm
    say "fetching $1"
    npm ci --prefix="build/$1" --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null || die "could not fetch $1 from npm"
    cp "build/$1/package-lock.json" "build/$1/installed"
}

# Debian's ESLint is too old. tools/eslint pins version 9, the last that runs on Debian 12's Node.js.
need_eslint() {
    need_from_npm eslint
}

need_openapi_generators() {
    need_from_pypi openapi-python-client "${OPENAPI_PYTHON_REQUIREMENTS[@]}"
    need_from_npm openapi-clients
    need_from_pypi openapi-generator "openapi-generator-cli==$OPENAPI_GENERATOR_VERSION" # a jar, and a command that runs it
    need java:default-jre-headless go
    go mod download $OPENAPI_GO_MODULE || die "could not fetch $OPENAPI_GO_MODULE"
}

# Debian 12's MkDocs can't check anchors.
need_mkdocs() {
    need_from_pypi mkdocs --no-compile "${MKDOCS_REQUIREMENTS[@]}"
}

# Unpacks Debian's server and client under build/postgresql, and installs the server's libraries, except the one for JIT.
need_postgresql() {
    local server libraries
    if [ ! -e build/postgresql/libraries ]; then
        rm -rf build/postgresql
        unpack postgresql postgresql # it only names the version
        server=$(dpkg-deb --field build/postgresql/postgresql_*.deb Depends | grep -oE 'postgresql-[0-9]+')
        unpack postgresql "$server"
        unpack postgresql "${server/-/-client-}"
        dpkg-deb --field build/postgresql/"$server"_*.deb Depends | grep -oE '\blib[^ ,]+' | grep -v llvm >build/postgresql/libraries
    fi
    mapfile -t libraries <build/postgresql/libraries
    need tzdata "${libraries[@]}"
}

# Provides llhttp, with which a fuzz target compares our HTTP/1.1 parser. Debian 13 has it as a library. Debian 12 only has its C
# sources, in a package that would install Node.js. Without apt, Meson warns if it is missing.
need_llhttp() {
    local sources=build/llhttp/usr/share/llhttp
    if [ -d $sources ] || pkg-config libllhttp || ! command -v apt-get >/dev/null; then return; fi
    apt-cache show libllhttp-dev &>/dev/null || unpack llhttp node-llhttp
    [ -d $sources ] || need libllhttp-dev
}

# unpack PROGRAM PACKAGE: unpacks Debian's package under build/PROGRAM, so that no service is installed or started.
unpack() {
    if command -v "$1" >/dev/null || [ -x "build/$1/usr/bin/$1" ] || [ -x "build/$1/usr/sbin/$1" ]; then return; fi
    say "fetching $2"
    mkdir -p "build/$1"
    if ! (cd "build/$1" && apt-get download "$2") >"build/$1.log" 2>&1; then
        { apt_get update -qq && (cd "build/$1" && apt-get download "$2") >"build/$1.log" 2>&1; } ||
            die "could not fetch Debian's $2 (see build/$1.log)"
    fi
    dpkg-deb -x "build/$1/$2"_*.deb "build/$1"
}
