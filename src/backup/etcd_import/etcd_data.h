/*
 * etcd_data.h - reads etcd's data as snapshot chunks, from a backup or from the data directory of a stopped member.
 * A data directory consists of a database and a WAL, which may have newer entries (etcd_replay.h).
 */
#ifndef CORACLE_BACKUP_ETCD_IMPORT_ETCD_DATA_H
#define CORACLE_BACKUP_ETCD_IMPORT_ETCD_DATA_H

#include "backup/offline_log.h"
#include "etcd_files/etcd_db.h"

/* Returns the path of the database: `path` itself, or a file below that directory. The caller frees it with mem_free.
   Returns NULL if there is no etcd data. */
char *etcd_data_find(const char *path);

/* Returns true if this is the data directory of an etcd, and not that of a node. */
bool etcd_data_is_directory(const char *path);

/* Reads the database at a path from etcd_data_find, like etcd_replay if it has a WAL, and otherwise like
   etcd_db_read_with. The message in `text` names the file. Returns ERR_LOCKED if a running etcd has the database open,
   and ERR_NO_FILE if a data directory has no WAL. */
enum error etcd_data_read(const char *database, const struct etcd_db_options *options, snapshot_chunk_consumer *consume,
                          void *user, uint64_t *size_bytes, uint64_t *rejected_count,
                          char text[static ERROR_TEXT_BYTES]);

/* Reads a backup from `etcdctl snapshot save`, like etcd_db_read. Returns ERR_CORRUPT_FILE if the file has
   no SHA-256, since a member's database can't be told from a backup that has lost its end. The message in `text` names
   the file. */
enum error etcd_data_read_backup(const char *path, snapshot_chunk_consumer *consume, void *user,
                                 char text[static ERROR_TEXT_BYTES]);

/* Reads only the WAL of a data directory. Returns the same errors as etcd_data_read. */
enum error etcd_data_log_end(const char *data_dir, struct log_end *out, char text[static ERROR_TEXT_BYTES]);
/* Reads the members of a data directory (etcd_members.h). Returns the same errors as etcd_data_read. */
enum error etcd_data_members(const char *data_dir, struct configuration *out, char text[static ERROR_TEXT_BYTES]);

/* Returns true if this is a member's live database, copied without its WAL. The newest writes may then be missing. */
bool etcd_data_lacks_log(const char *database);

/* Rejects, in etcdutl's words, a database without a SHA-256, and a backup whose beginning is too corrupt to recognize.
   Returns the same errors as etcd_db_check_digest. A data directory passes. So does a recognizable backup in either
   format, which snapshot_file_read verifies. */
enum error etcd_data_check(const char *path, char text[static ERROR_TEXT_BYTES]);
/* Calls etcd_db_read_origin for the file. */
enum error etcd_data_read_origin(const char *database, struct snapshot_header *out, char text[static ERROR_TEXT_BYTES]);
/* Describes the file, like etcd_db_describe. */
enum error etcd_data_describe(const char *database, struct etcd_db_status *out, char text[static ERROR_TEXT_BYTES]);

#endif
