/*
 * dump.h - keys and values that were read from a file or a directory, as the source of an import.
 *
 * A reader takes all of its input, or fails. An import may delete what its source lacks, so a source that is cut off, or
 * only partly readable, must never look like a smaller one. No message quotes a value, which might be a secret.
 */
#ifndef CORACLE_DUMP_DUMP_H
#define CORACLE_DUMP_DUMP_H

#include "base/arena.h"
#include "base/bytes.h"
#include "dump/litter.h"

/* The limit for a JSON file, and for all names and files of a directory. */
#define DUMP_BYTES_MAX ((size_t)2 << 30)
/* The limit for the objects, arrays, strings and numbers of a JSON file. A key takes three to seven. */
#define DUMP_JSON_VALUES_MAX 16000000u
/* The limit for one file of a directory. No cluster accepts a larger value. */
#define DUMP_FILE_BYTES_MAX ((size_t)64 << 20)
/* What a file or a directory counts for beside its name and content. */
#define DUMP_ENTRY_COST_BYTES 256u
#define DUMP_SPECIAL_FILE_TEXT "it is neither a file nor a directory"

struct dump_entry {
    struct bytes key, value;
    const char *file, *place; /* for messages: a file of a directory, and a setting in a file; either may be NULL */
    bool is_leaf;             /* a setting of JSON or YAML, where a name has either a value or further settings */
};

/* A file or a directory that was left out. For a directory, the path and the key end in a slash. */
struct dump_omission {
    enum litter_kind kind;
    const char *path; /* begins with the path that the reader was given */
    struct bytes key; /* that it would have had */
};

/* A zeroed struct is an empty dump. */
struct dump {
    struct dump_entry *entries; /* after a successful read, in the order of their keys, each key once */
    size_t count, capacity;
    uint64_t leased_count;  /* keys with a lease, which aren't among the entries */
    uint64_t lock_count;    /* Consul's locks and semaphores, which aren't either */
    uint64_t folder_count;  /* Consul's empty keys that end in a slash; they aren't among the entries either */
    uint64_t flagged_count; /* entries for which Consul had flags, which a key can't have here */
    struct bytes prefix;    /* what `coracle export` was asked for; empty for other sources */
    bool is_json_dump;      /* dump_read_json has recognized the format, even if an entry then failed */
    struct dump_omission *omissions;
    size_t omission_count, omission_capacity;
    struct arena arena; /* keys and values */
};

/* The functions that return a bool append the reason for a failure to `problem`. The caller frees the dump either way. */

/* Reads the output of `coracle export`, `etcdctl get -w json` or `consul kv export`. */
bool dump_read_json(struct bytes text, struct dump *dump, struct buffer *problem);

struct dump_directory_options {
    struct bytes prefix;
    bool takes_all_files;          /* litter (litter.h) is read, too */
    bool expands;                  /* a file of settings (settings.h) gives a key for each, in place of its own */
    char *const *secret_variables; /* the names that `git` doesn't inherit, followed by NULL */
};

/* Reads each file below `path` as the value of the prefix plus the file's relative path. Leaves out litter, and all that
   is named .git. Follows links, but fails if one leads out of the directory, or into .git. */
bool dump_read_directory(const char *path, const struct dump_directory_options *options, struct dump *dump,
                         struct buffer *problem);

/* Replaces the beginning `from` of each key with `to`, which may be equal. Fails if a key doesn't begin with `from`. */
bool dump_move(struct dump *dump, struct bytes from, struct bytes to, struct buffer *problem);

/* These search a sorted dump for this key, or for the first one that begins with `prefix`. They return NULL if there is
   none. */
const struct dump_entry *dump_find(const struct dump *dump, struct bytes key);
const struct dump_entry *dump_find_prefix(const struct dump *dump, struct bytes prefix);

/* Fails if a setting of `layer` would stay beside one of `dump` that it may be meant to replace: a.b beside a/b, or the
   leaf a beside a/b, in either order. Programs disagree on what these mean. Both are sorted. */
bool dump_check_layer(const struct dump *dump, const struct dump *layer, struct buffer *problem);

/* Adds all of `layer` to `dump`. Of two entries with one key, the layer's stays. Both are sorted, and so is the result.
   Leaves `layer` empty. */
void dump_overlay(struct dump *dump, struct dump *layer);

void dump_free(struct dump *dump);

/* For the readers. dump_add copies the key and the value, and returns an entry that is valid until the next call.
   dump_sort comes last, and fails if a key occurs twice. */
struct dump_entry *dump_add(struct dump *dump, struct bytes key, struct bytes value);
bool dump_sort(struct dump *dump, struct buffer *problem);

#endif
