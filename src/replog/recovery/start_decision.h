/*
 * start_decision.h - decides what a node does with its files: from what they are, what its settings say, and what the
 * operator asks for. Pure.
 *
 * This is the only such decision. A starting member asks with all the facts (startup_recovery.h). `serve`, `etcd`, a pod,
 * `--init` and a restore ask earlier, before they create a file (node/data_dir.h). What only peers can tell is decided
 * later: whether a pod bootstraps (node/pod.h), and whether a sole voter is really alone (join/lone_claim.h).
 *
 * Each fact is derived from the files, and none is stored for this purpose, so the files of any release have them all.
 * test/unit/replog/test_start_decision.c has the table of all combinations.
 */
#ifndef CORACLE_REPLOG_RECOVERY_START_DECISION_H
#define CORACLE_REPLOG_RECOVERY_START_DECISION_H

#include "replog/recovery/inspection.h"

enum start_files {
    FILES_NONE,
    FILES_UNREADABLE,      /* for lack of permission, after an I/O error, or in the format of a later release */
    FILES_PARTIAL_RESTORE, /* a restore has begun, and not completed */
    FILES_IDENTITY_LOST,   /* neither the raft state nor its copy can be read */
    /* The node has started, but hasn't entered a cluster. */
    FILES_LISTENING,     /* before it creates one alone */
    FILES_BOOTSTRAPPING, /* with other initial members */
    FILES_JOINING,
    FILES_REJOINING, /* after it has lost its identity; its old log may still be there */
    /* The files list the members of a cluster. */
    FILES_RESTORED, /* one of several restored members, which don't know each other's keys yet */
    FILES_RESTORED_WITHOUT_SNAPSHOT,
    FILES_MEMBER,
    FILES_REMOVED,
    FILES_DISPUTED,
    FILES_COUNT
};

enum start_origin {
    ORIGIN_UNKNOWN, /* the node has never run on these files, or its file system can't identify one */
    ORIGIN_OWN,
    ORIGIN_CLEAN_COPY, /* made after a clean stop */
    ORIGIN_LIVE_COPY,  /* made while it ran, or marked as rolled back; until the member has caught up or led */
    ORIGIN_COUNT
};

/* Whom the files list beside this node. */
enum start_company {
    COMPANY_VOTERS,
    COMPANY_LEARNERS, /* only these, and no member was ever removed */
    COMPANY_REMOVED,  /* no other voter, but the cluster has had more members */
    COMPANY_NEVER,    /* it has always been alone */
    COMPANY_NOT_YET,  /* the same, and its configuration is still the one that it was created with */
    COMPANY_COUNT
};

enum start_settings {
    SETTINGS_LONE,      /* they name no other node */
    SETTINGS_LIST,      /* flags list the initial members, and may be older than the cluster's growth */
    SETTINGS_LIST_FILE, /* a file lists them, which an operator has written for all nodes */
    SETTINGS_JOIN,
    SETTINGS_COUNT
};

/* The name in the settings, compared with the one in the files. */
enum start_name { OWN_NAME, NEW_NAME, OTHER_NODES_NAME, START_NAME_COUNT };

enum start_request {
    REQUEST_START,           /* a lone node must have a store already (cli/run/lone_store.h) */
    REQUEST_START_OR_CREATE, /* for experiments, and for installers that can't tell a first start from another */
    REQUEST_FORK,            /* like the former, but a member forks (fork.h) */
    REQUEST_INIT,
    REQUEST_RESTORE,
    START_REQUEST_COUNT
};

struct start_facts {
    enum start_files files;
    enum start_origin origin;
    enum start_company company;
    enum start_settings settings;
    enum start_name name;
    enum start_request request;
    bool is_pod;
    bool is_in_memory; /* the files would be on tmpfs */
};

enum start_decision {
    START_CREATE, /* a cluster of one */
    START_ENTER,  /* bootstrap with the others, or join them */
    START_REJOIN, /* enter a cluster that exists, and never bootstrap one */
    START_RESUME,
    START_LISTEN_AND_RESUME, /* a copy may be from before the other members joined */
    START_FORK,
    START_STAY_OUT,
    START_RESTORE,

    REJECT_UNREADABLE,
    REJECT_PARTIAL_RESTORE,
    REJECT_NO_STORE,
    REJECT_HAS_FILES,
    REJECT_INIT_WITH_OTHERS,
    REJECT_IN_MEMORY,
    REJECT_IDENTITY_LOST,
    REJECT_OTHER_NODE,
    REJECT_WAS_JOINING,
    REJECT_WAS_BOOTSTRAPPING,
    REJECT_COPIED_SINGLE_NODE,
    REJECT_SINGLE_NODE_IN_LIST,
    REJECT_NO_SNAPSHOT,
    START_DECISION_COUNT
};

enum start_decision start_decide(const struct start_facts *facts);

/* ---- the facts ---- */

/* These take the results of inspect_identity. */
enum start_files start_files_of(const struct identity_verdict *verdict, const struct raft_state *state);
enum start_origin start_origin_of(const struct identity_verdict *verdict, const struct raft_state *state);
enum start_company start_company_of(const struct raft_state *state);
/* `listed` are the members in the settings. */
enum start_name start_name_of(const struct raft_state *state, const char *node_id, const struct configuration *listed);
enum start_settings start_settings_of(const struct configuration *listed, bool is_from_file);

/* Returns true if the files hold nothing that a cluster could need, and no failed restore. */
bool start_files_are_empty(enum start_files files);
/* Returns true if the node takes its members from the files, or would if it could read them. */
bool start_files_list_members(enum start_files files);

#endif
