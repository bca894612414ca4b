/*
 * s3_client.h - signed requests to one bucket, with timeouts and a few retries.
 *
 * aws_config.h has the region and the endpoint, and aws_credentials.h the credentials. Further settings, as a variable or
 * in the profile:
 *
 *   AWS_CA_BUNDLE, ca_bundle
 *   AWS_S3_ADDRESSING_STYLE, s3.addressing_style   `virtual` puts the bucket into the host name, and `path` into the path.
 *       `auto`, the default, is `virtual` for Amazon and `path` for other endpoints. As in AWS's tools, the path is
 *       always used with an IP address, a bucket name that is no host name, or a dotted name and TLS.
 *
 * The signature covers the body's SHA-256, so a server rejects an upload that was cut or changed. Uploads also have
 * Content-MD5, which Object Lock demands. If this machine's clock is wrong, requests are signed with the server's time.
 */
#ifndef CORACLE_BACKUP_STORAGE_S3_CLIENT_H
#define CORACLE_BACKUP_STORAGE_S3_CLIENT_H

#include "backup/storage/aws_config.h"
#include "backup/storage/storage.h"

#define S3_HEADER_BYTES 128u

struct s3_client;

struct s3_request {
    const char *method;
    const char *key;    /* needs no escapes; "" for the bucket */
    const char *query;  /* NULL, or as it is signed: escaped, in the order of the names, each with '=' */
    bool only_if_new;   /* If-None-Match: * */
    const char *marker; /* NULL, or a text that the new object keeps as metadata */

    struct storage_source *source; /* NULL, or the body is `size_bytes` of it, from `offset` on */
    uint64_t offset, size_bytes;

    struct storage_sink *sink; /* NULL, or takes the object. A retry goes on where the last attempt ended */
    /* NULL, or reads a successful response's body. If it returns false, the request is sent again. */
    bool (*accept)(void *user, struct bytes body);
    void *user;

    /* The headers of the response; "" if they are missing or too long. */
    char response_etag[S3_HEADER_BYTES], response_marker[S3_HEADER_BYTES];
};

/* Finds the URL of a bucket, whose name isn't empty. ERR_CONFIG if the settings are invalid. */
enum error s3_bucket_address(const struct aws_config *config, const char *bucket, struct aws_url *out, char *text);

/* Uses no network. Several threads may send requests at once; each connection is kept for later requests. */
enum error s3_client_open(const char *bucket, struct s3_client **out, char *text);
void s3_client_close(struct s3_client *client);

/* Returns the errors of target.h, ERR_NO_FILE if there is no such object, and ERR_EXISTS if `only_if_new` fails. */
enum error s3_client_send(struct s3_client *client, struct s3_request *request, char *text);

#endif
