#include "test/sim/clients/sim_backup.h"

#include <sys/param.h>

#include "base/digest.h"
#include "codec/protobuf_message.h"
#include "etcd_files/etcd_db.h"
#include "kv/kv_snapshot.h"

#define TIMEOUT (5 * TIME_NS_PER_S)

static bool backup_load_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct sim_backup *backup = user;
    if (backup->loader == NULL) backup->loader = store_loader_new(backup->store, header->position, header->floor);
    return chunk->type != KV_CHUNK_KEYS || store_loader_feed(backup->loader, chunk->payload) == ERR_OK;
}

static bool backup_read(struct sim_backup *backup)
{
    struct bytes file = buffer_bytes(&backup->file);
    uint8_t digest[SHA256_BYTES];
    char text[ERROR_TEXT_BYTES];
    if (etcd_db_check_digest(&file, digest, text) != ERR_OK || file.size == backup->file.size) return false;
    if (!backup->own_format) return etcd_db_read(file, backup_load_chunk, backup, text) == ERR_OK;

    struct snapshot_reader *reader = snapshot_reader_new();
    snapshot_reader_feed(reader, file);
    struct snapshot_chunk chunk = {0};
    bool good = true;
    while (good && chunk.type != SNAPSHOT_CHUNK_END)
        good = snapshot_reader_next(reader, &chunk) == ERR_OK &&
               backup_load_chunk(backup, snapshot_reader_header(reader), &chunk);
    snapshot_reader_free(reader);
    return good;
}

static void backup_on_closed(void *user, const struct client_outcome *outcome)
{
    struct sim_backup *backup = user;
    backup->is_downloading = false;
    sim_world_note(backup->cluster->world, SIM_PROCESS_BACKUP, "the backup has ended: %s", error_code(outcome->error));
    if (outcome->error != ERR_OK) return;

    backup->store = store_new();
    bool good = backup_read(backup);
    good &= backup->loader != NULL && store_loader_finish(backup->loader) == ERR_OK;
    if (!good || store_current_revision(backup->store) < backup->revision_min)
        sim_checker_violated(&backup->cluster->checker, "a backup is %s", good ? "stale" : "corrupt");
    store_free(backup->store);
    backup->loader = NULL;
}

static void backup_on_piece(void *user, struct bytes message)
{
    struct sim_backup *backup = user;
    struct arena arena = {0};
    const Etcdserverpb__SnapshotResponse *piece =
        (const void *)client_unpack(client_method_row(ETCD_SNAPSHOT)->response, message, &arena);
    if (piece != NULL) buffer_append(&backup->file, piece->blob.data, piece->blob.len);
    arena_free(&arena);
}

static void backup_request(struct sim_caller *caller)
{
    static const struct client_handler handler = {.message = backup_on_piece, .closed = backup_on_closed};
    struct sim_backup *backup = CONTAINER_OF(caller, struct sim_backup, caller);
    backup->revision_min = 0;
    for (unsigned i = 0; i < backup->cluster->node_count; i++) {
        const struct sim_node *node = &backup->cluster->nodes[i];
        if (sim_node_replog(node) == NULL) continue;
        backup->revision_min = MAX(backup->revision_min, store_current_revision(kv_store(server_kv(node->server))));
    }
    buffer_clear(&backup->file);

    Etcdserverpb__SnapshotRequest message = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    message.client_reports = true;
    message.own_format = backup->own_format = random_chance(&caller->random, 500);
    struct buffer packed = {0};
    protobuf_pack(&message.base, &packed);
    struct client_request request = {
        .path = client_method_row(ETCD_SNAPSHOT)->path, .handler = &handler, .user = backup, .timeout = TIMEOUT};
    client_send(client_open(caller->client, &request), buffer_bytes(&packed));
    buffer_free(&packed);
}

void sim_backup_begin(struct sim_backup *backup)
{
    if (!backup->is_downloading) sim_caller_schedule(&backup->caller, 0);
    backup->is_downloading = true;
}

void sim_backup_init(struct sim_backup *backup, struct sim_cluster *cluster, const struct client_endpoint *endpoints,
                     uint32_t endpoint_count)
{
    *backup = (struct sim_backup){.cluster = cluster};
    sim_caller_init(&backup->caller, cluster->world, cluster->network, SIM_PROCESS_BACKUP, endpoints, endpoint_count,
                    backup_request);
}

void sim_backup_free(struct sim_backup *backup)
{
    sim_caller_free(&backup->caller);
    buffer_free(&backup->file);
}
