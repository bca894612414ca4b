/*
 * s3_xml.h - reads the answers of S3: listings, errors and ids of uploads.
 *
 * This isn't a parser of XML. In these answers, the elements that matter have no attributes, and '<' in a text is always
 * escaped. So an element is found by its two tags.
 */
#ifndef CORACLE_BACKUP_STORAGE_S3_XML_H
#define CORACLE_BACKUP_STORAGE_S3_XML_H

#include "backup/storage/target_listing.h"
#include "base/bytes.h"

#define S3_TOKEN_BYTES 2048u

/* Writes the text of the first element with this name, without escapes, and with '?' for what isn't printable ASCII.
   Returns false and writes "" if there is no such element, or if its text doesn't fit. */
bool s3_xml_text(struct bytes xml, const char *name, char *out, size_t size);

/* Reads one page of ListObjectsV2. Adds the objects that are `folder` followed by a valid name to `out`, and writes the
   token of the next page, or "" if this is the last one. Returns false and adds nothing if the page isn't whole. */
bool s3_xml_listing(struct bytes xml, const char *folder, struct target_listing *out, char next[static S3_TOKEN_BYTES]);

#endif
