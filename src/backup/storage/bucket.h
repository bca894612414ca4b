/*
 * bucket.c - the storage backend for s3://BUCKET/PREFIX. The file NAME is the object PREFIX/NAME.
 *
 * Objects are created with "If-None-Match: *". A server that ignores this header would let archivers overwrite each
 * other's files. So before the first write, the backend tests the server with the empty object PREFIX/.write-test, and
 * rejects it if it fails.
 *
 * Each object has a random marker in its metadata. If a response is lost and the retry finds that the object exists,
 * the marker shows whether the caller created it.
 *
 * In a versioned bucket, and therefore with Object Lock, a removal only adds a delete marker. A lifecycle rule must
 * free the space.
 *
 * Files above 64 MiB use a multipart upload. If the process is killed during one, the parts remain until a lifecycle
 * rule removes them.
 */
#ifndef CORACLE_BACKUP_STORAGE_BUCKET_H
#define CORACLE_BACKUP_STORAGE_BUCKET_H

#include "backup/storage/storage.h"

/* Opens the S3 backend (bucket.c). `path` is the part after "s3://". */
enum error bucket_open(const char *path, struct storage **out, char *text);

#endif
