/*
 * Reads any bytes as a JSON dump. A rejected dump must have a reason. An accepted one must have each key once, in order,
 * and give the same entries after it has been written as an export.
 */
#include "base/check.h"
#include "codec/json.h"
#include "dump/dump.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(const struct dump *dump)
{
    struct buffer text = {0}, problem = {0};
    json_append_format(&text, "{'prefix':'','count':%zu,'keys':[", dump->count);
    for (size_t i = 0; i < dump->count; i++) {
        CHECK(dump->entries[i].key.size > 0);
        CHECK(i == 0 || bytes_compare(dump->entries[i - 1].key, dump->entries[i].key) < 0);
        json_append_format(&text, ",{");
        json_append_data(&text, "k", dump->entries[i].key);
        json_append_data(&text, "v", dump->entries[i].value);
        json_append_format(&text, "}");
    }
    json_append_format(&text, "]}");

    struct dump again = {0};
    CHECK(dump_read_json(buffer_bytes(&text), &again, &problem) && again.count == dump->count);
    CHECK(dump_move(&again, bytes_of_string(""), bytes_of_string("new/"), &problem));
    CHECK(dump_move(&again, bytes_of_string("new/"), bytes_of_string(""), &problem));
    for (size_t i = 0; i < dump->count; i++) {
        CHECK(bytes_equal(again.entries[i].key, dump->entries[i].key));
        CHECK(bytes_equal(again.entries[i].value, dump->entries[i].value));
    }
    dump_free(&again);
    buffer_free(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct dump dump = {0};
    struct buffer problem = {0};
    bool is_accepted = dump_read_json(bytes_of(data, size), &dump, &problem);
    CHECK(is_accepted == (problem.size == 0));
    if (is_accepted) check_round_trip(&dump);

    buffer_free(&problem);
    dump_free(&dump);
    return 0;
}
