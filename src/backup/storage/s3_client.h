/*
 * s3_client.h - sends signed requests to one bucket, with the timeouts and retries of s3_retry.h.
 *
 * aws_config.h provides the region and the endpoint, and aws_provider.h the credentials. Further settings, from the
 * environment or the profile:
 *
 *   AWS_CA_BUNDLE, ca_bundle
 *   AWS_S3_ADDRESSING_STYLE, s3.addressing_style   `virtual` puts the bucket in the host name, `path` in the path.
 *       `auto`, the default, is `virtual` for Amazon and `path` for other endpoints. As in AWS's tools, `path` is
 *       always used with an IP address, a bucket name that isn't a valid host name, or a dotted name with TLS.
 *
 * The signature covers the body's SHA-256, so the server rejects a truncated or modified upload. Uploads also have
 * Content-MD5, which Object Lock requires. If the local clock is wrong, requests are signed with the server's time.
 */
#ifndef CORACLE_BACKUP_STORAGE_S3_CLIENT_H
#define CORACLE_BACKUP_STORAGE_S3_CLIENT_H

#include "backup/storage/aws_config.h"
#include "backup/storage/storage.h"

#define S3_HEADER_BYTES 128u

struct s3_client;

struct s3_request {
    const char *method;
    const char *key;      /* the object key, which must need no escaping; "" addresses the bucket itself */
    const char *query;    /* NULL, or in canonical form: escaped, sorted by name, each parameter with '=' */
    bool only_if_new;     /* If-None-Match: * */
    const char *marker;   /* NULL, or a string to store in the new object's metadata */
    bool is_listing;      /* its first timeout allows for the slowest listing so far */
    int64_t retry_ms_min; /* retry for this long, even if the client's `retries` are shorter */

    struct storage_source *source; /* if not NULL, the body is `size_bytes` of this source, starting at `offset` */
    uint64_t offset, size_bytes;

    struct storage_sink *sink; /* if not NULL, receives the object; a retry resumes where the last attempt stopped */
    /* If not NULL, parses the body of a successful response. If it returns false, the request is retried. */
    bool (*accept)(void *user, struct bytes body);
    void *user;

    /* The response's ETag header, and the `marker` stored in the object's metadata. Each is "" if it is missing or too
       long. */
    char response_etag[S3_HEADER_BYTES], response_marker[S3_HEADER_BYTES];
};

/* Builds the URL of a bucket, whose name must not be empty. Returns ERR_CONFIG if the settings are invalid. */
enum error s3_bucket_address(const struct aws_config *config, const char *bucket, struct aws_url *out, char *text);

/* Doesn't use the network. The client is thread-safe, and keeps connections open for later requests. */
enum error s3_client_open(const char *bucket, struct storage_retries retries, struct s3_client **out, char *text);
void s3_client_close(struct s3_client *client);

/* Returns the errors of target.h, ERR_NO_FILE if there is no such object, and ERR_EXISTS if `only_if_new` fails. */
enum error s3_client_send(struct s3_client *client, struct s3_request *request, char *text);

#endif
