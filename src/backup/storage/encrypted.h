/*
 * encrypted.c - a storage backend that encrypts files, and stores them in another backend. Names and sizes aren't
 * hidden.
 *
 * A file is a header and one or more chunks:
 *
 *   header   8 bytes ENCRYPTED_MAGIC, 32 bytes random salt, 16 bytes key check, CRC-32C of these 56 bytes
 *   chunk    65,536 bytes of content, encrypted with AES-256-GCM, and a 16-byte tag. The last chunk is always
 *            shorter, and may be empty
 *
 * HKDF-SHA256 derives 48 bytes from the secret, the salt and the info "coracle archive 1": the per-file key, and the
 * key check. The key check and the CRC only serve to distinguish a wrong key from corruption.
 *
 * The chunks follow the STREAM construction (Hoang, Reyhanitabar, Rogaway, Vizár: "Online Authenticated-Encryption and
 * its Nonce-Reuse Misuse-Resistance", 2015). A nonce is the chunk's number as 8 little-endian bytes, 3 zero bytes, and
 * a byte that is 1 for the last chunk and 0 otherwise. The associated data is the file's name. So without the secret,
 * any modification, reordering, truncation or renaming is detected.
 *
 * The secret is 32 bytes, stored in the key file as 64 hexadecimal digits.
 */
#ifndef CORACLE_BACKUP_STORAGE_ENCRYPTED_H
#define CORACLE_BACKUP_STORAGE_ENCRYPTED_H

#include "backup/storage/storage.h"

#define ENCRYPTED_MAGIC "CORAENC1"
#define ENCRYPTED_MAGIC_BYTES 8u

/* Wraps *storage in an encrypting backend (encrypted.c), which takes ownership of it. Changes nothing on failure. */
enum error encrypted_open(const char *key_file, struct storage **storage, char *text);

#endif
