/*
 * own_files.h - tells a member's files from other people's by their names.
 */
#ifndef CORACLE_REPLOG_RECOVERY_OWN_FILES_H
#define CORACLE_REPLOG_RECOVERY_OWN_FILES_H

#include <stdbool.h>

/* Returns true if a member with the default paths gives this name to one of its files, including temporary and
   quarantined ones. */
bool own_files_include(const char *name);

/* Returns the name that a file had before it was quarantined as corrupt, or else `name`. The caller frees it. */
char *own_files_original_name(const char *name);

/* Returns true for the name of a WAL segment or a snapshot. */
bool own_files_is_data(const char *name);

#endif
