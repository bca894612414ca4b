#include "api/audit/recent_writers.h"

#include "base/mem.h"

/* Reference-counted, so that consecutive revisions by the same writer share it. */
struct writer_text {
    uint32_t refs, size;
    uint8_t data[];
};

struct recent_writer {
    store_revision revision;
    struct writer_text *text;
};

static struct recent_writer *recent_writers_at(const struct recent_writers *writers, uint32_t index)
{
    return &writers->ring[(writers->first + index) % RECENT_WRITERS_COUNT_MAX];
}

static void forget_oldest(struct recent_writers *writers)
{
    struct writer_text *text = recent_writers_at(writers, 0)->text;
    writers->first = (writers->first + 1) % RECENT_WRITERS_COUNT_MAX;
    writers->count--;
    if (--text->refs > 0) return;
    writers->bytes -= text->size;
    mem_free(text);
}

void recent_writers_add(struct recent_writers *writers, store_revision revision, struct bytes fields)
{
    if (writers->ring == NULL) writers->ring = mem_alloc(RECENT_WRITERS_COUNT_MAX * sizeof writers->ring[0]);
    while (writers->count == RECENT_WRITERS_COUNT_MAX || writers->bytes > RECENT_WRITERS_BYTES_MAX) {
        forget_oldest(writers);
    }
    struct writer_text *text = writers->count > 0 ? recent_writers_at(writers, writers->count - 1)->text : NULL;
    if (text == NULL || !bytes_equal(bytes_of(text->data, text->size), fields)) {
        text = mem_alloc(sizeof *text + fields.size);
        *text = (struct writer_text){.size = (uint32_t)fields.size};
        memcpy(text->data, fields.data, fields.size);
        writers->bytes += fields.size;
    }
    text->refs++;
    *recent_writers_at(writers, writers->count++) = (struct recent_writer){revision, text};
}

void recent_writers_append(const struct recent_writers *writers, store_revision from, store_revision to,
                           struct buffer *out)
{
    uint32_t index = 0;
    for (uint32_t high = writers->count; index < high;) {
        uint32_t middle = index + (high - index) / 2;
        if (recent_writers_at(writers, middle)->revision < from) {
            index = middle + 1;
        } else {
            high = middle;
        }
    }
    buffer_append_string(out, ",\"changes\":[");
    for (size_t begin = out->size; index < writers->count && recent_writers_at(writers, index)->revision <= to;
         index++) {
        const struct recent_writer *writer = recent_writers_at(writers, index);
        if (out->size - begin >= RECENT_WRITERS_RESPONSE_BYTES) {
            buffer_append_format(out, "],\"next_revision\":%lld", (long long)writer->revision);
            return;
        }
        buffer_append_string(out, out->size > begin ? ",{\"revision\":" : "{\"revision\":");
        buffer_append_decimal(out, (uint64_t)writer->revision);
        buffer_append(out, writer->text->data, writer->text->size);
        buffer_append_byte(out, '}');
    }
    buffer_append_byte(out, ']');
}

void recent_writers_free(struct recent_writers *writers)
{
    while (writers->count > 0) forget_oldest(writers);
    mem_free(writers->ring);
    writers->ring = NULL;
}
