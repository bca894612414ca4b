/*
 * sim_script.h - a scripted run of a cluster: one client, one step after the other, and images of the disks.
 *
 * sim_run.h draws everything from a seed. A script does the same steps each time, so that a sweep can repeat them with
 * one thing changed. An image holds the contents of all disks and the state of the checkers at one point in time. A run
 * can start from an image, with a disk corrupt before the start.
 */
#ifndef CORACLE_SIM_SWEEPS_SIM_SCRIPT_H
#define CORACLE_SIM_SWEEPS_SIM_SCRIPT_H

#include "test/sim/checks/sim_contents.h"
#include "test/sim/clients/sim_kv_client.h"
#include "test/sim/sim_cluster.h"

struct sim_script {
    struct sim_world world;
    struct sim_net network;
    struct sim_cluster cluster;
    struct sim_history history;
    uint32_t key_count;
    uint64_t last_value;

    struct sim_loop loop; /* of the client */
    struct net *net;
    struct sim_kv_client *kv_client;
    bool waiting;
    uint32_t operation;
    int status;             /* of the last response; 0 if there was none */
    struct buffer response; /* the last response to sim_script_post, as text that ends with a 0 */

    struct buffer said[SIM_NODES_MAX]; /* warnings and errors of each node, one per line */
    char cut_text[SIM_NODES_MAX][512]; /* the log fields of its last torn-tail truncation, or "" */
    /* See sim_script_fail_at and sim_script_crash_at. */
    uint64_t fail_at[SIM_NODES_MAX], fail_read_at[SIM_NODES_MAX], crash_at[SIM_NODES_MAX];
    bool all_lose_power;
    uint64_t power_losses;
    /* If a node was killed by its disk's crash (sim_cluster.h, crash_is_kill) and started again, its power fails after
       this time. 0: never. */
    time_ns cut_after_kill;
    time_ns cut_at; /* 0 if no power loss is planned */

    unsigned ended[SIM_NODES_MAX];     /* how often it exited on its own, or failed to start */
    char end_text[SIM_NODES_MAX][512]; /* the message of the last exit */
    bool bad_end;                      /* a node exited with code 0 or without a message */
    char text[1024];                   /* the first problem, or "" */
};

/* Sets limits and times for short runs: a small log, an election within a quarter of a second, no automatic
   snapshots. */
void sim_script_config(struct server_config *config);

/* All nodes are down at first, with empty disks. */
void sim_script_begin(struct sim_script *script, uint64_t seed, const struct server_config *config,
                      unsigned node_count);
void sim_script_end(struct sim_script *script);

void sim_script_start_all(struct sim_script *script);
void sim_script_run(struct sim_script *script, time_ns duration);
/* Runs until a leader serves. With `all`, also until all nodes that should run have recovered and applied the same
   entries. Returns false after `limit`. */
bool sim_script_settle(struct sim_script *script, bool all, time_ns limit);

/* Makes the node's disk operation with this number fail, counted from its first start. `reads` selects the counter of
   read-only operations (sim_disk.h). */
void sim_script_fail_at(struct sim_script *script, unsigned node, uint64_t number, bool reads);
/* Cuts the node's power at this disk operation. With `all`, all nodes lose power. */
void sim_script_crash_at(struct sim_script *script, unsigned node, uint64_t number, bool all);

/* Makes the client send to this node, and with `only` to no other. */
void sim_script_use_node(struct sim_script *script, unsigned node, bool only);
/* These send one operation and wait for the response. A put writes a new value. They return false if the outcome is
   unknown or the operation was rejected. */
bool sim_script_put(struct sim_script *script, uint32_t key, size_t value_bytes);
bool sim_script_get(struct sim_script *script, uint32_t key);
bool sim_script_delete(struct sim_script *script, uint32_t key);
/* Sends any other request. It is retried while the response is a retryable error. */
void sim_script_post(struct sim_script *script, const char *path, const char *body);
/* Waits for the response to sim_script_post. Returns its status, or 0 if there was none. */
int sim_script_await(struct sim_script *script);
/* Makes the node create a snapshot, and waits until it is durable. Returns false on timeout. */
bool sim_script_snapshot(struct sim_script *script, unsigned node);

/* Reads every key through every running node, then checks stores, history and checkers. Returns false, with the reason
   in `text`, if something is wrong. */
bool sim_script_check(struct sim_script *script);
/* Stores the text if it is the first problem. Returns false. */
bool sim_script_fail(struct sim_script *script, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* ---- images ---- */

struct sim_image_file {
    char *path;
    uint8_t *data;
    size_t size;
    uint64_t identity; /* as disk_identity returns it */
};

struct sim_image_disk {
    struct sim_image_file *files;
    uint32_t count, capacity;
};

struct sim_image {
    unsigned node_count;
    struct sim_image_disk disks[SIM_NODES_MAX];
    struct sim_history history;
    struct sim_checker checker;
    uint32_t key_count;
    uint64_t last_value;
};

/* Copies the contents of the devices. The cluster must be at rest. */
void sim_image_take(struct sim_image *image, const struct sim_script *script);
void sim_image_free(struct sim_image *image);
/* Starts a run with these disks. The nodes are down, and the checker knows them. */
void sim_image_begin(const struct sim_image *image, struct sim_script *script, uint64_t seed,
                     const struct server_config *config);
/* Replaces the disk of a node, which must be down, by the one in the image. Also restores what the checker knew about
   the node. */
void sim_image_load(const struct sim_image *image, struct sim_script *script, unsigned node);
/* Returns the node's file whose path begins with `prefix`; the last one by name if there are several. Returns NULL if
   there is none. */
const struct sim_image_file *sim_image_find(const struct sim_image *image, unsigned node, const char *prefix);
/* Overwrites bytes in a file of a node, which must be down. */
void sim_script_overwrite(struct sim_script *script, unsigned node, const char *path, uint64_t offset, const void *data,
                          size_t size);

#endif
