/*
 * volume_protection.h - gives every PersistentVolume of a Kubernetes cluster the reclaim policy Retain, directly in the
 * store, and records the old policy in the annotation KUBERNETES_OLD_POLICY.
 *
 * An undo does that before anything else. A storage driver isn't paused with the controllers, and erases a volume with the
 * policy Delete as soon as its claim is gone. Which volumes an accident has reached isn't known, so all are protected. Since
 * an undo never writes another policy, a wrong undo then costs a second run, but no data.
 *
 * It needs no pause and no confirmation: the write is one that kubectl could make, and only keeps Kubernetes from erasing.
 */
#ifndef CORACLE_PLAN_VOLUME_PROTECTION_H
#define CORACLE_PLAN_VOLUME_PROTECTION_H

#include "plan/key_plan.h"
#include "plan/kubernetes_value.h"

struct volume_protection {
    uint64_t changed_count;    /* by all runs */
    uint64_t volume_count;     /* the others are of the last run */
    uint64_t unreadable_count; /* these weren't written, and may have any policy */
    enum kubernetes_format unreadable_format;
};

/* Protects the volumes below plan->api_prefix, each in a revision of its own. Returns false if a request has failed; see
   session_error. */
bool volume_protection_run(const struct key_plan *plan, struct session *session, struct volume_protection *protection);

#endif
