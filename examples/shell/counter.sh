#!/usr/bin/env bash
# counter.sh ORDER...: prints the invoice number of each order. The numbers have no gaps, and an order keeps its number.
source "$(dirname "$0")/common.sh"

for order in "$@"; do
    receipt=invoices/of/$order # detects whether an attempt without a response was applied
    while number=$(value "$receipt") || exit; [ -z "$number" ]; do
        last=$(number invoices/last)
        unchanged="value(\"invoices/last\") = \"$last\""
        [ -n "$last" ] || unchanged='create("invoices/last") = "0"'
        txn <<END || sleep "0.0$((RANDOM % 10))" # so that the losers don't collide again
$unchanged
create($(quote "$receipt")) = "0"

put invoices/last $((last + 1))
put $(quote "$receipt") $((last + 1))
END
    done
    echo "$order $number"
done
