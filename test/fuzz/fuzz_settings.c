/*
 * Reads any bytes in each format of settings. A rejected text must have a reason. An accepted one must give keys below
 * its stem, in UTF-8, and the same ones after Windows has saved it.
 */
#include "base/check.h"
#include "base/types.h"
#include "base/utf8.h"
#include "dump/settings.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define STEM bytes_of_string("app/file")
#define BYTE_ORDER_MARK bytes_of_string("\xef\xbb\xbf")

static void check_as_saved_on_windows(const char *name, struct bytes text, const struct dump *dump)
{
    struct buffer saved = {0}, problem = {0};
    if (!bytes_has_prefix(text, BYTE_ORDER_MARK)) buffer_set(&saved, BYTE_ORDER_MARK);
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '\n' && (i == 0 || text.data[i - 1] != '\r')) buffer_append_byte(&saved, '\r');
        buffer_append_byte(&saved, text.data[i]);
    }

    struct dump again = {0};
    CHECK(settings_read(name, buffer_bytes(&saved), STEM, &again, &problem) && dump_sort(&again, &problem));
    CHECK(again.count == dump->count);
    for (size_t i = 0; i < dump->count; i++) {
        const struct dump_entry *entry = &dump->entries[i];
        CHECK(bytes_has_prefix(entry->key, STEM) && utf8_valid(entry->key) && utf8_valid(entry->value));
        CHECK(bytes_equal(again.entries[i].key, entry->key) && bytes_equal(again.entries[i].value, entry->value));
    }
    dump_free(&again);
    buffer_free(&saved);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *names[] = {".env", "a.properties", "a.json", "a.yaml"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        struct dump dump = {0};
        struct buffer problem = {0};
        bool is_accepted =
            settings_read(names[i], bytes_of(data, size), STEM, &dump, &problem) && dump_sort(&dump, &problem);
        CHECK(is_accepted == (problem.size == 0));
        if (is_accepted) check_as_saved_on_windows(names[i], bytes_of(data, size), &dump);

        buffer_free(&problem);
        dump_free(&dump);
    }
    return 0;
}
