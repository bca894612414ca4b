#include "backup/restore/restored_users.h"

#include "backup/etcd_import/etcd_data.h"
#include "base/digest.h"
#include "base/mem.h"
#include "kv/kv_snapshot.h"
#include "kv/users.h"
#include "node/credentials.h"
#include "os/crypto/bcrypt.h"

/* The default of --bcrypt-cost. The setting itself may differ between members, and the hash must not. */
#define ROOT_HASH_COST 10u

struct saved_users {
    uint64_t snapshot_id;
    struct buffer payload;
    bool are_missing;
    bool is_complete; /* all chunks with users were read */
};

static bool collect_users_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct saved_users *saved = user;
    saved->snapshot_id = header->snapshot_id;
    if (chunk->type == KV_CHUNK_USERS) buffer_append(&saved->payload, chunk->payload.data, chunk->payload.size);
    saved->are_missing |= kv_chunk_marks_missing_users(chunk);
    saved->is_complete = chunk->type > KV_CHUNK_USERS;
    return !saved->is_complete;
}

static enum error read_saved_users(const struct restored_users_request *request, struct saved_users *out, char *text)
{
    struct snapshot_summary summary;
    enum error error = request->archived != NULL
                           ? archive_state_write(request->archived, collect_users_chunk, out, &summary)
                           : snapshot_file_read(request->source, collect_users_chunk, out, &summary, text);
    return out->is_complete ? ERR_OK : error;
}

/* All members must compute the same hash, so the salt comes from the backup's ID, which is random. */
static enum error create_root(const struct config *config, uint64_t snapshot_id, struct users *users,
                              struct restored_users *out, char *text)
{
    char password[ROOT_PASSWORD_BYTES_MAX + 1], hash[PASSWORD_HASH_BYTES];
    enum error error = credentials_load_root_password(config, password, text);
    if (error != ERR_OK) return error;
    if (users_password_is_ambiguous(password))
        return error_format(text, ERR_CONFIG, "root_password_file: " USERS_AMBIGUOUS_PASSWORD_TEXT);

    uint8_t id[sizeof snapshot_id], digest[SHA256_BYTES];
    put_u64(id, snapshot_id);
    digest_sha256(bytes_of(id, sizeof id), digest);
    error = os_password_hash(password, ROOT_HASH_COST, digest, hash);
    explicit_bzero(password, sizeof password);
    if (error == ERR_OK)
        error = users_change(users, &(struct users_change){USERS_ENABLE_WITH_ROOT, .secret = bytes_of_string(hash)});
    if (error != ERR_OK) return error_format(text, error, "can't create the user root: %s", error_text(error));

    /* The tag goes into the cluster ID, which is public. With more bits, a holder of the backup could confirm a guess
       of the password offline. */
    digest_sha256(bytes_of_string(hash), digest);
    out->password_tag = UINT64_C(1) + get_u16(digest);
    out->replaces_chunks = out->creates_root = true;
    users_encode(users, &out->payload);
    return ERR_OK;
}

static enum error apply_root_password(const struct restored_users_request *request, const struct saved_users *saved,
                                      struct restored_users *out, char *text)
{
    struct users *users = NULL;
    if (out->replaces_chunks || saved->payload.size == 0) {
        users = users_new();
    } else if (users_decode(buffer_bytes(&saved->payload), &users) != ERR_OK) {
        return error_format(text, ERR_CORRUPT_FILE, "%.500s: the users and roles can't be read", request->source);
    }

    enum error error = users->enabled ? ERR_OK : create_root(request->config, saved->snapshot_id, users, out, text);
    users_free(users);
    return error;
}

/* etcd's data always has its users, and even its beginning is slow to read. */
static bool is_etcd_source(const struct restored_users_request *request)
{
    char *database = request->archived == NULL ? etcd_data_find(request->source) : NULL;
    bool is_etcd = database != NULL;
    mem_free(database);
    return is_etcd;
}

enum error restored_users_choose(const struct restored_users_request *request, struct restored_users *out,
                                 char text[static ERROR_TEXT_BYTES])
{
    bool has_password = request->config->root_password_file != NULL;
    *out = (struct restored_users){.replaces_chunks = request->drops_users};
    if (!has_password && (out->replaces_chunks || request->accepts_missing_users || is_etcd_source(request)))
        return ERR_OK;

    struct saved_users saved = {0};
    enum error error = read_saved_users(request, &saved, text);
    if (error == ERR_OK && has_password) {
        error = apply_root_password(request, &saved, out, text);
    } else if (error == ERR_OK && saved.are_missing) {
        error = error_format(text, ERR_DENIED,
                             "%.300s lacks the cluster's users, since it was saved without the root role, from "
                             "corrupt files, or before authentication was turned on. Add --root-password-file=PATH to "
                             "restore it with authentication on, or "
                             "--without-users to let every client read and write",
                             request->source);
    }
    buffer_free(&saved.payload);
    return error;
}
