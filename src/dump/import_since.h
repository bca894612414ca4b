/*
 * import_since.h - checks that the keys of a plan are still those of an earlier revision, at which a plan was reviewed.
 *
 * This covers the time up to the plan. import_write.h covers the rest.
 */
#ifndef CORACLE_DUMP_IMPORT_SINCE_H
#define CORACLE_DUMP_IMPORT_SINCE_H

#include "dump/import_plan.h"

enum import_since {
    IMPORT_SINCE_UNCHANGED,
    IMPORT_SINCE_CHANGED, /* a key without a lease was put or deleted; see plan->conflict_key */
    IMPORT_SINCE_COMPACTED,
    IMPORT_SINCE_FUTURE,
    IMPORT_SINCE_FAILED, /* session_error has the reason */
};

enum import_since import_since_check(struct import_plan *plan, struct session *session, store_revision since);

#endif
