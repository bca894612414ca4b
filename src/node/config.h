/*
 * config.h - the values of one node's settings. config_read.h reads them, and config_check.h tries what they name.
 * (Config)
 *
 * A setting is a row of the table in settings.c: the name of its JSON field, its flag, its allowed values, its default,
 * its meaning. A flag replaces the environment variable, which replaces the value in the file of --config-file, which
 * replaces the default. The environment variable of --some-flag is CORACLE_SOME_FLAG. NODE_ID, CLUSTER_CONFIG_PATH and
 * RUNNING_IN_K8S_ENV are also read. systemd's STATE_DIRECTORY only replaces the default of data_dir.
 *
 * All problems are found at once. Each one is a line:
 *
 *     field: what is wrong (value, from where); what to do
 *
 * Durations are whole milliseconds; sizes are bytes, or take KiB, MiB, GiB.
 *
 * If a path exists as a directory, or ends in a slash, our file is made inside it. Otherwise the path is the file. This
 * rule holds for the log's metadata and the raft state. The paths of the log and of the snapshots are directories.
 * Reading the settings creates nothing.
 */
#ifndef CORACLE_NODE_CONFIG_H
#define CORACLE_NODE_CONFIG_H

#include "base/bytes.h"
#include "base/types.h"
#include "node/settings.h"

enum config_source { CONFIG_DEFAULT, CONFIG_FILE, CONFIG_ENVIRONMENT, CONFIG_FLAG, CONFIG_DERIVED };

struct setting_value {
    char *text; /* as it was given, owned; NULL if it isn't set */
    /* The value, unless it is a text or a path. For a choice, its place in the list. For the compaction's retention,
       milliseconds or revisions. */
    uint64_t number;
    bool valid; /* by itself, without the other settings */
    enum config_source source;
    char origin[72]; /* for people: "--api-port", "CORACLE_API_PORT", "config.json", "default" */
};

struct config {
    struct setting_value values[SETTING_COUNT];
    /* The paths by the rule above, owned; config_load fills them in. */
    char *log_directory;
    char *log_metadata_file;
    char *raft_state_file;
    char *snapshot_directory;
    char *lock_file;                         /* next to the raft state, which says who this node is */
    struct buffer warnings;                  /* lines about unusual settings that aren't wrong, each ended by '\n' */
    struct buffer given;                     /* for the log: lines of name=value for the settings that aren't
                                                defaults */
    bool print_config, check, help, version; /* flags that ask for something other than to serve */
};

/* Frees the values. config_load fills them in. */
void config_free(struct config *config);

static inline const char *config_text(const struct config *config, enum setting_id id)
{
    return config->values[id].text;
}
static inline uint64_t config_number(const struct config *config, enum setting_id id)
{
    return config->values[id].number;
}

/* Replaces a value by a copy of `text`. `origin` says for people where it comes from. */
void config_set(struct config *config, enum setting_id id, const char *text, enum config_source source,
                const char *origin);
/* Sets a setting that has its default to a value that follows from something else. `origin` says from what. */
void config_derive_number(struct config *config, enum setting_id id, uint64_t number, const char *origin);

/* Returns the field's name in JSON, with which its problems begin. */
const char *config_field(enum setting_id id);

/* Appends a line to the problems. */
void config_add_problem(struct buffer *problems, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Appends a problem's line: "field: what (value, from origin); remedy". A missing value is "(not set)". */
void config_problem(const struct config *config, struct buffer *problems, enum setting_id id, const char *what,
                    const char *remedy);

/* Appends a line to the warnings. */
void config_warn(struct config *config, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Adds a pair to `given`. config_load has added the settings that it read. */
void config_record_given(struct config *config, const char *name, const char *value);

/* Returns the directory with the data of a node that was given `directory`: its member/, as in etcd. The caller owns
   the path. */
char *config_data_directory(const char *directory);

bool config_is_directory(const char *path);
/* Resolves a path by the rule above; owned by the caller. */
char *config_resolve_path(const char *path, const char *file_name);

#endif
