/*
 * pod.h - decides whether a pod of a StatefulSet bootstraps, joins or stands by. This applies in join mode `k8s` if the
 * file `size` exists (join_k8s.h). The pod never talks to Kubernetes' API.
 *
 * BOOTSTRAP
 *
 * Only pod 0 bootstraps or restores, and it does so alone. Every other pod without data joins, with the cluster secret.
 * So does a pod that lost its volume: it is a new member, which replaces the old one of that name. Pod 0 bootstraps
 * only if one round of queries (replog/peers/peer_query.h) shows that
 *
 * 1. every pod below `size` responds, and has no data;
 * 2. every other pod either does the same, or has no DNS record; and
 * 3. pod 0's own name leads to an empty pod 0, or to a closed port, as in an init container.
 *
 * Rules 2 and 3 are weak evidence: DNS records lag, and a failed lookup counts as a missing record. So safety rests on
 * rule 1, and on this invariant: every member's ordinal is below `size`. A pod doesn't join unless `size` includes it,
 * and `coracle k8s scale` removes members before `size` shrinks. Lost volumes therefore start no second cluster while
 * any member has its data.
 *
 * One gap remains. A pod that joins after `coracle k8s scale` has ended, and before it is deleted, stays a member. That
 * is the same state as after a plain `kubectl scale` down: it may cost the quorum, and scaling up again heals it.
 *
 * LOST DATA
 *
 * If all volumes are lost, the pods look like those of a new release. What tells the two apart is stored outside the
 * volumes: the file `had-data`, which `coracle k8s prepare` adds once a pod has been ready. If that file exists, pod 0
 * neither bootstraps nor restores without the operator's consent. It still joins a member whose volume comes back.
 *
 * A setting such as "start empty" would stay in the values, and act again at the next loss. So consent names one empty
 * volume. Pod 0 draws a random code for it, keeps the code in DATA/consent-code until it is ready, and logs it. The
 * operator copies the code into the pod's annotation POD_CONSENT_ANNOTATION. The next empty volume has another code.
 *
 * The annotation is part of the pod, and not of a ConfigMap, because an upgrade may add it together with a restore.
 * A ConfigMap would also reach the old pod 0, which has no restore, and would bootstrap an empty cluster.
 *
 * REMOVED MEMBERS
 *
 * A removed member's pod exists until the StatefulSet shrinks, and must not rejoin meanwhile. It *stands by*: it is
 * live, but not ready, and has no peer port. A later pod on the same volume must rejoin. To tell the two apart, the
 * file DATA/pod-uid names the last pod that began to join or was a ready member. A later pod waits until it finds a
 * running member, moves the old files to DATA/removed, and joins. Only the newest such copy is kept.
 *
 * If the StatefulSet doesn't shrink after all, the removed pod itself rejoins: when `size` has shrunk and grown again,
 * or when `size` still includes it after POD_REMOVAL_GRACE_S.
 *
 * A removed member's files may be all that is left of the cluster. So while `coracle recover` runs in its pod, the pod
 * starts a node on those files, which responds to that command and does nothing else.
 */
#ifndef CORACLE_NODE_POD_H
#define CORACLE_NODE_POD_H

#include "node/config.h"
#include "replog/peers/peer_query.h"

/* How often pod_poll should be called. */
#define POD_POLL_INTERVAL_MS 100u
/* Twice Helm's default timeout for an upgrade. */
#define POD_REMOVAL_GRACE_S 600
#define POD_CONSENT_ANNOTATION "coracle/replace-lost-data"

/* ---- the decision ---- */

enum pod_volume {
    POD_VOLUME_EMPTY,
    POD_VOLUME_MEMBER, /* has a member's files, even if they are corrupt */
    POD_VOLUME_REMOVED,
    POD_VOLUME_PARTIAL, /* a restore didn't complete */
};

struct pod_facts {
    uint32_t ordinal, size;
    enum pod_volume volume;
    bool awaits_deletion;                    /* this very pod was removed, and the StatefulSet is about to shrink */
    bool has_recover_command;                /* `coracle recover` runs in this pod */
    bool had_data;                           /* a pod of this release has been ready */
    bool has_consent;                        /* the operator has named this empty volume's code */
    enum peer_query_result pods[VOTERS_MAX]; /* by ordinal, including this pod */
};

enum pod_action {
    POD_RESUME, /* start with the files as they are */
    POD_JOIN,
    POD_WAIT,          /* pod 0 can't tell yet whether there is a cluster; it joins if it finds one */
    POD_AWAIT_CONSENT, /* like POD_WAIT, but all volumes are known to be empty, and the release has had data */
    POD_BOOTSTRAP,
    POD_STAND_BY,
    POD_AWAIT_RECOVERY, /* start with the removed member's files, to respond to `coracle recover` */
    POD_SET_ASIDE,      /* move the removed member's files away, and then decide again */
};

struct pod_decision {
    enum pod_action action;
    const char *reason; /* static; NULL except for POD_WAIT, POD_AWAIT_CONSENT and POD_STAND_BY */
    uint32_t ordinal;   /* the pod that `reason` is about */
};

/* Pure. */
struct pod_decision pod_decide(const struct pod_facts *facts);

/* ---- running a node ---- */

/*
 * A node's action is fixed while it runs. To change it, the process stops the node and starts another:
 *
 *      do { pod_prepare; start the node; pod_poll until it has a log, or must stop; pod_cancel_queries }
 *      while (pod_continues);
 */
struct pod;

/* Returns NULL unless the join mode is k8s and the file `size` exists. `cluster` is from join_resolve, and is copied.
   `config` is borrowed until pod_free, which accepts NULL. */
struct pod *pod_new(const struct config *config, const struct configuration *cluster);
void pod_free(struct pod *pod);

/* Decides the next node's action, prepares the volume for it, and sets `members`, `stands_by` and `outlives_removal` in
   `member`. Errors are ERR_LOCKED and those of the disk, described in `text`. */
enum error pod_prepare(struct pod *pod, struct member_config *member, struct logger *logger,
                       char text[static ERROR_TEXT_BYTES]);
/* Rereads `size`, queries the other pods if needed, and logs what the pod waits for. Returns true if the node must stop
   because the action has changed. `secret` and the ports are borrowed until pod_cancel_queries. */
bool pod_poll(struct pod *pod, const struct member_ports *ports, const struct private_key *secret);
void pod_cancel_queries(struct pod *pod);
/* Records that this pod is a member, and voids any consent. Call it when the node is ready. A failure is only logged. */
void pod_on_ready(struct pod *pod, struct logger *logger);
/* Returns true if the node that just stopped must be followed by another: pod_poll stopped it, or it was removed. */
bool pod_continues(struct pod *pod);

/* ---- restoring ---- */

/*
 * Blocks until it is known whether this pod would bootstrap, and stores that in *restores. If so, the volume is marked
 * as having an unfinished restore (data_dir.h), so that no node starts on it until a restore has completed. Errors are
 * ERR_CONFIG, also if consent is missing, and those of pod_prepare, described in `text`. A termination signal exits the
 * process.
 *
 * It doesn't wait for consent: that usually comes with a new pod, and `coracle k8s prepare` never replaces a pod whose
 * init container runs.
 */
enum error pod_await_restore(struct pod *pod, struct logger *logger, bool *restores,
                             char text[static ERROR_TEXT_BYTES]);

#endif
