/*
 * key_plan.h - plans the changes of an undo or an import, and applies them.
 *
 * A plan lists the changes that revert the keys under a prefix to an earlier revision. It uses only the etcd v3 API.
 * An import has the same steps, from another source (import_plan.h).
 *
 * Each step is applied only if its key still has the mod revision that it had at planning time. So a concurrent write
 * is never overwritten, and a transaction whose response was lost can be retried.
 *
 * A plan takes many transactions, and shouldn't stop between them. So it is first checked against the quotas, and
 * rehearsed for permissions and alarms. Then the steps that free space go first, so that no intermediate state needs
 * more than the final one. Only the history may have to give way, and with it the target revision; that gets a warning.
 *
 * Kubernetes (kubernetes_undo.h) gets one transaction for each key, since it assumes that no two objects share a revision. Its API server
 * closes the watch of a slow controller after any event, and the controller then resumes after that event's revision.
 * It would never see the other objects of the same transaction.
 *
 * A key with a lease usually belongs to a running process, as a lock, an election candidacy or a service registration.
 * Re-creating such a key could give a released lock back to a process that is unaware of it and keeps the lease
 * alive forever. Deleting or overwriting the key could allow a second lock holder. Any leased key might be a lock, so
 * all are skipped unless --include-leased is given.
 */
#ifndef CORACLE_PLAN_KEY_PLAN_H
#define CORACLE_PLAN_KEY_PLAN_H

#include "client/blocking/key_pages.h"
#include "client/blocking/session.h"
#include "plan/kubernetes_value.h"

/* The size of one transaction, which is within the defaults of Coracle and etcd. A transaction that is still rejected as
   too large is split in half. */
#define UNDO_TXN_BYTES_MAX (512 * 1024)

enum undo_action {
    UNDO_RECREATE,       /* the key was deleted after the target revision */
    UNDO_OVERWRITE,      /* the key's value or lease differs from that at the target revision */
    UNDO_DELETE,         /* the key was created after the target revision */
    UNDO_LEASE_EXPIRED,  /* skipped: the old version's lease has expired */
    UNDO_LEASE_HELD,     /* skipped: the current version has a lease */
    UNDO_LEASE_RELEASED, /* skipped: the old version might be a released lock */
    UNDO_CONFLICT,       /* skipped: the key was modified after planning */
    UNDO_TOO_LARGE,      /* skipped: the old value is too large for a conditional transaction */
    /* The others are only for Kubernetes, and only list a key. */
    UNDO_LEFT_OUT,          /* objects of its kind aren't brought back */
    UNDO_OTHER_UID,         /* another object has its name now */
    UNDO_UNREADABLE,        /* it has changed, and may be lost, but its value doesn't tell */
    UNDO_VANISHED_VOLUME,   /* a volume that is missing */
    UNDO_MARKED_VOLUME,     /* a volume that is being deleted, and that this undo can't safely keep */
    UNDO_WAS_BEING_DELETED, /* its deletion had begun before the target revision */
    UNDO_TOO_NEW,           /* it is being deleted, but was created after the target revision */
    UNDO_OUTSIDE,           /* it is lost, but isn't among the chosen keys */
    UNDO_ACTION_COUNT
};

struct key_step {
    enum undo_action action;
    struct bytes key, value;
    struct bytes present_value; /* only with key_plan.keeps_present_values */
    int64_t lease;           /* the old version's lease; for UNDO_DELETE and UNDO_LEASE_HELD, the current version's */
    store_revision revision; /* the key's current mod revision; 0 if the key doesn't exist */
    int64_t growth_bytes;    /* how much the step adds to the size of all keys and values; may be negative */

    /* For Kubernetes. */
    int phase;                       /* steps with a lower number are applied first */
    bool cancels_deletion;           /* the current version is marked for deletion */
    bool is_unchecked;               /* a version can't be read */
    enum kubernetes_format format;   /* of that version */
    bool has_unknown_encryption_key; /* no current value is encrypted with the same key as the old value */
    struct bytes claim_key;          /* for a volume: its claim at the target revision, if that is known */
    const char *reason;              /* for UNDO_LEFT_OUT; a static string */
};

/* Why a run of the plan has stopped early. */
enum undo_stop {
    UNDO_STOP_REQUEST_FAILED, /* session_error has the reason */
    UNDO_STOP_OTHER_CLUSTER,  /* a transaction went to another cluster */
    UNDO_STOP_GUARD_CHANGED,  /* see key_plan.guard_key */
};

struct key_plan {
    /* Set by the caller, who zeroes the other fields. */
    struct bytes prefix;
    bool is_exact;              /* `prefix` is one key */
    const char *namespace_name; /* if not NULL, `prefix` is Kubernetes', and only this namespace is chosen */
    store_revision then;
    /* borrowed; the archived keys at the target revision `then`, or NULL to read them from the cluster */
    struct archived_keys *archived;
    const struct observer *observer; /* may be NULL */
    bool only_deleted;               /* keys that exist now stay as they are, unless Kubernetes is deleting them */
    bool includes_leased;            /* keys with a lease are changed like others */
    bool drops_leases;               /* re-create keys whose lease has expired, without a lease */
    bool keeps_present_values;
    bool is_import; /* the source is a dump, so `then` is 0 */

    /* The prefix of the Kubernetes API server whose keys are chosen; empty if there is none. */
    struct bytes api_prefix;
    struct bytes second_api_prefix; /* not empty if the chosen keys include those of several API servers */
    /* If this key isn't empty, each write is conditional on its having this mod revision. */
    struct bytes guard_key;
    store_revision guard_revision;

    uint64_t cluster_id;    /* of the cluster that the plan is for */
    store_revision now;     /* the revision at planning time */
    struct key_step *steps; /* in the order of their keys, except while they are applied */
    size_t count, capacity;
    uint64_t unchanged_count;
    uint64_t kept_change_count; /* Kubernetes' objects among those that differ from their old version */
    bool has_other_history;     /* the cluster has a key that contradicts the archived keys */
    struct arena arena;         /* keys and values */

    bool rehearses;      /* transactions are sent in a form that changes nothing */
    size_t done;         /* the number of steps applied or skipped so far */
    size_t txn_count;    /* that have succeeded */
    bool has_conflict;   /* a step has become UNDO_CONFLICT */
    enum undo_stop stop; /* valid after key_plan_run has failed */
};

/* Returns false if the step skips its key. */
bool key_step_writes(const struct key_step *step);
/* A step as an operation of a transaction. `op` points to one of the other fields, which borrow from the step. */
struct undo_operation {
    Etcdserverpb__RequestOp op;
    Etcdserverpb__PutRequest put;
    Etcdserverpb__DeleteRangeRequest delete;
};
void key_step_operation(const struct key_step *step, struct undo_operation *out);
/* Returns the number of steps that don't skip their key. */
size_t key_plan_change_count(const struct key_plan *plan);

/* Computes the steps. Returns false if a request fails; see session_error. If the keys turn out to include Kubernetes',
   it sets plan->api_prefix, and leaves no steps. */
bool key_plan_build(struct key_plan *plan, struct session *session);

/*
 * The parts of key_plan_build, for a caller that chooses the keys itself. `then` and `now` are a key's old and current
 * versions. A version is NULL if the key didn't exist at that revision, and at least one isn't. A returned step is valid
 * until the next one is added.
 */

/* Adds a step that reverts the key, if the versions differ. Otherwise returns NULL. */
struct key_step *key_plan_key(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now);
/* Like key_plan_key, but obeys plan->only_deleted. */
void key_plan_ordinary_key(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now);
/* Adds a step that only lists the key. */
struct key_step *key_plan_list(struct key_plan *plan, struct bytes key, enum undo_action action);
/* Sets api_prefix, or second_api_prefix, if either version of a key shows that an API server uses that prefix. One of the
   two may be NULL. Keys must come in order. */
void key_plan_notice_kubernetes(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now);
/* Sets has_other_history if the two versions can't belong to one history. */
void key_plan_compare_histories(struct key_plan *plan, const Mvccpb__KeyValue *then, const Mvccpb__KeyValue *now);
/* This comes last. Returns false if a request fails. */
bool key_plan_check_leases(struct key_plan *plan, struct session *session);
/* Returns a copy that lives as long as the plan. */
struct bytes key_plan_copy(struct key_plan *plan, struct bytes bytes);
/* Frees the steps, but not the archived keys. */
void key_plan_free(struct key_plan *plan);

void key_plan_sort_by_key(struct key_plan *plan);
/* Puts the steps into the order in which they must be applied. */
void key_plan_sort_for_writing(struct key_plan *plan);
/* Applies or rehearses all steps. A step that has to be skipped gets another action. Returns false if it has stopped
   early; plan->stop says why. */
bool key_plan_run(struct key_plan *plan, struct session *session, bool rehearses);

#endif
