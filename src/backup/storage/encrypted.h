/*
 * encrypted.h - a storage that encrypts files and keeps them in another storage. Names and sizes aren't hidden.
 *
 * A file is a header and one or more chunks:
 *
 *   header   8 bytes ENCRYPTED_MAGIC, 32 bytes random salt, 16 bytes key check, CRC-32C of these 56 bytes
 *   chunk    65,536 bytes of content, encrypted by AES-256-GCM, and the tag of 16 bytes. The last chunk is always
 *            shorter, and may be empty
 *
 * HKDF-SHA256 makes 48 bytes from the secret, the salt and the info "coracle archive 1": the file's own key, and the key
 * check. The key check and the CRC only tell a wrong key from damage.
 *
 * The chunks follow the STREAM construction (Hoang, Reyhanitabar, Rogaway, Vizár: "Online Authenticated-Encryption and
 * its Nonce-Reuse Misuse-Resistance", 2015). A nonce is the chunk's number in 8 bytes, little-endian, 3 zero bytes, and
 * 1 for the last chunk or 0 for another. The associated data is the file's name. So nobody without the secret can change,
 * reorder, cut or rename a file unnoticed.
 *
 * The secret is the 32 bytes that the key file has as 64 hexadecimal digits.
 */
#ifndef CORACLE_BACKUP_STORAGE_ENCRYPTED_H
#define CORACLE_BACKUP_STORAGE_ENCRYPTED_H

#include "backup/storage/storage.h"

#define ENCRYPTED_MAGIC "CORAENC1"
#define ENCRYPTED_MAGIC_BYTES 8u

/* Replaces *storage by a storage that owns it. Changes nothing after an error. */
enum error encrypted_open(const char *key_file, struct storage **storage, char *text);

#endif
