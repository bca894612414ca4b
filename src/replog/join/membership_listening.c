/*
 * membership_listening.c - listens for an existing cluster before this node creates a new one (LISTENING FIRST in
 * membership.h).
 */
#include "replog/join/membership.h"
#include "replog/join/membership_internal.h"

void membership_notice_caller(struct membership *membership, const struct admission_evidence *evidence)
{
    bool is_uncalled =
        membership->empty_start == EMPTY_START_LISTENING || membership->empty_start == EMPTY_START_UNCALLED;
    if (!is_uncalled || !evidence->lists_this_node) return;

    struct admission_rules rules = membership_rules(membership);
    bool needs_secret = membership->config->secret != NULL && membership->config->members.count > 1;
    if (needs_secret && !admission_is_credible(&rules, evidence)) return;
    membership->empty_start = EMPTY_START_LISTED;
    logger_warn(membership->ports->logger, "a running cluster lists this node, so it won't create a new one",
                "caller=%s", admission_evidence_host(evidence));
}

void membership_continue_listening(struct membership *membership)
{
    if (membership->empty_start != EMPTY_START_LISTENING) return;
    time_ns now = loop_now(membership->ports->loop);
    if (!membership->listening.is_set) {
        timer_set(&membership->listening, now + PEERS_CALL_TIME);
        logger_info(membership->ports->logger, "listening for an existing cluster before creating a new one",
                    "seconds=%d", (int)(PEERS_CALL_TIME / TIME_NS_PER_S));
    }
    if (timer_has_expired(membership->listening, now)) membership->empty_start = EMPTY_START_UNCALLED;
}

bool membership_may_create_cluster(const struct membership *membership)
{
    return membership->empty_start == EMPTY_START_NONE || membership->empty_start == EMPTY_START_UNCALLED;
}

time_ns membership_deadline(const struct membership *membership)
{
    return membership->empty_start == EMPTY_START_LISTENING ? timer_deadline(membership->listening) : TIME_NS_NEVER;
}
