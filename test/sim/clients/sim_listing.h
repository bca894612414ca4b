/*
 * sim_listing.h - lists a range of keys as Kubernetes does before it watches: in pages, all at the revision of the
 * first page.
 *
 * Each page is compared with the state at that revision (sim_changes.h): the keys and their order, their versions and
 * values, the total number of keys, and whether more follow. Pages may come from different nodes, and some reads are
 * serializable.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_LISTING_H
#define CORACLE_SIM_CLIENTS_SIM_LISTING_H

#include "test/sim/checks/sim_changes.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/clients/sim_caller.h"

/* Gets the revision that was listed, or 0 if the listing failed, for example because a node failed or the revision was
   compacted. */
typedef void sim_listed(void *user, store_revision revision);

/* All zeros before the first listing. */
struct sim_listing {
    struct sim_caller *caller;   /* borrowed, like the next two */
    struct sim_checker *checker; /* receives violations */
    const struct sim_changes *changes;
    sim_listed *done;
    void *user;
    struct sim_call call;
    struct buffer key;      /* where the next page begins */
    struct bytes range_end; /* static, not copied */
    bool keys_only;
    store_revision revision; /* of all pages; 0 before the first page */
    bool known;              /* `expected` is set: the state at this revision */
    struct sim_change *expected;
    uint32_t expected_count, received;
};

/* No listing may be in flight. The caller must have set caller, checker and changes. `done` may start the next
   listing. */
void sim_listing_begin(struct sim_listing *listing, struct bytes key, struct bytes range_end, sim_listed *done,
                       void *user);
void sim_listing_free(struct sim_listing *listing);

#endif
