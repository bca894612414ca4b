#!/usr/bin/env bash
# migration.sh: brings a schema up to date. Every instance runs it at startup, and continues only when all steps are done.
source "$(dirname "$0")/common.sh"

# If a process dies within a step, the next one repeats that step. So write CREATE TABLE IF NOT EXISTS.
steps=("create the table" "add the index")

hold locks/schema
version=$(number schema/version)
for ((step = ${version:-0}; step < ${#steps[@]}; step++)); do
    work "${steps[step]}"
    put_if_held schema/version $((step + 1))
done
echo "up to date"
