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
#include "backup/storage/storage.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/types.h"
#include "os/crypto/crypto.h"
#include "os/loop.h"
#include "os/text_file.h"

#define CHUNK_BYTES 65536u
#define SEALED_CHUNK_BYTES (CHUNK_BYTES + AEAD_TAG_BYTES)
#define KEY_CHECK_FILES_MAX 8u /* how many files are sampled to verify the encryption key */

struct encrypted_header {
    uint8_t magic[ENCRYPTED_MAGIC_BYTES], salt[32], key_check[16], crc[4];
};

struct encrypted {
    struct storage storage;
    struct storage *inner;
    char key_file[PATH_MAX];
    uint8_t secret[AEAD_KEY_BYTES];
    atomic_bool is_key_verified; /* some file's header has shown that the encryption key is correct */
};

/* The state for encrypting or decrypting one file. */
struct cipher {
    const char *name;
    struct encrypted_header header;
    uint8_t key[AEAD_KEY_BYTES];
    uint8_t chunk[SEALED_CHUNK_BYTES];
};

/* Derives the per-file key from the salt in cipher->header, and returns the correct header for that salt. */
static struct encrypted_header derive_file_key(const struct encrypted *encrypted, struct cipher *cipher)
{
    struct encrypted_header header = cipher->header;
    uint8_t derived[AEAD_KEY_BYTES + sizeof header.key_check];
    aead_derive(bytes_of(encrypted->secret, sizeof encrypted->secret), bytes_of(header.salt, sizeof header.salt),
                "coracle archive 1", derived, sizeof derived);
    memcpy(cipher->key, derived, AEAD_KEY_BYTES);
    memcpy(header.magic, ENCRYPTED_MAGIC, sizeof header.magic);
    memcpy(header.key_check, derived + AEAD_KEY_BYTES, sizeof header.key_check);
    put_u32(header.crc, crc32c(0, &header, offsetof(struct encrypted_header, crc)));
    return header;
}

static void build_chunk_nonce(uint64_t number, size_t content_bytes, uint8_t nonce[static AEAD_NONCE_BYTES])
{
    memset(nonce, 0, AEAD_NONCE_BYTES);
    put_u64(nonce, number);
    nonce[AEAD_NONCE_BYTES - 1] = content_bytes < CHUNK_BYTES;
}

struct sealing {
    struct storage_source source;
    struct storage_source *plain;
    uint64_t number; /* the number of the chunk that `cipher` holds */
    struct cipher cipher;
};

static enum error sealing_read(struct storage_source *source, uint64_t offset, uint8_t *data, size_t size, char *text)
{
    struct sealing *sealing = CONTAINER_OF(source, struct sealing, source);
    struct cipher *cipher = &sealing->cipher;
    for (size_t count; size > 0; offset += count, data += count, size -= count) {
        if (offset < sizeof cipher->header) {
            count = MIN(size, sizeof cipher->header - offset);
            memcpy(data, (const uint8_t *)&cipher->header + offset, count);
            continue;
        }
        uint64_t number = (offset - sizeof cipher->header) / SEALED_CHUNK_BYTES;
        size_t within = (offset - sizeof cipher->header) % SEALED_CHUNK_BYTES;
        if (number != sealing->number) {
            uint8_t nonce[AEAD_NONCE_BYTES];
            size_t content_bytes = MIN(CHUNK_BYTES, sealing->plain->size_bytes - number * CHUNK_BYTES);
            sealing->number = UINT64_MAX;
            enum error error =
                sealing->plain->read(sealing->plain, number * CHUNK_BYTES, cipher->chunk, content_bytes, text);
            if (error != ERR_OK) return error;
            build_chunk_nonce(number, content_bytes, nonce);
            aead_seal(cipher->key, nonce, bytes_of_string(cipher->name), cipher->chunk, content_bytes);
            sealing->number = number;
        }
        count = MIN(size, SEALED_CHUNK_BYTES - within);
        memcpy(data, cipher->chunk + within, count);
    }
    return ERR_OK;
}

static enum error encrypted_create(struct storage *storage, const char *name, struct storage_source *source, char *text)
{
    struct encrypted *encrypted = CONTAINER_OF(storage, struct encrypted, storage);
    uint64_t tag_bytes = (source->size_bytes / CHUNK_BYTES + 1) * AEAD_TAG_BYTES;
    struct sealing sealing = {
        .source = {sizeof(struct encrypted_header) + source->size_bytes + tag_bytes, sealing_read},
        .plain = source,
        .number = UINT64_MAX,
        .cipher.name = name};
    struct encrypted_header *header = &sealing.cipher.header;
    os_random(header->salt, sizeof header->salt);
    *header = derive_file_key(encrypted, &sealing.cipher);
    return encrypted->inner->create(encrypted->inner, name, &sealing.source, text);
}

struct opening {
    struct storage_sink sink;
    struct storage_sink *plain; /* NULL if only the header matters */
    struct encrypted *encrypted;
    size_t header_bytes, chunk_bytes; /* received so far */
    uint64_t number;
    bool is_foreign; /* the file isn't encrypted with this key */
    struct cipher cipher;
};

static enum error fail_as_corrupt(char *text)
{
    return error_format(text, ERR_CORRUPT_FILE, "the file was truncated, modified or renamed after it was encrypted");
}

static enum error check_header(struct opening *opening, char *text)
{
    const struct encrypted_header *found = &opening->cipher.header;
    struct encrypted_header right = derive_file_key(opening->encrypted, &opening->cipher);
    if (memcmp(found, &right, sizeof right) == 0) {
        opening->encrypted->is_key_verified = true;
        /* If only the header was needed, return an arbitrary error to stop the read. */
        return opening->plain != NULL ? ERR_OK : ERR_EXISTS;
    }
    bool has_magic = memcmp(found->magic, right.magic, sizeof right.magic) == 0;
    if (has_magic ? get_u32(found->crc) != crc32c(0, found, offsetof(struct encrypted_header, crc))
                  : memcmp(found->key_check, right.key_check, sizeof right.key_check) == 0) {
        return fail_as_corrupt(text);
    }
    opening->is_foreign = true;
    return error_format(
        text, ERR_CONFIG, "%s",
        has_magic ? "the file was encrypted with another key; pass the archive's key with --key-file"
                  : "the file isn't encrypted; omit --key-file, or use a new target for an encrypted archive");
}

static enum error open_chunk(struct opening *opening, char *text)
{
    struct cipher *cipher = &opening->cipher;
    if (opening->chunk_bytes < AEAD_TAG_BYTES) return fail_as_corrupt(text);
    size_t content_bytes = opening->chunk_bytes - AEAD_TAG_BYTES;
    uint8_t nonce[AEAD_NONCE_BYTES];
    build_chunk_nonce(opening->number++, content_bytes, nonce);
    opening->chunk_bytes = 0;
    if (!aead_open(cipher->key, nonce, bytes_of_string(cipher->name), cipher->chunk, content_bytes)) {
        return fail_as_corrupt(text);
    }
    return opening->plain->write(opening->plain, bytes_of(cipher->chunk, content_bytes), text);
}

/* Moves bytes from `piece` to `destination`. Returns true once all `size` bytes are filled. */
static bool fill_from_piece(void *destination, size_t size, size_t *filled, struct reader *piece)
{
    struct bytes part = reader_bytes(piece, MIN(reader_left(piece), size - *filled));
    memcpy((uint8_t *)destination + *filled, part.data, part.size);
    *filled += part.size;
    return *filled == size;
}

static enum error opening_write(struct storage_sink *sink, struct bytes piece, char *text)
{
    struct opening *opening = CONTAINER_OF(sink, struct opening, sink);
    struct cipher *cipher = &opening->cipher;
    enum error error = ERR_OK;
    for (struct reader rest = reader_of(piece); error == ERR_OK && reader_left(&rest) > 0;) {
        if (opening->header_bytes < sizeof cipher->header) {
            if (fill_from_piece(&cipher->header, sizeof cipher->header, &opening->header_bytes, &rest)) {
                error = check_header(opening, text);
            }
        } else if (fill_from_piece(cipher->chunk, sizeof cipher->chunk, &opening->chunk_bytes, &rest)) {
            error = open_chunk(opening, text);
        }
    }
    return error;
}

/* Tests the encryption key against a sample of the archive's files, and sets is_key_verified if one matches. After an
   error, it is still unknown whether the key is correct. */
static enum error verify_key_on_other_files(struct encrypted *encrypted, char *text)
{
    if (encrypted->is_key_verified) return ERR_OK;
    struct storage *inner = encrypted->inner;
    struct target_listing listing = {0};
    char cause[ERROR_TEXT_BYTES];
    enum error error = inner->list(inner, "", "", &listing, cause);
    size_t count = MIN(listing.count, KEY_CHECK_FILES_MAX);
    for (size_t i = 0; i < count && error == ERR_OK && !encrypted->is_key_verified; i++) {
        struct opening opening = {.sink = {opening_write}, .encrypted = encrypted};
        error = inner->read(inner, listing.files[i * listing.count / count].name, &opening.sink, cause);
        if (error != ERR_NETWORK && error != ERR_IO) error = ERR_OK;
    }
    mem_free(listing.files);
    return error == ERR_OK ? ERR_OK : error_format(text, error, "%s", cause);
}

static enum error encrypted_read(struct storage *storage, const char *name, struct storage_sink *sink, char *text)
{
    struct encrypted *encrypted = CONTAINER_OF(storage, struct encrypted, storage);
    struct opening opening = {.sink = {opening_write}, .plain = sink, .encrypted = encrypted, .cipher.name = name};
    enum error error = encrypted->inner->read(encrypted->inner, name, &opening.sink, text);
    bool is_short = error == ERR_OK && opening.header_bytes < sizeof(struct encrypted_header);
    if (is_short && memcmp(&opening.cipher.header, ENCRYPTED_MAGIC, MIN(opening.header_bytes, ENCRYPTED_MAGIC_BYTES))) {
        error = check_header(&opening, text);
    }
    if (error == ERR_OK) error = open_chunk(&opening, text);
    if (!opening.is_foreign) return error;

    enum error proof_error = verify_key_on_other_files(encrypted, text);
    if (proof_error != ERR_OK) return proof_error;
    if (!encrypted->is_key_verified) return error;
    return error_format(text, ERR_CORRUPT_FILE,
                        "unlike the archive's other files, this file isn't encrypted with this key; it was replaced");
}

static enum error encrypted_list(struct storage *storage, const char *prefix, const char *after,
                                 struct target_listing *out, char *text)
{
    struct storage *inner = CONTAINER_OF(storage, struct encrypted, storage)->inner;
    enum error error = inner->list(inner, prefix, after, out, text);
    for (size_t i = 0; i < out->count; i++) {
        uint64_t *size = &out->files[i].size_bytes;
        *size -= MIN(*size, sizeof(struct encrypted_header));
        *size -= MIN(*size, (*size / SEALED_CHUNK_BYTES + 1) * AEAD_TAG_BYTES);
    }
    return error;
}

static enum error encrypted_remove(struct storage *storage, const char *name, char *text)
{
    struct storage *inner = CONTAINER_OF(storage, struct encrypted, storage)->inner;
    return inner->remove(inner, name, text);
}

#define KEY_FILE_BYTES_MAX 4096u

static enum error read_archive_key(const char *path, uint8_t secret[static AEAD_KEY_BYTES], char *text)
{
    struct buffer content = {0};
    bool is_read = text_file_read(path, 0, KEY_FILE_BYTES_MAX, &content);
    int reason = errno;

    /* The file may be written by hand, so whitespace and uppercase digits are accepted. */
    size_t digit_count = 0;
    for (size_t i = 0; i < content.size; i++) {
        if (!isspace(content.data[i])) content.data[digit_count++] = (uint8_t)tolower(content.data[i]);
    }
    bool is_key = is_read && hex_decode(bytes_of(content.data, digit_count), secret, AEAD_KEY_BYTES);
    buffer_free(&content);
    if (is_key) return ERR_OK;

    if (!is_read && reason != EFBIG)
        return error_format(text, ERR_CONFIG, "the key file %.200s can't be read: %s", path, strerror(reason));
    return error_format(text, ERR_CONFIG,
                        "the key file %.200s must have 64 hexadecimal digits, saved as UTF-8; generate a key with "
                        "`openssl rand -hex 32`",
                        path);
}

/* Fails if the key file no longer contains the encryption key that this process loaded at startup. Otherwise, the
   archive would keep growing with a key that may no longer be stored anywhere. A missing key file is accepted, since it
   may have been removed on purpose. */
static enum error check_key_file(const struct encrypted *encrypted, char *text)
{
    struct stat status;
    if (stat(encrypted->key_file, &status) != 0 || !S_ISREG(status.st_mode)) return ERR_OK;
    if (access(encrypted->key_file, R_OK) != 0) return ERR_OK;

    uint8_t secret[AEAD_KEY_BYTES];
    enum error error = read_archive_key(encrypted->key_file, secret, text);
    if (error == ERR_OK && memcmp(secret, encrypted->secret, sizeof secret) != 0) {
        error =
            error_format(text, ERR_CONFIG, "the key in %.200s has changed; restore the old key, or use a new target",
                         encrypted->key_file);
    }
    explicit_bzero(secret, sizeof secret);
    return error;
}

static enum error encrypted_pin(struct storage *storage, char *text)
{
    struct encrypted *encrypted = CONTAINER_OF(storage, struct encrypted, storage);
    enum error error = check_key_file(encrypted, text);
    return error != ERR_OK || encrypted->inner->pin == NULL ? error : encrypted->inner->pin(encrypted->inner, text);
}

static void encrypted_unpin(struct storage *storage)
{
    struct storage *inner = CONTAINER_OF(storage, struct encrypted, storage)->inner;
    if (inner->unpin != NULL) inner->unpin(inner);
}

static void encrypted_close(struct storage *storage)
{
    struct encrypted *encrypted = CONTAINER_OF(storage, struct encrypted, storage);
    encrypted->inner->close(encrypted->inner);
    explicit_bzero(encrypted, sizeof *encrypted);
    mem_free(encrypted);
}

enum error encrypted_open(const char *key_file, struct storage **storage, char *text)
{
    struct encrypted encrypted = {.storage = {.list = encrypted_list,
                                              .read = encrypted_read,
                                              .create = encrypted_create,
                                              .remove = encrypted_remove,
                                              .close = encrypted_close,
                                              .pin = encrypted_pin,
                                              .unpin = encrypted_unpin,
                                              .allows_concurrent_reads = (*storage)->allows_concurrent_reads},
                                  .inner = *storage};
    snprintf(encrypted.key_file, sizeof encrypted.key_file, "%s", key_file);
    enum error error = read_archive_key(key_file, encrypted.secret, text);
    if (error == ERR_OK) *storage = memcpy(mem_alloc(sizeof encrypted), &encrypted, sizeof encrypted);
    return error;
}
