/*
 * etcd_rules.h - says whether etcd lets a logged request through to its store, or rejects it for its sender's
 * permissions or for an alarm. Source: etcd's server/etcdserver/apply and server/auth.
 *
 * etcd logs a request first, and checks it when it applies the entry. So its WAL has rejected requests, too, and doesn't
 * mark them. Even the patch releases of etcd 3.4 to 3.7 differ in their checks, and the files don't name the patch
 * release. A request therefore has three possible verdicts. Where the releases agree, Coracle's own checks
 * (kv/permissions.h, kv/quota.h) agree with them. These are the differences:
 *
 * - Older releases check no permission inside a nested transaction. For a put in a transaction, they check only the
 *   key, and not the lease or the previous value.
 * - Before 3.7, a member drops the ranges of a transaction unchecked, unless the client is connected to that member.
 * - Older releases let the puts of a nested transaction pass the NOSPACE alarm.
 * - Older releases check no permission while an alarm is raised. With both kinds of alarm, they enforce only the kind
 *   that was raised last, and none once either kind is disarmed.
 * - Newer releases let root revoke a lease with an outdated auth token.
 * - If a range ends before its start, in a request or in a permission, the outcome depends on the shape of a tree.
 *
 * test/support/etcd_replay_cases.py lets each release of etcd judge these rules.
 */
#ifndef CORACLE_BACKUP_ETCD_IMPORT_ETCD_RULES_H
#define CORACLE_BACKUP_ETCD_IMPORT_ETCD_RULES_H

#include "kv/command.h"
#include "kv/kv.h"

/* In this order, the verdict on a request is the highest verdict on any of its parts. */
enum etcd_verdict {
    ETCD_ACCEPTS,
    ETCD_UNCERTAIN, /* the releases differ, or the outcome depends on something that Coracle hasn't imported */
    ETCD_REJECTS,
};

/* What a verdict depends on, besides the request. All pointers are borrowed. */
struct etcd_rules_input {
    const struct kv *kv; /* the state before the request */
    /* NULL if the sender is anonymous or no longer exists. */
    const struct user *sender;
    bool has_old_auth_revision;   /* users or roles have changed since the sender was authenticated */
    bool has_inverted_permission; /* etcd's database has a permission whose range doesn't end after its start */
    bool had_both_alarms;         /* NOSPACE and CORRUPT have been raised at the same time */
};

/* ETCD_ACCEPTS doesn't mean that the command succeeds: the store may still reject it, as for a missing lease. */
enum etcd_verdict etcd_rules_judge(const struct etcd_rules_input *input, const struct command *command);

#endif
