# shellcheck shell=bash
# lint.sh - ./dev lint and ./dev analyze. ./dev sources it.

readonly LINTERS=(clang-format clang-tidy shellcheck ruff mypy eslint actionlint codespell mutants)

# scripts sh|py|[cm]?js: lists all files in that language, by their extension or first line.
scripts() {
    # shellcheck disable=SC2016 # $0 is awk's
    git ls-files -z --cached --others --exclude-standard |
        xargs -0 awk -v ending="[.]$1\$" -v first="^#!.*$1" 'FNR == 1 { if (FILENAME ~ ending || $0 ~ first) print FILENAME; nextfile }'
}

# Filters a list of files. The exempt ones are listed, because a shallow clone has no history that would tell their age.
without_exempt() {
    grep -vxFf tools/lint-exempt.txt || [ $? -eq 1 ]
}

lint_clang-format() {
    cmd_format --dry-run -Werror
}

lint_clang-tidy() {
    git ls-files 'src/*.c' | xargs -P "$(nproc)" -n 20 clang-tidy -p build/lint --quiet --extra-arg=-fno-caret-diagnostics
}

lint_shellcheck() {
    scripts sh | xargs shellcheck
}

lint_ruff() {
    scripts py | xargs build/ruff/bin/ruff check --quiet
}

lint_mypy() {
    scripts py | sed '\|^test/|d' | without_exempt | xargs -r build/mypy/bin/mypy --config-file=tools/mypy.ini --no-error-summary
}

lint_eslint() {
    scripts '[cm]?js' | without_exempt | xargs -r build/eslint/node_modules/.bin/eslint --config=build/eslint/eslint.config.mjs --max-warnings=0
}

lint_actionlint() {
    build/actionlint/bin/actionlint .github/workflows/*.yaml
}

lint_codespell() {
    git ls-files -z | xargs -0 codespell
}

# Only nightly tests build the planted bugs, but the change that breaks a patch should renew it.
lint_mutants() {
    python3 -B tools/plant_mutants.py
}

# analyze [FILE]...: runs Clang's static analyzer, and fails if it reports something that isn't known to be false.
analyze() {
    local checks='-*,clang-analyzer-*,-*.insecureAPI.*,-*optin.*,-*osx.*,-*cplusplus.*' log=build/lint/analyzer.log
    need "${BUILD_PACKAGES[@]}" "${LINT_PACKAGES[@]}"
    build lint proto/libcoracle_proto.a proto/libcoracle_peer_proto.a

    git ls-files --error-unmatch "${@:-src/*.c}" |
        xargs -P "$(nproc)" -n 1 clang-tidy -p build/lint --quiet --checks="$checks" --warnings-as-errors='-*' &>$log ||
        die "the analyzer failed (its output: $log)"
    if sed -nE 's|^.*/(src/[^:]+):[0-9:]+ warning: (.*) \[clang-analyzer.*|\1: \2|p' $log | sort -u | grep -vxFf tools/analyzer-false-reports.txt; then
        die "these reports are new, and $log has their paths. Fix them, or explain them in tools/analyzer-false-reports.txt"
    fi
    say "the analyzer found nothing new"
}

need_linters() {
    need "${BUILD_PACKAGES[@]}" "${LINT_PACKAGES[@]}"
    need_ruff
    need_mypy
    need_eslint
    need_actionlint
}

# Runs all linters at once, and then shows the output of each.
run_linters() {
    local linter failed=()
    local -A processes
    need_linters
    build lint proto/libcoracle_proto.a proto/libcoracle_peer_proto.a # for the generated headers and compile_commands.json

    for linter in "${LINTERS[@]}"; do
        "lint_$linter" &>"build/lint/$linter.log" &
        processes[$linter]=$!
    done
    for linter in "${LINTERS[@]}"; do
        wait "${processes[$linter]}" || failed+=("$linter")
        cat "build/lint/$linter.log"
    done
    [ ${#failed[@]} -eq 0 ] || die "these linters failed: ${failed[*]}"
    say "these linters found nothing: ${LINTERS[*]}"
}
