/*
 * s3_xml.h - parses the XML responses of S3 and STS with expat: listings, errors, upload ids and credentials.
 *
 * A document is accepted only if it is complete and well-formed, has no DTD (and so no custom entities), and is nested
 * at most 16 levels deep. Namespaces are ignored.
 */
#ifndef CORACLE_BACKUP_STORAGE_S3_XML_H
#define CORACLE_BACKUP_STORAGE_S3_XML_H

#include "backup/storage/storage.h"
#include "base/bytes.h"

#define S3_CONTINUATION_TOKEN_BYTES 2048u

/* Writes the text of the first element with this name, with '?' for each byte that isn't printable ASCII. Returns false
   and writes "" if the document is invalid or has no such element, or if the text doesn't fit. */
bool s3_xml_text(struct bytes xml, const char *name, char *out, size_t size);

/* Parses one page of ListObjectsV2. Adds each object whose key is `key_prefix` plus a valid file name to `out`. Writes
   the continuation token to `next`, or "" on the last page. Returns false and adds nothing if the page is invalid. */
bool s3_xml_listing(struct bytes xml, const char *key_prefix, struct target_listing *out,
                    char next[static S3_CONTINUATION_TOKEN_BYTES]);

#endif
