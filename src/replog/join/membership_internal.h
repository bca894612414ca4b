/*
 * membership_internal.h - what the files that implement membership.h share.
 */
#ifndef CORACLE_REPLOG_JOIN_MEMBERSHIP_INTERNAL_H
#define CORACLE_REPLOG_JOIN_MEMBERSHIP_INTERNAL_H

#include "replog/join/membership.h"

static inline bool membership_has_log(const struct membership *membership)
{
    return membership->phase == MEMBERSHIP_HAS_LOG;
}

/* ---- membership_handshake.c ---- */

bool membership_is_unlisted(const struct membership *membership);

/* ---- membership_listening.c ---- */

void membership_continue_listening(struct membership *membership);
bool membership_may_create_cluster(const struct membership *membership);

/* ---- membership_quarantine.c ---- */

enum error membership_quarantine_leftover_snapshots(const struct membership *membership,
                                                    char text[static ERROR_TEXT_BYTES]);

#endif
