/*
 * Requests are signed with AWS Signature Version 4 ("Authenticating Requests: Using the Authorization Header").
 *
 * libcurl can sign requests too, but the version in Debian 12 always uses the local clock, which may be wrong.
 */
#ifndef CORACLE_BACKUP_STORAGE_AWS_SIGNATURE_H
#define CORACLE_BACKUP_STORAGE_AWS_SIGNATURE_H

#include "backup/storage/aws_provider.h"

#define AWS_DATE_BYTES sizeof "20261225T140217Z"
#define AWS_HASH_BYTES 65u /* SHA-256 in hexadecimal */

struct aws_header {
    const char *name;  /* in lower case */
    const char *value; /* NULL if the header isn't sent */
};

struct aws_request {
    const char *method;
    const char *path, *query;         /* escaped; the parameters are sorted by name */
    const struct aws_header *headers; /* sorted by name */
    size_t header_count;
    const char *body_hash, *date; /* as in x-amz-content-sha256 and x-amz-date */
};

/* Writes the value of x-amz-date. */
void aws_format_date(int64_t time_s, char out[static AWS_DATE_BYTES]);

/* Appends the value of the Authorization header, and a NUL. */
void aws_sign(const struct aws_request *request, const char *region, const struct aws_credentials *credentials,
              struct buffer *out);

#endif
