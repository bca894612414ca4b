/*
 * survivors.h - decides with whose data a cluster continues after it has lost its quorum. Pure.
 *
 * The plan of `coracle recover`, the checks of `--run`, and the command that a stuck node names all come from here.
 * They differ only in how they find the survivors.
 *
 * The newest log wins, since it has every committed entry that any other has (Raft dissertation §3.6.1). That may be a
 * witness's log. A witness keeps all that an intact data member lacks (core/witness.c), so the two continue together.
 */
#ifndef CORACLE_REPLOG_RECOVERY_SURVIVORS_H
#define CORACLE_REPLOG_RECOVERY_SURVIVORS_H

#include "replog/configuration/configuration.h"

/* All zero for a member whose data wasn't found. */
struct survivor {
    raft_term last_term;
    raft_index last_index;
    raft_index members_index; /* of the newest configuration that it knows; 0 if that is unknown */
    bool is_recovering;       /* it may have lost entries that it had acknowledged */
    bool is_corrupt;          /* its files may hold more than its node can read */
    bool is_diverged;
    bool is_removed;  /* it believes that it was removed, and so doesn't vote */
    bool lacks_state; /* it is a witness, and has dropped entries that its snapshot doesn't cover */
    bool is_gone;     /* its files can be read, but its node will never run again */
};

enum recovery_way {
    RECOVERY_NEEDS_BACKUP, /* no survivor has usable data */
    RECOVERY_RESTORES,     /* all members are restored from the files of the source */
    RECOVERY_CONTINUES,    /* the source continues with its files: `coracle recover --run` */
};

struct assessment {
    enum recovery_way way;
    uint32_t source;   /* the slot of the member whose data is used, unless a backup is needed */
    member_set voters; /* with RECOVERY_CONTINUES: the source, and a data member if the source is a witness */
    /* These survivors have entries or a configuration that the source lacks, and that can't be used. They can't follow
       the source, so the operator must give them up. */
    member_set ahead;
    bool loses_nothing; /* every acknowledged write has reached an intact survivor, and so the source */
};

/* `survivors` is indexed like members->items. Among equally good sources, one in `preferred` is chosen. */
struct assessment survivors_assess(const struct configuration *members, const struct survivor *survivors,
                                   member_set preferred);

/* Returns true if `a` has the newer log. */
bool survivor_is_newer(const struct survivor *a, const struct survivor *b);

#endif
