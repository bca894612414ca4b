/*
 * etcd_config_file.h - reads the file of etcd's --config-file, in YAML or in JSON (a subset of YAML).
 *
 * Each YAML key is the name of a flag. The TLS settings are in the sections client-transport-security and
 * peer-transport-security, under shorter names. Durations are numbers of nanoseconds, as in etcd, or strings such as
 * 5s.
 *
 * As in etcd, the case of a key makes no difference, merge keys ("<<") are expanded in place, and the last of several
 * equal keys counts. yaml_tree.h has the limits.
 */
#ifndef CORACLE_CLI_ETCD_ETCD_CONFIG_FILE_H
#define CORACLE_CLI_ETCD_ETCD_CONFIG_FILE_H

#include "base/bytes.h"
#include "cli/etcd/etcd_flags.h"

/* The value that the file has for one flag. */
struct etcd_file_value {
    char *text; /* lists are joined with commas; NULL if there is no value */
    char *from; /* the value's location, such as "etcd.yaml:12: peer-transport-security.cert-file" */
};

/* Fills `out`, which must be zeroed. The caller frees it with etcd_config_file_free, even after a failure. Appends one
   line per error to `problems`, and returns false if there is any. Each key that etcd ignores gets a line in
   `warnings`. */
bool etcd_config_file_parse(struct bytes text, const char *path, struct etcd_file_value out[static ETCD_FLAG_COUNT],
                            struct buffer *problems, struct buffer *warnings);
void etcd_config_file_free(struct etcd_file_value values[static ETCD_FLAG_COUNT]);

/* Parses an integer of YAML that is written as a float. Helm writes large numbers that way: 8.589934592e+09. */
bool etcd_config_file_parse_float(const char *text, int64_t *out);

#endif
