/*
 * recover_survey.h - finds out what is left of a cluster: asks its nodes, and reads data directories. Nothing is changed.
 *
 * A log is newer than another one if its last entry has a higher term, or the same term and a higher index. The newest log
 * has every committed entry that any of the others has (Raft dissertation §3.6.1). The list of members is that of the newest
 * log.
 *
 * A node without a leader may not know the newest password. So a node that doesn't tell its status is asked for its metrics, which
 * need no user. They say how new its log is, but not who the members are.
 *
 * A member was wiped if its node has restarted without data. That node may wait for the others, have an identity but no log, or
 * have bootstrapped a cluster of its own. So the caller may have to choose among clusters, and survey again.
 */
#ifndef CORACLE_CLI_BACKUP_RECOVER_SURVEY_H
#define CORACLE_CLI_BACKUP_RECOVER_SURVEY_H

#include "cli/remote.h"
#include "node/config.h"
#include "replog/cluster/configuration.h"

#define SURVEY_NOTE_BYTES 200u

/* The survey's findings about one member. */
struct sighting {
    member_id member;
    bool responded;  /* its node runs, and has told what it has */
    char *directory; /* its --data-dir, if its files were read; owned */
    bool recovering; /* it has lost something, and doesn't vote */
    bool corrupt;    /* some of its files can't be read */
    bool diverged;
    bool is_wiped;    /* its node has restarted without data; only for a member that wasn't seen */
    bool is_empty;    /* no key was ever written */
    bool lacks_state; /* a witness that has dropped entries which its snapshot doesn't have */
    raft_term last_term;
    raft_index last_index, commit_index;
    uint64_t revision;            /* 0 if it isn't known */
    bool is_gone;                 /* for good; the caller sets this */
    char note[SURVEY_NOTE_BYTES]; /* why it gave no answer; may be empty */
};

/* A node that was found, in whatever cluster. */
struct found_node {
    char name[NODE_ID_BYTES_MAX + 1];
    uint64_t cluster_id; /* 0 if it has no data */
    bool is_empty;
};

/* Begins with all zeros, except that the caller may set cluster_id. */
struct survey {
    uint64_t cluster_id;          /* of the first node with data; 0 if there is none */
    bool is_mixed;                /* something belongs to another cluster */
    struct configuration members; /* empty if nothing was found */
    struct sighting lister;       /* the position of the log that `members` comes from */
    struct sighting newest;       /* the position of the newest log */
    bool has_quorum;              /* a node knows a leader, and reaches a majority */
    struct sighting sightings[2 * MEMBERS_MAX];
    uint32_t sighting_count;
    struct found_node *nodes;
    size_t node_count, node_capacity;
    struct buffer problems; /* a line for each directory or endpoint that told nothing */
};

/* Reads the files that `config` names. */
void survey_read_files(struct survey *survey, const struct config *config);
/* Asks the endpoints, and then the other members. `listed` has the addresses for clients of members whose own ones aren't
   known, and may be empty. Returns false after printing what is wrong with the options. */
bool survey_query(struct survey *survey, const struct remote_options *options, const struct configuration *listed);
/* Call it last. Sets is_wiped for the members whose nodes were only found without data, or in another cluster. */
void survey_mark_wiped(struct survey *survey);
/* Returns what is known of the member at this position of `members`, which may be nothing. */
struct sighting *survey_member(struct survey *survey, uint32_t position);
void survey_free(struct survey *survey);

static inline bool sighting_is_seen(const struct sighting *sighting)
{
    return sighting->responded || sighting->directory != NULL;
}
static inline bool sighting_is_newer(const struct sighting *a, const struct sighting *b)
{
    return a->last_term != b->last_term ? a->last_term > b->last_term : a->last_index > b->last_index;
}

#endif
