#include "test/sim/clients/sim_listing.h"

#include <stdlib.h>

#include "base/mem.h"
#include "test/sim/clients/sim_kv_client.h"

#define PAGE_TIMEOUT (3 * TIME_NS_PER_S)
#define PAGE_KEYS_MAX 50u

static unsigned number_of(const struct sim_listing *listing)
{
    return listing->caller->process - SIM_NODES_MAX + 1;
}

/* ---- the expected state ---- */

static int by_key_and_time(const void *a, const void *b)
{
    const struct sim_change *first = *(const struct sim_change *const *)a,
                            *second = *(const struct sim_change *const *)b;
    int order = bytes_compare(sim_change_key(first), sim_change_key(second));
    return order != 0 ? order : first < second ? -1 : first > second;
}

/* Finds the keys in the range at the listing's revision, sorted by key. */
static void find_expected(struct sim_listing *listing)
{
    const struct sim_changes *changes = listing->changes;
    uint32_t end_listing = sim_changes_from(changes, listing->revision + 1), count = 0;
    const struct sim_change **found = mem_alloc((end_listing + 1) * sizeof *found);
    for (uint32_t i = 0; i < end_listing; i++) {
        bool within = sim_change_is_within(&changes->list[i], buffer_bytes(&listing->key), listing->range_end);
        if (within) found[count++] = &changes->list[i];
    }
    qsort(found, count, sizeof *found, by_key_and_time);
    mem_free(listing->expected);
    listing->expected = mem_alloc((count + 1) * sizeof *listing->expected);
    listing->expected_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        bool is_last = i + 1 == count || !bytes_equal(sim_change_key(found[i]), sim_change_key(found[i + 1]));
        if (is_last && !sim_change_deletes(found[i])) listing->expected[listing->expected_count++] = *found[i];
    }
    mem_free(found);
    listing->known = changes->complete_from == 0 && listing->revision >= changes->state_from;
}

/* ---- checking the responses ---- */

static void check_key(struct sim_listing *listing, const Mvccpb__KeyValue *pair)
{
    struct bytes key = proto_bytes(pair->key);
    const struct sim_change *expected =
        listing->received < listing->expected_count ? &listing->expected[listing->received] : NULL;
    listing->received++;
    if (!listing->known) return;
    if (expected != NULL && bytes_equal(key, sim_change_key(expected)) &&
        sim_version_is(&expected->now, pair, listing->keys_only)) {
        return;
    }
    const struct sim_version *then = expected != NULL ? &expected->now : &(struct sim_version){.revision = 0};
    struct bytes wanted = expected != NULL ? sim_change_key(expected) : bytes_of(NULL, 0);
    sim_checker_violated(
        listing->checker,
        "client-%u listed revision %lld and received key %.*s at revision %lld (created in %lld, version "
        "%lld, lease %lld, %zu bytes); expected key %.*s at revision %lld (%lld, %lld, %lld, %u)",
        number_of(listing), (long long)listing->revision, (int)key.size, (const char *)key.data,
        (long long)pair->mod_revision, (long long)pair->create_revision, (long long)pair->version,
        (long long)pair->lease, pair->value.len, (int)wanted.size, (const char *)wanted.data, (long long)then->revision,
        (long long)then->create_revision, (long long)then->version, (long long)then->lease, (uint32_t)then->value_hash);
}

static void request_page(struct sim_listing *listing);

static void end_listing(struct sim_listing *listing, store_revision revision)
{
    sim_world_note(listing->caller->world, listing->caller->process, "listed %u keys of revision %lld%s",
                   listing->received, (long long)listing->revision, revision == 0 ? ", then failed" : "");
    listing->done(listing->user, revision);
}

static void check_page(struct sim_listing *listing, const Etcdserverpb__RangeResponse *page)
{
    if (listing->revision == 0) {
        listing->revision = page->header->revision;
        find_expected(listing);
    }
    uint32_t left = listing->expected_count - listing->received;
    for (size_t i = 0; i < page->n_kvs; i++) check_key(listing, page->kvs[i]);
    bool more = listing->received < listing->expected_count;
    if (listing->known && (page->count != left || page->more != more)) {
        sim_checker_violated(listing->checker,
                             "client-%u listed revision %lld and received a count of %lld keys%s; expected %u",
                             number_of(listing), (long long)listing->revision, (long long)page->count,
                             page->more ? " and more" : "", left);
    }
    if (!page->more || page->n_kvs == 0) {
        end_listing(listing, listing->revision);
        return;
    }
    struct bytes last = proto_bytes(page->kvs[page->n_kvs - 1]->key);
    buffer_clear(&listing->key);
    buffer_append(&listing->key, last.data, last.size);
    buffer_append_byte(&listing->key, 0);
    if (random_chance(&listing->caller->random, 200)) client_next_endpoint(listing->caller->client);
    request_page(listing);
}

static void on_page_response(void *user, const ProtobufCMessage *message, const struct client_outcome *outcome)
{
    struct sim_listing *listing = user;
    const Etcdserverpb__RangeResponse *page = (const Etcdserverpb__RangeResponse *)message;
    enum sim_operation_outcome result;
    bool compacted = outcome->error == ERR_COMPACTED && listing->revision < listing->changes->compacted;
    if (outcome->error == ERR_OK && page != NULL && page->header != NULL) {
        check_page(listing, page);
        return;
    }
    if (!compacted && (outcome->error == ERR_OK || !sim_outcome_of_error(outcome->error, &result))) {
        sim_checker_failed(
            listing->checker, SIM_FAILURE_OUTAGE, "client-%u listed revision %lld and got gRPC status %d: %.*s",
            number_of(listing), (long long)listing->revision, (int)outcome->status,
            (int)(outcome->text.size < 200 ? outcome->text.size : 200), (const char *)outcome->text.data);
    }
    end_listing(listing, 0);
}

/* ---- requests ---- */

static void request_page(struct sim_listing *listing)
{
    struct random *random = &listing->caller->random;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(buffer_bytes(&listing->key));
    request.range_end = proto_binary(listing->range_end);
    request.revision = listing->revision;
    request.limit = (int64_t)random_between(random, 1, PAGE_KEYS_MAX);
    request.serializable = random_chance(random, 300);
    request.keys_only = listing->keys_only;
    sim_call_send(&listing->call, listing->caller->client, ETCD_RANGE, &request.base, PAGE_TIMEOUT, on_page_response,
                  listing);
}

void sim_listing_begin(struct sim_listing *listing, struct bytes key, struct bytes range_end, sim_listed *done,
                       void *user)
{
    listing->done = done;
    listing->user = user;
    buffer_clear(&listing->key);
    buffer_append(&listing->key, key.data, key.size);
    listing->range_end = range_end;
    listing->keys_only = random_chance(&listing->caller->random, 200);
    listing->revision = 0;
    listing->expected_count = listing->received = 0;
    request_page(listing);
}

void sim_listing_free(struct sim_listing *listing)
{
    sim_call_free(&listing->call);
    buffer_free(&listing->key);
    mem_free(listing->expected);
}
