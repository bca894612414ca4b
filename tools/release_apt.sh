#!/usr/bin/env bash
# release_apt.sh DIRECTORY COMMAND [ARGUMENT]... - runs apt-get or apt-cache on the Debian whose libraries are in a release.
#
# Uses the host's mirrors, with package lists of its own in DIRECTORY. It fetches them if DIRECTORY is new. This doesn't need root.

set -euo pipefail
readonly SUITE=trixie

apt=$1 command=$2
shift 2
options=(-o "Dir::Etc::SourceList=$apt/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$apt/lists"
    -o Dir::State::Status=/dev/null -o "Dir::Cache=$apt" -o Acquire::Languages=none -o APT::Sandbox::User="$(id -un)"
    -o APT::Architectures::=amd64 -o APT::Architectures::=arm64)

if [ ! -d "$apt" ]; then
    mkdir -p "$apt/lists/partial"
    # shellcheck disable=SC2016 # apt expands them
    apt-get indextargets --no-release-info --format '$(REPO_URI) $(RELEASE) main' |
        sed -nE "s/^(\S+) (bookworm|trixie)(-updates|-security)? main$/\1 $SUITE\3 main/p" | sort -u |
        sed 's|.*|deb [arch=amd64,arm64 signed-by=KEYS] &\ndeb-src [signed-by=KEYS] &|; s|KEYS|/usr/share/keyrings/debian-archive-keyring.gpg|g' >"$apt/sources.list"
    grep -q "$SUITE-security" "$apt/sources.list" || { echo "release_apt.sh: apt has no source for Debian's security updates" >&2 && exit 1; }
    apt-get -qq "${options[@]}" update --error-on=any
fi
exec "$command" "${options[@]}" "$@"
