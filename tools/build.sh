# shellcheck shell=bash
# build.sh - sets up and compiles the builds under build/. ./dev and tools/tests.py source it in the root of the repository.

source tools/setup.sh

testing=false # set by tools/tests.py: compiler warnings are errors

readonly PROGRESS_S=10

# fail_with_log LOG COMMAND
fail_with_log() {
    awk '!/^\[/ && ++shown <= 80' "$1" >&2
    die "$2 failed (all of its output: $1)"
}

# quietly LOG COMMAND...: runs the command, and shows its output only if it fails.
quietly() {
    local log=$1
    shift
    "$@" >"$log" 2>&1 || fail_with_log "$log" "$1"
}

# show_progress DIRECTORY: reads ninja's output, and prints a line every PROGRESS_S.
show_progress() {
    local line shown=$SECONDS
    while read -r line; do
        if [ $((SECONDS - shown)) -ge $PROGRESS_S ] && [[ $line =~ ^\[([0-9]+)/([0-9]+)\] ]]; then
            say "$1: ${BASH_REMATCH[1]} of ${BASH_REMATCH[2]} steps" >&2
            shown=$SECONDS
        fi
    done
}

# compile NAME [TARGET]...: runs ninja in build/NAME.
#
# ./dev test shares some builds with commands that a warning must not stop, and switching -Werror would recompile them each time. So
# they list the objects that had warnings. ./dev test recompiles only these, and fails if the list isn't empty afterwards.
compile() {
    local directory=build/$1 log=build/$1.build.log warned=build/$1/objects-with-warnings objects status=0
    shift
    if $testing && [ -s "$warned" ]; then (cd "$directory" && xargs rm -f) <"$warned" && rm "$warned"; fi
    NINJA_STATUS='[%f/%t] ' ninja -C "$directory" "$@" 2>&1 | tee "$log" | show_progress "$directory" || status=$?
    objects=$(awk '/^\[[0-9]+\/[0-9]+\] / { output = $NF } /\[-W[^ ]+\]$/ && output ~ /\.o$/ { print output }' "$log")
    [ -z "$objects" ] || say "$objects" >>"$warned"
    [ $status -eq 0 ] || fail_with_log "$log" ninja
    [ -n "$objects" ] || return 0
    $testing || { say "the compiler printed warnings: $log" >&2 && return; }
    awk '!/^\[/ && ++shown <= 80' "$log" >&2
    die "warnings are errors in ./dev test (all of the output: $log)"
}

# build NAME [TARGET]...: compiles build/NAME, and sets it up first if it is new.
build() {
    local name=$1 source=. compiler=${CC:-cc} options
    local release=(--buildtype=release -Doptimization=2 -Dunit_tests=false)
    local checked=(--buildtype=debug -Doptimization=1 -Dc_args=-g1) # line numbers are enough for a sanitizer's report
    local fuzz=('-Db_sanitize=address,undefined' -Db_lundef=false -Dunit_tests=false -Dfuzz=true)
    shift
    need "${BUILD_PACKAGES[@]}"
    case $name in
    release) options=("${release[@]}" -Db_lto=true -Db_lto_threads="$(nproc)") ;;
    edit) options=(--buildtype=debug -Dunit_tests=false -Dwerror=true) ;; # compiles and links quickly
    chaos)
        need "${CHAOS_PACKAGES[@]}"
        options=("${release[@]}" -Dchaos=true)
        ;;
    debug) options=("${checked[@]}" '-Db_sanitize=address,undefined' -Dwerror=true) ;;
    tsan) options=("${checked[@]}" -Db_sanitize=thread -Dwerror=true) ;;
    valgrind) # unlike a release build, it doesn't zero variables
        need valgrind
        options=("${checked[@]}" -Dwerror=true)
        ;;
    lint) options=(--buildtype=debug -Dunit_tests=false) ;;
    coverage) options=("${checked[@]}" -Db_coverage=true) ;;
    fuzz) compiler=clang options=("${checked[@]}" "${fuzz[@]}") ;;
    sim) # adds coverage probes and planted bugs, in a copy of the sources
        need python3
        python3 -B tools/plant_mutants.py || die "the simulator can't be built: its planted bugs don't fit the sources"
        source=build/mutants options=("${release[@]}" -Dsimulation=true)
        ;;
    esac
    if [ ! -f "build/$name/build.ninja" ]; then
        ! has_apt || check_versions "${BUILD_PACKAGES[@]}"
        say "building build/$name for the first time"
        mkdir -p build
        quietly "build/$name.setup.log" env CC="$compiler" meson setup "build/$name" $source "${options[@]}"
    fi
    compile "$name" "$@"
}
