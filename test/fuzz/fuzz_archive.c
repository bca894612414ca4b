/*
 * Fuzzes an archive's change files, packs, markers and names, --keep, and the watch responses from which change files
 * are built. The target adds the checksums, since random bytes would never pass them. Accepted input must encode to the
 * same bytes again, and retention must never drop the newest base backup.
 */

#include "backup/archive/change_feed.h"
#include "backup/archive/retention.h"
#include "base/check.h"
#include "base/digest.h"

#define CONTENT_BYTES_MAX (1u << 20)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void append_checksum(struct buffer *data)
{
    uint8_t checksum[ARCHIVE_CHECKSUM_BYTES];
    digest_sha256(buffer_bytes(data), checksum);
    buffer_append(data, checksum, sizeof checksum);
}

static void check_retention(struct catalog *catalog)
{
    struct retention retention = {.released_timeline = 1};
    char problem[ERROR_TEXT_BYTES];
    struct archive_object newest = base_backup_object(catalog_newest(catalog));
    CHECK(retention_parse("1s,3m,4w", 60000, &retention, problem));
    const struct base_backup *boundary = retention_boundary(&retention, catalog, UINT32_MAX, UINT64_MAX);
    retention_apply(&retention, UINT32_MAX, boundary != NULL ? boundary->first_file : 0, catalog);
    CHECK(catalog->count > 0 && !catalog_is_obsolete(catalog, newest));
    CHECK(!catalog_is_obsolete(catalog, archive_object_of(OBJECT_CHANGES, newest.first)));
}

/* Returns true if the pack's content begins with a valid change file. */
static bool try_content(struct bytes content)
{
    struct reader files = reader_of(content);
    struct change_file file;
    if (change_file_decode(&files, &file) != NULL) return false;

    struct reader reader = reader_of(file.records);
    struct archive_change change = {.revision = file.head.revision_before};
    while (change_next(&reader, &change)) CHECK(change.key.size > 0 && change.revision > file.head.revision_before);
    CHECK(!reader.failed && change.revision == file.head.position.revision);
    reader = reader_of(file.records);
    for (uint64_t id, ttl_s; change_next_lease(&reader, &id, &ttl_s);) CHECK(id != 0 && (int64_t)ttl_s > 0);

    /* A catalog of release 0.4 must be valid in the current format, since it is copied into the next file. */
    struct catalog catalog = {0};
    struct buffer again = {0};
    bool is_0_4 = file.head.archive_id == 0;
    change_file_read_catalog(&file, &catalog);
    file.head.archive_id |= is_0_4;
    change_file_encode(&file.head, &catalog, file.records, &again);
    CHECK(is_0_4 || bytes_equal(buffer_bytes(&again), bytes_of(content.data, content.size - reader_left(&files))));
    files = reader_of(buffer_bytes(&again));
    CHECK(change_file_decode(&files, &file) == NULL);

    if (catalog.count > 0) check_retention(&catalog);
    catalog_free(&catalog);
    buffer_free(&again);
    return true;
}

static void try_stored(struct bytes stored)
{
    struct buffer content = {0};
    struct archive_marker marker;
    archive_marker_decode(stored, &marker);
    if (change_pack_decode(stored, CONTENT_BYTES_MAX, &content) == NULL) try_content(buffer_bytes(&content));
    buffer_free(&content);
}

static void try_text(const char *text)
{
    struct retention retention;
    char problem[ERROR_TEXT_BYTES], name[TARGET_NAME_BYTES];
    if (retention_parse(text, 1000, &retention, problem))
        CHECK(retention.span_count > 0 && retention.spans[0].count > 0);
    struct archive_object object = archive_object_parse(text);
    if (object.kind != OBJECT_UNKNOWN) CHECK(strcmp(archive_object_name(object, name), text) == 0);
}

/* Whatever a server sends, the archiver must be able to read the records that it builds from the response. */
static void try_records(struct bytes input, bool is_response)
{
    struct change_feed feed = {.limits.revision_bytes = 1000};
    struct change_header head = {
        .number = 1, .chain = 1, .revision_before = 1, .position.revision = 2, .archive_id = 1, .timeline = 1};
    struct buffer content = {0};
    if (is_response) {
        change_feed_reset(&feed, FEED_RESUME, &(struct archive_position){.cluster_id = 1, .revision = 1});
        change_feed_begin_watch(&feed);
        change_feed_handle_response(&feed, input, 1);
        change_feed_handle_response(&feed, input, 2); /* continues a revision, if the input is a fragment */
        head.position = feed.status.position;
    }
    change_file_encode(&head, &(struct catalog){0}, is_response ? buffer_bytes(&feed.records) : input, &content);
    CHECK(try_content(buffer_bytes(&content)) || !is_response);
    change_feed_free(&feed);
    buffer_free(&content);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer backup = {0};
    buffer_append(&backup, data, size);
    buffer_append_byte(&backup, '\0');
    try_text((const char *)backup.data);

    backup.size--;
    try_stored(buffer_bytes(&backup));
    append_checksum(&backup);
    try_stored(buffer_bytes(&backup));
    buffer_free(&backup);

    try_records(bytes_of(data, size), false);
    try_records(bytes_of(data, size), true);
    return 0;
}
