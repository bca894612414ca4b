#include "api/rest/history_page.h"

#include "base/calendar.h"
#include "base/utf8.h"
#include "codec/base64.h"
#include "codec/protobuf_message.h"

/* ---- writing JSON ---- */

const char *history_change_op_name(const Coracle__HistoryChange *change)
{
    if (change->op == CORACLE__HISTORY_CHANGE__OP__DELETE) return "delete";
    return change->op == CORACLE__HISTORY_CHANGE__OP__CREATE ? "create" : "change";
}

void history_append_json_time(struct buffer *out, const char *name, int64_t time_s)
{
    char text[CALENDAR_TEXT_BYTES];
    json_append_format(out, ",%s:%s", name, calendar_format(time_s, text));
}

void history_change_append_json(const Coracle__HistoryChange *change, struct buffer *out)
{
    json_append_format(out, ",'revision':%ld", change->revision);
    if (change->time_s != 0) history_append_json_time(out, "time", change->time_s);
    json_append_format(out, ",'op':%s", history_change_op_name(change));
    if (change->op != CORACLE__HISTORY_CHANGE__OP__DELETE) json_append_format(out, ",'size':%ld", change->size);
    if (change->lease != 0) json_append_format(out, ",'lease':'%ld'", change->lease);
    if (change->made_before_s != 0) {
        history_append_json_time(out, "made_after", change->made_after_s);
        history_append_json_time(out, "made_before", change->made_before_s);
    }
}

/* ---- reading JSON ---- */

/* Neighboring changes mostly have the same time, and parsing it costs more than all the rest of a change. */
struct parsed_time {
    const char *text;
    int64_t time_s;
};

static int64_t history_read_time(const json_t *object, const char *name, struct parsed_time *last)
{
    const char *text = json_get_text(object, name);
    if (text[0] == '\0') return 0;
    if (strcmp(text, last->text) != 0 && !calendar_parse(bytes_of_string(text), 0, &last->time_s)) last->time_s = 0;
    last->text = text;
    return last->time_s;
}

static struct bytes history_read_key(const json_t *object, struct arena *arena)
{
    struct bytes key = json_bytes(json_object_get(object, "k"));
    if (key.data != NULL) return key;

    struct buffer decoded = {0};
    base64_decode_any(bytes_of_string(json_get_text(object, "k_base64")), &decoded);
    key = bytes_of(arena_copy(arena, decoded.data, decoded.size), decoded.size);
    buffer_free(&decoded);
    return key;
}

static Coracle__HistoryChange *history_change_of_json(const json_t *object, struct parsed_time *last,
                                                      struct arena *arena)
{
    Coracle__HistoryChange *change = arena_alloc(arena, sizeof *change);
    coracle__history_change__init(change);
    change->key = proto_binary(history_read_key(object, arena));
    change->revision = json_get_integer(object, "revision");
    change->time_s = history_read_time(object, "time", last);
    change->made_after_s = history_read_time(object, "made_after", last);
    change->made_before_s = history_read_time(object, "made_before", last);
    change->size = json_get_integer(object, "size");

    const char *op = json_get_text(object, "op");
    if (strcmp(op, "create") == 0) change->op = CORACLE__HISTORY_CHANGE__OP__CREATE;
    if (strcmp(op, "delete") == 0) change->op = CORACLE__HISTORY_CHANGE__OP__DELETE;

    bool is_negative;
    uint64_t magnitude;
    struct bytes lease = json_bytes(json_object_get(object, "lease"));
    if (lease.size > 0 && json_integer_of_text(lease, &is_negative, &magnitude))
        change->lease = (int64_t)(is_negative ? -magnitude : magnitude);
    return change;
}

Coracle__HistoryPage *history_page_of_json(const json_t *object, struct arena *arena)
{
    struct parsed_time last = {.text = ""};
    Coracle__HistoryPage *page = arena_alloc(arena, sizeof *page);
    coracle__history_page__init(page);
    page->revision = json_get_integer(object, "revision");
    page->oldest_revision = json_get_integer(object, "oldest_revision");
    page->oldest_time_s = history_read_time(object, "oldest_time", &last);
    page->next = (char *)json_get_text(object, "next");

    const json_t *changes = json_object_get(object, "changes");
    page->n_changes = json_array_size(changes);
    page->changes = arena_alloc(arena, page->n_changes * sizeof page->changes[0]);
    for (size_t i = 0; i < page->n_changes; i++)
        page->changes[i] = history_change_of_json(json_array_get(changes, i), &last, arena);
    return page;
}

/* ---- reading protobuf ---- */

static bool is_calendar_time(int64_t time_s)
{
    return time_s >= 0 && time_s <= CALENDAR_SECONDS_MAX;
}

Coracle__HistoryPage *history_page_unpack(struct bytes message, struct arena *arena)
{
    ProtobufCMessage *unpacked;
    if (protobuf_unpack(&coracle__history_page__descriptor, message, PROTOBUF_MEMORY_BYTES_MAX + message.size, arena,
                        &unpacked, NULL) != PROTOBUF_OK)
        return NULL;

    Coracle__HistoryPage *page = (Coracle__HistoryPage *)unpacked;
    utf8_sanitize(page->next);
    for (size_t i = 0; i < page->n_changes; i++) {
        const Coracle__HistoryChange *change = page->changes[i];
        if (!is_calendar_time(change->time_s) || !is_calendar_time(change->made_after_s) ||
            !is_calendar_time(change->made_before_s))
            return NULL;
    }
    return is_calendar_time(page->oldest_time_s) ? page : NULL;
}
