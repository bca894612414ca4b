/*
 * s3_client.h - signed requests to one bucket, with timeouts and a few retries.
 *
 * libcurl sends and signs them. It is loaded when the first client is opened, so that a node doesn't carry it and its
 * many libraries. The static program has a small libcurl built in. The settings are AWS's environment variables:
 *
 *   AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN
 *   AWS_REGION or AWS_DEFAULT_REGION           us-east-1 without them
 *   AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL    another server than Amazon's; the bucket then goes into the path
 *   AWS_CA_BUNDLE
 *
 * The signature covers the body's SHA-256, so a server refuses an upload that was cut or changed.
 */
#ifndef CORACLE_BACKUP_STORAGE_S3_CLIENT_H
#define CORACLE_BACKUP_STORAGE_S3_CLIENT_H

#include "backup/storage/storage.h"

#define S3_HEADER_BYTES 128u

struct s3_client;

struct s3_request {
    const char *method;
    const char *key;   /* needs no escapes; "" for the bucket */
    const char *query; /* NULL, or as it is signed: escaped, in the order of the names, each with '=' */
    bool only_if_new;  /* If-None-Match: * */
    const char *mark;  /* NULL, or a text that the new object keeps as metadata */

    struct storage_source *source; /* NULL, or the body is `size_bytes` of it, from `offset` on */
    uint64_t offset, size_bytes;

    struct storage_sink *sink; /* NULL, or takes the object. A retry goes on where the last attempt ended */
    /* NULL, or reads a successful answer's body. If it returns false, the request is sent again. */
    bool (*accept)(void *user, struct bytes body);
    void *user;

    /* The headers of the answer; "" if they are missing or too long. */
    char answer_etag[S3_HEADER_BYTES], answer_mark[S3_HEADER_BYTES];
};

/* Uses no network. */
enum error s3_client_open(const char *bucket, struct s3_client **out, char *text);
void s3_client_close(struct s3_client *client);

/* Returns the errors of target.h, ERR_NO_FILE if there is no such object, and ERR_EXISTS if `only_if_new` fails. */
enum error s3_client_send(struct s3_client *client, struct s3_request *request, char *text);

#endif
