/*
 * kubernetes_undo.h - an undo of Kubernetes' keys. It never calls the API server, and neither pauses nor resumes anything.
 *
 *      find the API server's prefix    undo_kubernetes_find
 *      protect all volumes             volume_protection.h
 *      verify the pause                undo_kubernetes_await_pause
 *      read all objects                object_table.h       \
 *      choose the writes               kubernetes_rules.h    } undo_kubernetes_build
 *      judge the result                result_judge.h       /
 *      write                           key_plan_run
 *      judge what is really there      undo_kubernetes_recheck
 *
 * **The controllers must be paused.** They see each key at once, and no order of writing is safe from them. The garbage
 * collector deletes a claim whose StatefulSet isn't back yet, and a StatefulSet that is back before its claim creates an
 * empty one. kube-controller-manager renews its Lease every two seconds, and exits 12 s after it last could. So once the
 * Lease's key has been unchanged for UNDO_PAUSE_S, no controller runs, and the next one starts with empty caches. Those
 * times are only defaults, so a Lease that a manager holds must also have expired. Each write is conditional on that key,
 * because a manager changes it before it starts to work.
 */
#ifndef CORACLE_PLAN_KUBERNETES_UNDO_H
#define CORACLE_PLAN_KUBERNETES_UNDO_H

#include "plan/result_judge.h"

#define UNDO_PAUSE_S 20
/* The holder of the controllers' Lease during a pause. Any other holder is taken for a manager. */
#define UNDO_PAUSE_HOLDER "undo"

/* A better revision is searched for only this many problems of a verdict, since each search takes some dozen reads. */
#define UNDO_ADVISED_PROBLEMS_MAX 20u

#define UNDO_KUBERNETES_GUIDE "docs/guides/kubernetes-undo.md"

/* The functions that return a bool return false if a request has failed; see session_error. They all need
   plan->api_prefix, except the first. */

/* Sets plan->api_prefix to the shortest API server's prefix that plan->prefix lies within, at a revision of the source,
   or now if `revision` is 0. If the API server's prefix is the longer one, key_plan_build notices it instead.
   If the archive lacks the values below the resulting prefix, that is only a candidate: load them, and ask again. */
bool undo_kubernetes_find(struct key_plan *plan, struct session *session, store_revision revision);
/* Returns the prefix of all keys whose old values the undo reads: plan->prefix, or plan->api_prefix if that is shorter. */
struct bytes undo_kubernetes_read_prefix(const struct key_plan *plan);

/* What is checked before anybody has to wait for the pause. */
struct undo_kubernetes_facts {
    /* The chosen keys are OpenShift's, which keeps some objects of each namespace under a second prefix. */
    bool is_openshift;
    /* The namespace kube-system has another UID than at the target revision, or exists only at one of the two. */
    bool is_other_cluster;
    bool is_before_cluster; /* kube-system exists now, but didn't at the target revision */

    /* With plan->namespace_name. */
    enum { NAMESPACE_EXISTED, NAMESPACE_DID_NOT_EXIST, NAMESPACE_WAS_TERMINATING } namespace_state;
    int64_t deletion_s;                /* if it was terminating: when that began, by the API server's clock */
    store_revision last_good_revision; /* and the revision before that, or 0 if it is unknown */
};
/* May be called without plan->api_prefix, and then only recognizes OpenShift's second prefix. */
bool undo_kubernetes_inspect(struct key_plan *plan, struct session *session, struct undo_kubernetes_facts *out);

enum undo_pause {
    UNDO_PAUSE_HOLDS,
    UNDO_PAUSE_LACKING, /* the Lease has changed, or a manager holds it, so the controllers run */
    UNDO_PAUSE_UNKNOWN, /* there is no Lease, as with --leader-elect=false */
};
/* Watches the controllers' Lease for UNDO_PAUSE_S, or until it shows that they run. Says on stderr
   that it waits. Sets plan->guard_key and guard_revision. */
bool undo_kubernetes_await_pause(struct key_plan *plan, struct session *session, enum undo_pause *out);

/* Computes the steps like key_plan_build, fills the table, and judges the result. It reads all of Kubernetes' keys. */
bool undo_kubernetes_build(struct key_plan *plan, struct session *session, struct object_table *table,
                           struct undo_verdict *verdict);

/* Reads all keys again after the plan has run, and replaces the verdict. */
bool undo_kubernetes_recheck(struct key_plan *plan, struct session *session, struct object_table *table,
                             struct undo_verdict *verdict);

#endif
