#include "backup/etcd_import/etcd_members.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "codec/json.h"
#include "etcd_files/etcd_db.h"
#include "proto/binary.h"
#include "proto/etcd_files.pb-c.h"

#define ENTRY_CONF_CHANGE 1u
enum conf_change_type { ADD_NODE, REMOVE_NODE, UPDATE_NODE, ADD_LEARNER_NODE };

static enum error parse_etcd_member(member_id id, struct bytes json, struct configured_member *out, char *text)
{
    struct arena arena = {0};
    const json_t *object = json_parse(json, &arena, NULL), *urls = json_object_get(object, "peerURLs");
    *out = (struct configured_member){.id = id};
    snprintf(out->node_id, sizeof out->node_id, "%s", json_get_text(object, "name"));
    bool is_valid = json_array_size(urls) > 0 && json_array_size(urls) <= MEMBER_URLS_MAX;
    for (size_t i = 0; is_valid && i < json_array_size(urls); i++) {
        is_valid = member_url_parse(json_bytes(json_array_get(urls, i)), &out->peer_urls.items[out->peer_urls.count++]);
    }
    arena_free(&arena);
    if (is_valid) return ERR_OK;
    return error_format(text, ERR_CORRUPT_FILE, "the peer URLs of member %" PRIx64 " can't be read", id);
}

/* Like etcd, ignores a member whose ID or address is in use. The promotion of a learner is such a change, too. */
static enum error add_etcd_member(struct configuration *members, member_id id, struct bytes json, char *text)
{
    if (configuration_find(members, id) != NULL) return ERR_OK;
    struct configured_member member;
    enum error error = parse_etcd_member(id, json, &member, text);
    if (error != ERR_OK || configuration_find_address(members, &member.peer_urls.items[0]) != NULL) return error;
    if (members->count == MEMBERS_MAX) return error_format(text, ERR_TOO_LARGE, "there are too many members");
    members->items[members->count++] = member;
    return ERR_OK;
}

static enum error add_stored_member(void *members, struct bytes key, struct bytes value, char *text)
{
    char id[sizeof "0123456789abcdef"];
    snprintf(id, sizeof id, "%.*s", (int)key.size, (const char *)key.data);
    return add_etcd_member(members, strtoull(id, NULL, 16), value, text);
}

static enum error apply_conf_change(struct configuration *members, const EtcdFiles__ConfChange *change, char *text)
{
    struct bytes json = proto_bytes(change->context);
    if (change->type == ADD_NODE || change->type == ADD_LEARNER_NODE)
        return add_etcd_member(members, change->node_id, json, text);

    uint32_t slot = configuration_slot(members, change->node_id);
    if (slot == MEMBERS_MAX) return ERR_OK;
    if (change->type == REMOVE_NODE) {
        members->items[slot] = members->items[--members->count];
        return ERR_OK;
    }

    struct configured_member updated;
    enum error error = parse_etcd_member(change->node_id, json, &updated, text);
    if (error == ERR_OK) members->items[slot].peer_urls = updated.peer_urls;
    return error;
}

enum error etcd_members_read(struct bytes database, const struct etcd_wal *wal, struct configuration *out,
                             char text[static ERROR_TEXT_BYTES])
{
    struct etcd_db_facts facts;
    *out = (struct configuration){0};
    enum error error = etcd_db_read_facts(database, &facts, text);
    if (error == ERR_OK) error = etcd_db_read_members(database, add_stored_member, out, text);

    struct arena arena = {0};
    for (size_t i = 0; error == ERR_OK && i < wal->count; i++) {
        const struct etcd_wal_entry *entry = &wal->entries[i];
        if (entry->index <= facts.consistent_index || entry->type != ENTRY_CONF_CHANGE) continue;
        const EtcdFiles__ConfChange *change =
            etcd_record_unpack(&etcd_files__conf_change__descriptor, entry->data, &arena);
        error = change != NULL ? apply_conf_change(out, change, text)
                               : error_format(text, ERR_CORRUPT_FILE, "entry %" PRIu64 " is invalid", entry->index);
    }
    arena_free(&arena);
    return error;
}
