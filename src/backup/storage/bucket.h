/*
 * bucket.h - a target in a bucket of S3: s3://BUCKET/PREFIX. The file NAME is the object PREFIX/NAME.
 *
 * Objects are created with "If-None-Match: *". A server that ignores this would let archivers overwrite each other. So
 * the first creation is preceded by a test, with the empty object PREFIX/.write-test, and such a server is rejected.
 *
 * Each object has a random marker in its metadata. If a response was lost and the retry finds the name taken, the marker
 * tells whether the object is the caller's own.
 *
 * In a versioned bucket, and so with Object Lock, a removal only adds a delete marker. A lifecycle rule frees the space.
 *
 * A file above 64 MiB is uploaded in parts. If the process is killed meanwhile, the parts stay until a lifecycle rule of
 * the bucket removes them.
 */
#ifndef CORACLE_BACKUP_STORAGE_BUCKET_H
#define CORACLE_BACKUP_STORAGE_BUCKET_H

#include "backup/storage/storage.h"

/* `path` is what follows "s3://". */
enum error bucket_open(const char *path, struct storage **out, char *text);

#endif
