/* etcd's WAL: records across files, entries that replace others, torn tails, and corruption.
   test/compat/etcd/test_migration.py reads real logs. */
#include "etcd_files/etcd_wal.h"

#include <stdlib.h>

#include "../unit.h"
#include "base/crc32c.h"
#include "base/protobuf_wire.h"

enum { METADATA = 1, ENTRY = 2, HARD_STATE = 3, CHECKSUM = 4, SNAPSHOT = 5 };

static uint32_t checksum;

static void append_record(struct buffer *file, uint64_t type, struct bytes data)
{
    struct buffer record = {.data = NULL};
    if (type != CHECKSUM) checksum = crc32c(checksum, data.data, data.size);
    protobuf_append_number(&record, 1, type);
    protobuf_append_number_present(&record, 2, checksum);
    if (type != CHECKSUM) protobuf_append_bytes_present(&record, 3, data);
    uint64_t padding = (8 - record.size % 8) % 8;
    buffer_append_u64(file, record.size | (padding == 0 ? 0 : (0x80 | padding) << 56));
    buffer_append(file, record.data, record.size);
    for (uint64_t i = 0; i < padding; i++) buffer_append_byte(file, 0);
    buffer_free(&record);
}

static void append_entry(struct buffer *file, uint64_t term, uint64_t index, const char *data)
{
    struct buffer entry = {.data = NULL};
    protobuf_append_number(&entry, 2, term);
    protobuf_append_number(&entry, 3, index);
    protobuf_append_bytes(&entry, 4, bytes_of_string(data));
    append_record(file, ENTRY, buffer_bytes(&entry));
    buffer_free(&entry);
}

static void begin_file(struct buffer *file)
{
    buffer_clear(file);
    append_record(file, CHECKSUM, bytes_of(NULL, 0));
    append_record(file, METADATA, bytes_of_string("\x08\x07\x10\x2a")); /* member 7 of cluster 42 */
}

static void append_zeros(struct buffer *file, size_t count)
{
    for (size_t i = 0; i < count; i++) buffer_append_byte(file, 0);
}

static void assert_entry(const struct etcd_wal *wal, size_t at, uint64_t index, const char *data)
{
    assert_int_equal(wal->entries[at].index, index);
    assert_true(bytes_equal(wal->entries[at].data, bytes_of_string(data)));
}

static void assert_last(const struct etcd_wal *wal, uint64_t term, uint64_t index)
{
    assert_int_equal(etcd_wal_last(wal).term, term);
    assert_int_equal(etcd_wal_last(wal).index, index);
}

TEST(test_two_files)
{
    char text[ERROR_TEXT_BYTES];
    struct etcd_wal wal = {.count = 0};
    struct buffer first = {.data = NULL}, second = {.data = NULL};
    checksum = 0;
    begin_file(&first);
    append_entry(&first, 1, 5, "five");
    append_entry(&first, 1, 6, "six, which no other member had");
    append_entry(&first, 1, 7, "seven likewise");
    append_entry(&first, 2, 6, "six");
    append_zeros(&first, 1000); /* space that etcd allocated in advance */
    begin_file(&second);
    append_entry(&second, 2, 7, "seven");
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&first), text), ERR_OK);
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&second), text), ERR_OK);
    assert_int_equal(wal.count, 3);
    assert_entry(&wal, 0, 5, "five");
    assert_entry(&wal, 1, 6, "six");
    assert_entry(&wal, 2, 7, "seven");
    assert_last(&wal, 2, 7);
    assert_int_equal(wal.cluster_id, 42);
    etcd_wal_free(&wal);

    wal = (struct etcd_wal){.count = 0};
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&second), text), ERR_OK); /* older files may have been deleted */
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&first), text), ERR_CORRUPT_FILE);
    assert_string_equal(text, "offset 0: checksum mismatch with the previous WAL file");
    etcd_wal_free(&wal);
    buffer_free(&first);
    buffer_free(&second);
}

/* The write of the last record may have missed any sector, while the other sectors were written. */
TEST(test_torn_ends)
{
    char text[ERROR_TEXT_BYTES];
    struct buffer file = {.data = NULL};
    checksum = 0;
    begin_file(&file);
    append_entry(&file, 1, 1, "one");
    char two[3000];
    memset(two, '2', sizeof two);
    two[sizeof two - 1] = '\0';
    append_entry(&file, 1, 2, two);
    for (size_t kept = 512; kept < file.size - 8; kept += 512) {
        struct buffer torn = {.data = NULL};
        buffer_append(&torn, file.data, kept);
        append_zeros(&torn, file.size - kept + 4096);
        struct etcd_wal wal = {.count = 0};
        assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&torn), text), ERR_OK);
        assert_int_equal(wal.count, 1);
        assert_true(wal.torn);
        assert_last(&wal, 1, 1);
        assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&file), text), ERR_CORRUPT_FILE);
        etcd_wal_free(&wal);
        buffer_free(&torn);
    }
    buffer_free(&file);
}

/* Returns the number of entries in the file, or -1 if it is corrupt. */
static int count_entries(struct bytes file)
{
    char text[ERROR_TEXT_BYTES];
    struct etcd_wal wal = {.count = 0};
    int count = etcd_wal_read(&wal, file, text) == ERR_OK ? (int)wal.count : -1;
    etcd_wal_free(&wal);
    return count;
}

static void append_long_entry(struct buffer *file, uint64_t index, size_t size)
{
    char data[2048] = "";
    memset(data, 'x', size);
    append_entry(file, 1, index, data);
}

/* The file ends inside a record that overran the preallocated space. That record begins anywhere in a sector. */
TEST(test_a_record_is_torn_at_the_end_of_the_file)
{
    struct buffer file = {.data = NULL};
    for (size_t first_bytes = 1; first_bytes < 530; first_bytes++) {
        checksum = 0;
        begin_file(&file);
        append_long_entry(&file, 1, first_bytes);
        size_t begin = file.size;
        append_long_entry(&file, 2, 2000);
        for (size_t kept = (begin / 512 + 1) * 512; kept < file.size; kept += 512) {
            assert_int_equal(count_entries(bytes_of(file.data, kept)), 1);
            /* No crash ends a file inside a sector. This is an incomplete copy, which may lack much more. */
            if (kept + 1 < file.size) assert_int_equal(count_entries(bytes_of(file.data, kept + 1)), -1);
        }
    }
    buffer_free(&file);
}

/* After a power failure, any one sector of the last record may be missing, even that with its header. */
TEST(test_a_missing_sector_is_a_tear_only_in_the_last_record)
{
    struct buffer file = {.data = NULL};
    for (size_t first_bytes = 1; first_bytes < 530; first_bytes++) {
        for (size_t sector = 0; sector < 3; sector++) {
            checksum = 0;
            begin_file(&file);
            append_long_entry(&file, 1, first_bytes);
            size_t begin = file.size, sector_end = (begin / 512 + sector + 1) * 512;
            append_long_entry(&file, 2, 2000);
            size_t end = file.size, missing = sector == 0 ? begin : sector_end - 512;
            append_entry(&file, 1, 3, "three");
            append_zeros(&file, 4096 - file.size);

            memset(file.data + missing, 0, sector_end - missing);
            assert_int_equal(count_entries(buffer_bytes(&file)), -1);
            memset(file.data + end, 0, file.size - end);
            assert_int_equal(count_entries(buffer_bytes(&file)), 1);
        }
    }
    buffer_free(&file);
}

/* With a wrong size, a record seems to end among the zeros or beyond the file, just as a torn one does. */
TEST(test_a_corrupt_header_never_shortens_the_log)
{
    struct buffer file = {.data = NULL};
    size_t begins[3];
    checksum = 0;
    begin_file(&file);
    for (size_t i = 0; i < 3; i++) {
        begins[i] = file.size;
        append_long_entry(&file, i + 1, 300);
    }
    append_zeros(&file, 65536 - file.size);

    for (size_t i = 0; i < 3; i++) {
        uint8_t *header = file.data + begins[i], intact[8];
        memcpy(intact, header, 8);
        for (unsigned bit = 0; bit < 64; bit++) {
            header[bit / 8] ^= (uint8_t)(1u << bit % 8);
            int count = count_entries(buffer_bytes(&file));
            assert_true(count == -1 || (count == 3 && bit >= 56)); /* some bits of the last byte mean nothing */
            memcpy(header, intact, 8);
        }
        memset(header, 0, 8);
        assert_int_equal(count_entries(buffer_bytes(&file)), -1);
        memcpy(header, intact, 8);
    }
    buffer_free(&file);
}

static void append_snapshot(struct buffer *file, uint64_t term, uint64_t index)
{
    struct buffer snapshot = {.data = NULL};
    protobuf_append_number(&snapshot, 1, index);
    protobuf_append_number(&snapshot, 2, term);
    append_record(file, SNAPSHOT, buffer_bytes(&snapshot));
    buffer_free(&snapshot);
}

/* A member that was far behind got a snapshot instead of entries. */
TEST(test_snapshots)
{
    char text[ERROR_TEXT_BYTES];
    struct buffer file = {.data = NULL};
    struct etcd_wal wal = {.count = 0};
    checksum = 0;
    begin_file(&file);
    append_snapshot(&file, 0, 0);
    append_entry(&file, 1, 1, "one");
    append_entry(&file, 1, 2, "two");
    append_snapshot(&file, 1, 1); /* the member's own snapshot */
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&file), text), ERR_OK);
    assert_int_equal(wal.count, 2);
    etcd_wal_free(&wal);
    wal = (struct etcd_wal){.count = 0};
    append_snapshot(&file, 1, 70);
    append_entry(&file, 1, 71, "seventy-one");
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&file), text), ERR_OK);
    assert_int_equal(wal.count, 1);
    assert_int_equal(wal.snapshot_index, 70);
    assert_entry(&wal, 0, 71, "seventy-one");
    etcd_wal_free(&wal);
    buffer_free(&file);
}

/* A deposed leader has a longer log than the snapshot that its successor sends. */
TEST(test_a_snapshot_replaces_a_longer_log_of_another_term)
{
    char text[ERROR_TEXT_BYTES];
    struct buffer file = {.data = NULL};
    struct etcd_wal wal = {.count = 0};
    checksum = 0;
    begin_file(&file);
    for (uint64_t index = 1; index <= 9; index++) append_entry(&file, 1, index, "never committed");
    append_snapshot(&file, 2, 5);
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&file), text), ERR_OK);
    assert_int_equal(wal.count, 0);
    assert_last(&wal, 2, 5);
    etcd_wal_free(&wal);
    buffer_free(&file);
}

/* The checksum doesn't cover the type. Each kind of record is tried as the last one, where no gap can give it away. */
TEST(test_any_change_of_a_records_type_is_corruption)
{
#define DATA(text) bytes_of(text, sizeof text - 1)
    const struct {
        uint8_t type;
        struct bytes data;
    } records[] = {
        {CHECKSUM, DATA("")},
        {METADATA, DATA("\x08\x07\x10\x2a")},
        {SNAPSHOT, DATA("\x08\x00\x10\x00")},                 /* of a new cluster */
        {ENTRY, DATA("\x08\x01\x10\x01\x18\x01\x22\x01x")},   /* a configuration change */
        {HARD_STATE, DATA("\x08\x01\x10\x00\x18\x01")},       /* without a vote */
        {ENTRY, DATA("\x08\x00\x10\x02\x18\x02")},            /* a new leader's empty entry */
        {ENTRY, DATA("\x10\x02\x18\x03")},                    /* the same, from etcd 3.7 */
        {ENTRY, DATA("\x08\x00\x10\x02\x18\x04\x22\x01x")},   /* a write */
        {HARD_STATE, DATA("\x08\x02\x10\x02\x18\x04")},       /* would fit as entry 4 of term 2 */
        {SNAPSHOT, DATA("\x08\x03\x10\x02")},                 /* from etcd 3.4 */
        {SNAPSHOT, DATA("\x08\x04\x10\x02\x1a\x02\x08\x07")}, /* with its voters */
    };
    struct buffer file = {.data = NULL};
    checksum = 0;
    for (size_t i = 0; i < sizeof records / sizeof records[0]; i++) {
        size_t type_at = file.size + 9;
        append_record(&file, records[i].type, records[i].data);
        for (unsigned type = 0; type < 256; type++) {
            file.data[type_at] = (uint8_t)type;
            assert_int_equal(count_entries(buffer_bytes(&file)) >= 0, type == records[i].type);
        }
        file.data[type_at] = records[i].type;
    }
    assert_int_equal(count_entries(buffer_bytes(&file)), 4);
    buffer_free(&file);
}

TEST(test_corruption)
{
    char text[ERROR_TEXT_BYTES];
    struct buffer file = {.data = NULL};
    checksum = 0;
    begin_file(&file);
    append_entry(&file, 1, 1, "one");
    append_entry(&file, 1, 2, "two");
    append_entry(&file, 1, 3, "three");
    /* The checksum notices a change of any byte in an entry's text. */
    for (size_t at = 0; at < file.size; at++) {
        if (file.data[at] != 'e') continue;
        file.data[at] ^= 0x20;
        struct etcd_wal wal = {.count = 0};
        enum error error = etcd_wal_read(&wal, buffer_bytes(&file), text);
        assert_int_equal(error, ERR_CORRUPT_FILE); /* also for the last entry, which was acknowledged */
        assert_string_equal(strchr(text, ':'), ": corrupt record");
        etcd_wal_free(&wal);
        file.data[at] ^= 0x20;
    }
    struct etcd_wal wal = {.count = 0};
    append_entry(&file, 1, 5, "five without four");
    assert_int_equal(etcd_wal_read(&wal, buffer_bytes(&file), text), ERR_CORRUPT_FILE);
    assert_non_null(strstr(text, "gap in the log"));
    etcd_wal_free(&wal);
    buffer_free(&file);
}
