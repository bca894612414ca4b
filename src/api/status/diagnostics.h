/*
 * diagnostics.h - the rules that diagnose a cluster. Each diagnostic says what is wrong, what that means, and which
 * command helps. The console and `coracle doctor` show the list that the REST API returns.
 *
 * A problem that several members have is one diagnostic, which names them all. Commands fit the platform of the member
 * that evaluates the rules.
 *
 * The rules are stateless. Their inputs are the members' reports (member_report.h), this member's view of its peers,
 * the backup status (backup_status.h), and the use of prefixes (kv/prefix_quota.h).
 */
#ifndef CORACLE_API_STATUS_DIAGNOSTICS_H
#define CORACLE_API_STATUS_DIAGNOSTICS_H

#include "api/status/diagnostic_types.h"

void diagnostics_evaluate(const struct cluster_state *cluster, struct diagnostics *out);

/* Appends what has been done about a slow member, or why nothing has. */
void diagnostics_slow_action(const struct configured_member *member, const struct slow_member *slow,
                             struct buffer *out);

/* Returns "note", "warning" or "bad". */
const char *diagnostic_level_name(enum diagnostic_level level);

#endif
