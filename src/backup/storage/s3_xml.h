/*
 * s3_xml.h - reads the XML responses of S3 and STS with expat: listings, errors, upload ids and credentials.
 *
 * A document counts only if it is complete and well formed, has no DTD (and so no entities of its own), and is nested
 * at most 16 deep. Namespaces are ignored.
 */
#ifndef CORACLE_BACKUP_STORAGE_S3_XML_H
#define CORACLE_BACKUP_STORAGE_S3_XML_H

#include "backup/storage/target_listing.h"
#include "base/bytes.h"

#define S3_CONTINUATION_TOKEN_BYTES 2048u

/* Writes the text of the first element with this name, with '?' for each byte that isn't printable ASCII. Returns false
   and writes "" if the document is invalid or has no such element, or if the text doesn't fit. */
bool s3_xml_text(struct bytes xml, const char *name, char *out, size_t size);

/* Reads one page of ListObjectsV2. Adds the objects that are `folder` followed by a valid name to `out`, and writes the
   token of the next page, or "" if this is the last one. Returns false and adds nothing if the page is invalid. */
bool s3_xml_listing(struct bytes xml, const char *key_prefix, struct target_listing *out,
                    char next[static S3_CONTINUATION_TOKEN_BYTES]);

#endif
