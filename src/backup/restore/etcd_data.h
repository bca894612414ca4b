/*
 * etcd_data.h - reads an etcd's data as the chunks of a snapshot, from a backup or from the directory of a stopped
 * member. A member writes its log to its database only ten times a second. So the log may have entries that the
 * database doesn't have yet; these are applied to it.
 */
#ifndef CORACLE_BACKUP_RESTORE_ETCD_DATA_H
#define CORACLE_BACKUP_RESTORE_ETCD_DATA_H

#include "etcd_files/etcd_db.h"

/* Returns the path of the database: `path` itself, or a file below that directory. The caller frees it (mem_free).
   Returns NULL if there is no etcd data. */
char *etcd_data_find(const char *path);

/* Reads a database at a path from etcd_data_find, like etcd_db_read. `text` names the file. Returns ERR_LOCKED if an
   etcd uses the database, and ERR_NO_FILE if the log of a member's directory is missing. */
enum error etcd_data_read(const char *database, snapshot_taker *consume, void *user, uint64_t *size_bytes,
                          char text[static ERROR_TEXT_BYTES]);

/* Returns true if this is a member's own database without its log, which may have had newer writes. */
bool etcd_data_lacks_log(const char *database);

/* Checks that an etcd backup is unchanged since it was saved. Returns the same errors as etcd_db_check_digest. */
enum error etcd_data_check(const char *path, char text[static ERROR_TEXT_BYTES]);
/* Describes the file, like etcd_db_describe. */
enum error etcd_data_describe(const char *database, struct etcd_db_status *out, char text[static ERROR_TEXT_BYTES]);

#endif
