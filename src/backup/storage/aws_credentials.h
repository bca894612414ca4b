/*
 * Credentials are cached for all threads of the process. They are refreshed
 *   - when half of their lifetime has passed, but no earlier than 15 minutes before they expire;
 *   - when the profile's files have changed, which is checked once per second;
 *   - when a server has rejected them.
 *
 * The first request that finds a refresh due performs it, while other threads keep using the old credentials. If the
 * refresh fails, the old credentials stay in use until they expire, and the refresh is retried with backoff.
 */
#ifndef CORACLE_BACKUP_STORAGE_AWS_CREDENTIALS_H
#define CORACLE_BACKUP_STORAGE_AWS_CREDENTIALS_H

#include "backup/storage/aws_provider.h"

/* Returns the cached credentials, refreshing them if necessary. `now_ms` is the Unix time, by the server's clock if
   that is known. Returns the errors of target.h. libcurl must be loaded. */
enum error aws_credentials_get(int64_t now_ms, struct aws_credentials *out, char *text);

/* Call this after a server has rejected `credentials`. Sets *are_new if aws_credentials_get now returns different ones.
   Returns the error of a failed refresh. */
enum error aws_credentials_replace(int64_t now_ms, const struct aws_credentials *credentials, bool *are_new,
                                   char *text);

#endif
