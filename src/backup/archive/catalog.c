#include "backup/archive/catalog.h"

#include "base/check.h"
#include "base/mem.h"

void catalog_free(struct catalog *catalog)
{
    mem_free(catalog->copies);
    *catalog = (struct catalog){0};
}

void catalog_assign(struct catalog *to, const struct catalog *from)
{
    for (to->count = 0; to->count < from->count; to->count++) {
        MEM_GROW(to->copies, to->count, to->capacity);
        to->copies[to->count] = from->copies[to->count];
    }
}

const struct archive_copy *catalog_newest(const struct catalog *catalog)
{
    return catalog->count > 0 ? &catalog->copies[catalog->count - 1] : NULL;
}

const struct archive_copy *catalog_find(const struct catalog *catalog, uint64_t first_file)
{
    for (size_t i = catalog->count; i > 0; i--) {
        if (catalog->copies[i - 1].first_file == first_file) return &catalog->copies[i - 1];
    }
    return NULL;
}

void catalog_add(struct catalog *catalog, const struct archive_copy *copy)
{
    CHECK(catalog->count < CATALOG_COPIES_MAX);
    MEM_GROW(catalog->copies, catalog->count, catalog->capacity);
    struct archive_copy *added = &catalog->copies[catalog->count++];
    *added = *copy;
    added->kept_from = catalog->count == 1 ? copy->line : copy->first_file;
    added->kept_to = ARCHIVE_NUMBER_MAX;
    if (catalog->count == 1) return;

    CHECK(added[-1].first_file < copy->first_file);
    added[-1].kept_to = copy->first_file - 1;
}

void catalog_end_line(struct catalog *catalog, uint64_t line, uint64_t until_ms, uint64_t until_revision,
                      bool by_clock_step)
{
    for (size_t i = catalog->count; i > 0 && catalog->copies[i - 1].line == line; i--) {
        catalog->copies[i - 1].until_ms = until_ms;
        catalog->copies[i - 1].until_revision = until_revision;
        catalog->copies[i - 1].ends_with_clock_step = by_clock_step;
    }
}

uint64_t catalog_next_kept(const struct catalog *catalog, uint64_t number)
{
    for (size_t i = 0; i < catalog->count; i++) {
        const struct archive_copy *copy = &catalog->copies[i];
        if (copy->kept_from != 0 && number <= copy->kept_to) return number > copy->kept_from ? number : copy->kept_from;
    }
    return number;
}

uint64_t catalog_previous_kept(const struct catalog *catalog, uint64_t number)
{
    for (size_t i = catalog->count; i > 0; i--) {
        const struct archive_copy *copy = &catalog->copies[i - 1];
        if (copy->kept_from != 0 && number >= copy->kept_from) return number < copy->kept_to ? number : copy->kept_to;
    }
    return catalog->count == 0 ? number : 0;
}

bool catalog_is_obsolete(const struct catalog *catalog, struct archive_object object)
{
    if (object.kind == OBJECT_CHANGES || object.kind == OBJECT_MERGED) {
        return catalog_next_kept(catalog, object.first) > object.last;
    }
    if (object.kind != OBJECT_COPY || catalog->count == 0) return false;

    const struct archive_copy *listed = catalog_find(catalog, object.first);
    return object.first < catalog_newest(catalog)->first_file && (listed == NULL || listed->id != object.copy_id);
}
