/*
 * Reads any bytes as both forms of a page of GET /v1/history. The changes of an accepted page must have a valid JSON
 * form, which survives a round trip.
 */
#include "api/rest/history_page.h"
#include "base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void write_changes(const Coracle__HistoryPage *page, struct buffer *out)
{
    json_append_format(out, "{'changes':[");
    for (size_t i = 0; i < page->n_changes; i++) {
        json_append_format(out, ",{'k_base64':");
        json_append_base64(out, proto_bytes(page->changes[i]->key));
        history_change_append_json(page->changes[i], out);
        json_append_format(out, "}");
    }
    json_append_format(out, "]}");
}

static void check_round_trip(const Coracle__HistoryPage *page, struct arena *arena)
{
    struct buffer first = {0}, second = {0};
    write_changes(page, &first);
    const json_t *object = json_parse(buffer_bytes(&first), arena, NULL);
    CHECK(object != NULL);
    write_changes(history_page_of_json(object, arena), &second);
    CHECK(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    buffer_free(&first);
    buffer_free(&second);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena = {0};
    const Coracle__HistoryPage *page = history_page_unpack(bytes_of(data, size), &arena);
    if (page != NULL) check_round_trip(page, &arena);

    const json_t *object = json_parse(bytes_of(data, size), &arena, NULL);
    if (object != NULL) check_round_trip(history_page_of_json(object, &arena), &arena);
    arena_free(&arena);
    return 0;
}
