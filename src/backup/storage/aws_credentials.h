/*
 * aws_credentials.h - the process's AWS credentials, cached for all threads. aws_provider.h says where they come from.
 *
 * They are fetched again
 *   - when half of their lifetime has passed, but no earlier than 15 minutes before they expire;
 *   - when the profile's files have changed, which is checked once a second;
 *   - when a server has rejected them.
 *
 * A request that finds them due does the refresh; other threads go on with the old ones. If the refresh fails, the old
 * ones stay in use until they expire, and the refresh is repeated with pauses.
 */
#ifndef CORACLE_BACKUP_STORAGE_AWS_CREDENTIALS_H
#define CORACLE_BACKUP_STORAGE_AWS_CREDENTIALS_H

#include "backup/storage/aws_provider.h"

/* `now_ms` is the time since 1970, by the server's clock if that is known. Returns the errors of target.h. libcurl must
   be loaded. */
enum error aws_credentials_get(int64_t now_ms, struct aws_credentials *out, char *text);

/* Call this after a server has rejected `credentials`. Sets `are_new` if aws_credentials_get now has others.
   Returns the error if the refresh fails. */
enum error aws_credentials_replace(int64_t now_ms, const struct aws_credentials *credentials, bool *are_new,
                                   char *text);

#endif
