/*
 * recover_survey.h - finds what is left of a cluster, by querying its nodes and reading data directories. Nothing is
 * modified.
 *
 * The member list is taken from the newest log. replog/recovery/survivors.h assesses the result.
 *
 * A member is wiped if its node has restarted without data. That node might be waiting for the others, have an identity
 * but no log, or have bootstrapped a new cluster. In the last case the survey finds several clusters, and the caller
 * must choose one and survey again.
 */
#ifndef CORACLE_CLI_BACKUP_RECOVER_SURVEY_H
#define CORACLE_CLI_BACKUP_RECOVER_SURVEY_H

#include "cli/remote.h"
#include "node/config.h"
#include "replog/recovery/survivors.h"

#define SURVEY_NOTE_BYTES 200u

/* What the survey found out about one member. */
struct sighting {
    member_id member;
    bool responded;       /* the member's node is running, and reported its log position */
    bool denied;          /* a node runs at the member's address, but didn't accept the credentials */
    char *directory;      /* the node's --data-dir, if its files were read; owned */
    struct survivor data; /* the caller sets is_gone */
    /* The member's data wasn't found, and its node has restarted without data or now belongs to another cluster. */
    bool is_wiped;
    bool is_empty; /* no key was ever written */
    raft_index commit_index;
    uint64_t revision;            /* 0 if it isn't known */
    char note[SURVEY_NOTE_BYTES]; /* why the node didn't respond; may be empty */
};

static inline bool sighting_is_running(const struct sighting *sighting)
{
    return sighting->responded || sighting->denied;
}

/* A node that the survey found. It might belong to another cluster, or to none. */
struct found_node {
    char name[NODE_ID_BYTES_MAX + 1];
    uint64_t cluster_id; /* 0 if it has no data */
    bool is_empty;
};

/* Initialize to zero. Setting cluster_id beforehand restricts the survey to that cluster. */
struct survey {
    uint64_t cluster_id;          /* the cluster of the first node found with data; 0 if there is none */
    bool is_mixed;                /* a node or directory of another cluster was found */
    struct configuration members; /* empty if nothing was found */
    struct sighting lister;       /* the position of the log that `members` comes from */
    struct sighting newest;       /* the position of the newest log */
    bool has_quorum;              /* some node reports a leader, and can reach a majority */
    struct sighting sightings[2 * MEMBERS_MAX];
    uint32_t sighting_count;
    struct found_node *nodes;
    size_t node_count, node_capacity;
    struct buffer problems; /* one line for each unusable directory or endpoint */
};

/* Reads the data files of the node with these settings, and adds the result to the survey. */
void survey_read_files(struct survey *survey, const struct config *config);
/* Queries the endpoints, and then the other members. If a member's client address is unknown, it is taken from the
   member list `listed`, which may be empty. If the connection flags are invalid, prints the error and returns false. */
bool survey_query(struct survey *survey, const struct remote_options *options, const struct configuration *listed);
/* Sets is_wiped for each member whose data wasn't found, and whose node is now empty or in another cluster. Call it
   after all reads and queries. */
void survey_mark_wiped(struct survey *survey);
/* Returns the sighting of the member at this index of `members`. It is blank if the member wasn't found. */
struct sighting *survey_member(struct survey *survey, uint32_t position);
void survey_free(struct survey *survey);

static inline bool sighting_is_seen(const struct sighting *sighting)
{
    return sighting->responded || sighting->directory != NULL;
}

#endif
