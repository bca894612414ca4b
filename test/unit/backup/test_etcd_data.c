/* The files of a stopped etcd: a database without data, and a log with one write. The write must never be lost
   unnoticed. */
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include <fcntl.h>
#include <stdio.h>

#include "../unit.h"
#include "backup/etcd_import/etcd_data.h"
#include "backup/restore/snapshot_file.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "etcd_files/bolt.h"
#include "store/store_leases.h"

static char directory[512];

static void write_file(const char *path, const struct buffer *content)
{
    int file = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_true(file >= 0 && write(file, content->data, content->size) == (ssize_t)content->size);
    close(file);
}

/* If `put` is true, the database has a key, but doesn't record which entry wrote it. */
static void write_database(const char *path, bool put)
{
    static const char revision[] = "\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0", value[] = "\x0a\x01k\x10\x02\x18\x02\x20\x01";
    struct bolt_writer writer = {.out = NULL};
    struct buffer out = {.data = NULL};
    for (unsigned pass = 0; pass < 2; pass++) {
        if (pass == 1) bolt_writer_begin_writing(&writer, &out);
        uint8_t *at = put ? bolt_writer_put(&writer, bytes_of(revision, 17), sizeof value - 1) : NULL;
        if (at != NULL) memcpy(at, value, sizeof value - 1);
        bolt_writer_end_bucket(&writer, "key");
        bolt_writer_end(&writer);
    }
    write_file(path, &out);
    bolt_writer_free(&writer);
    buffer_free(&out);
}

struct log_builder {
    struct buffer file;
    uint32_t checksum;
    uint64_t entry_count;
};

static void append_record(struct log_builder *log, uint64_t type, struct bytes message)
{
    size_t begin = log->file.size;
    log->checksum = crc32c(log->checksum, message.data, message.size);
    buffer_append_u64(&log->file, 0);
    protobuf_append_number(&log->file, 1, type);
    protobuf_append_number(&log->file, 2, log->checksum);
    protobuf_append_bytes(&log->file, 3, message);
    put_u64(log->file.data + begin, log->file.size - begin - 8);
}

/* Writes a log with one record. */
static void write_log(const char *path, uint64_t type, struct bytes message)
{
    struct log_builder log = {.checksum = 0};
    append_record(&log, type, message);
    write_file(path, &log.file);
    buffer_free(&log.file);
}

/* Writes a log with one entry that follows an empty database: a request, as a field of
   etcdserverpb.InternalRaftRequest. */
static void write_log_of(const char *path, uint32_t field, struct bytes request)
{
    struct buffer requests = {.data = NULL}, entry = {.data = NULL};
    protobuf_append_bytes(&requests, field, request);
    protobuf_append_number(&entry, 3, 2);
    protobuf_append_bytes(&entry, 4, buffer_bytes(&requests));
    write_log(path, 2, buffer_bytes(&entry));
    buffer_free(&requests);
    buffer_free(&entry);
}

static void write_log_of_put(const char *path)
{
    write_log_of(path, 4, bytes_of_string("\x0a\x03key"));
}

static int begin(void **state)
{
    (void)state;
    const char *base = getenv("TMPDIR");
    snprintf(directory, sizeof directory, "%s/coracle-etcd-data-XXXXXX", base != NULL ? base : P_tmpdir);
    if (mkdtemp(directory) == NULL || chdir(directory) != 0) return -1;
    if (system("mkdir -p old.etcd/member/snap old.etcd/member/wal elsewhere") != 0) return -1;
    write_database("old.etcd/member/snap/db", false);
    write_log_of_put("old.etcd/member/wal/0000000000000000-0000000000000000.wal");
    return 0;
}

static int end(void **state)
{
    (void)state;
    char command[600];
    snprintf(command, sizeof command, "rm -rf %s", directory);
    return chdir("/") == 0 ? system(command) : -1;
}

static enum error read_data(const char *path, struct snapshot_summary *out, char text[static ERROR_TEXT_BYTES])
{
    return snapshot_file_read(path, NULL, NULL, out, text);
}

TEST(the_log_is_found_however_the_path_is_written)
{
    static const char *const paths[][2] = {
        {".", "old.etcd"},     {".", "old.etcd/member"}, {"old.etcd/member", "snap/db"}, {"old.etcd/member/snap", "db"},
        {"elsewhere", "link"},
    };
    assert_int_equal(symlink("../old.etcd/member/snap/db", "elsewhere/link"), 0);
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        struct snapshot_summary summary;
        char text[ERROR_TEXT_BYTES];
        assert_int_equal(chdir(paths[i][0]), 0);
        if (read_data(paths[i][1], &summary, text) != ERR_OK) fail_msg("%s: %s", paths[i][1], text);
        assert_int_equal(summary.key_count, 1);
        assert_false(summary.lacks_log);
        assert_int_equal(chdir(directory), 0);
    }
}

TEST(a_lost_log_is_noticed)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(rename("old.etcd/member/wal", "wal"), 0);
    assert_int_equal(read_data("old.etcd", &summary, text), ERR_NO_FILE);
    assert_non_null(strstr(text, "old.etcd/member/wal: No such file"));
    assert_int_equal(symlink("../../wal", "old.etcd/member/wal"), 0); /* the error message suggests this link */
    assert_int_equal(read_data("old.etcd", &summary, text), ERR_OK);
    assert_int_equal(summary.key_count, 1);

    assert_int_equal(link("old.etcd/member/snap/db", "elsewhere/db"), 0);
    assert_int_equal(read_data("elsewhere/db", &summary, text), ERR_OK);
    assert_int_equal(summary.key_count, 0);
    assert_true(summary.lacks_log);
}

/* Otherwise the whole log would be applied to the database again. */
TEST(a_database_must_record_its_applied_index)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(system("mkdir -p bad.etcd/member/snap bad.etcd/member/wal"), 0);
    write_database("bad.etcd/member/snap/db", true);
    write_log_of_put("bad.etcd/member/wal/0000000000000000-0000000000000000.wal");
    assert_int_equal(read_data("bad.etcd", &summary, text), ERR_CORRUPT_FILE);
    assert_non_null(strstr(text, "bad.etcd/member/snap/db: the database is corrupt: it has no consistent index"));
}

/* The log names a snapshot from the leader, but the member was stopped before it had installed the snapshot. */
TEST(a_database_behind_its_snapshot_is_rejected)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(system("mkdir -p behind.etcd/member/snap behind.etcd/member/wal"), 0);
    write_database("behind.etcd/member/snap/db", false);
    write_log("behind.etcd/member/wal/0.wal", 5, bytes_of("\x08\x46", 2));
    assert_int_equal(read_data("behind.etcd", &summary, text), ERR_CORRUPT_FILE);
    assert_non_null(strstr(text, "records a snapshot at entry 70"));
}

/* The same member, but the leader's database had arrived. Its consistent index is 70. */
TEST(a_received_database_is_used)
{
    struct bolt_writer writer = {.out = NULL};
    struct buffer received = {.data = NULL};
    for (unsigned pass = 0; pass < 2; pass++) {
        if (pass == 1) bolt_writer_begin_writing(&writer, &received);
        uint8_t *at = bolt_writer_put(&writer, bytes_of_string("consistent_index"), 8);
        if (at != NULL) put_u64(at, __builtin_bswap64(70));
        bolt_writer_end_bucket(&writer, "meta");
        bolt_writer_end(&writer);
    }
    assert_int_equal(system("mkdir -p sent.etcd/member/snap sent.etcd/member/wal"), 0);
    write_database("sent.etcd/member/snap/db", false);
    write_file("sent.etcd/member/snap/0000000000000046.snap.db", &received);
    write_log("sent.etcd/member/wal/0.wal", 5, bytes_of("\x08\x46", 2));

    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    if (read_data("sent.etcd", &summary, text) != ERR_OK) fail_msg("%s", text);
    assert_int_equal(summary.header.index, 70);
    bolt_writer_free(&writer);
    buffer_free(&received);
}

/* The log of etcd 3.4 contains the password itself. */
TEST(a_password_without_a_hash_is_rejected)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(system("mkdir -p v34.etcd/member/snap v34.etcd/member/wal"), 0);
    write_database("v34.etcd/member/snap/db", false);
    write_log_of("v34.etcd/member/wal/0.wal", 1100,
                 bytes_of_string("\x0a\x03"
                                 "ann\x12\x06secret"));
    assert_int_equal(read_data("v34.etcd", &summary, text), ERR_BAD_VERSION);
    assert_non_null(strstr(text, "a password without a hash"));
    assert_null(strstr(text, "secret"));
    /* A hash in base64 is accepted, as in the database. */
    write_log_of("v34.etcd/member/wal/0.wal", 1100,
                 bytes_of_string("\x0a\x03"
                                 "ann\x22\x08JDJhJA=="));
    if (read_data("v34.etcd", &summary, text) != ERR_OK) fail_msg("%s", text);
}

/* Writes a log whose only entry has this data. */
static enum error read_with_entry(struct bytes data, char text[static ERROR_TEXT_BYTES])
{
    struct snapshot_summary summary;
    struct buffer entry = {.data = NULL};
    assert_int_equal(system("mkdir -p entry.etcd/member/snap entry.etcd/member/wal"), 0);
    write_database("entry.etcd/member/snap/db", false);
    protobuf_append_number(&entry, 3, 2);
    protobuf_append_bytes(&entry, 4, data);
    write_log("entry.etcd/member/wal/0.wal", 2, buffer_bytes(&entry));
    buffer_free(&entry);
    return read_data("entry.etcd", &summary, text);
}

TEST(an_entry_that_is_no_command_is_skipped_only_if_it_is_harmless)
{
    char text[ERROR_TEXT_BYTES];
    static const char v2_put[] = "\x08\x01\x12\x03PUT\x1a\x02/0\x22\x01v\x28\x00\x32\x00\x38\x00";
    assert_int_equal(read_with_entry(bytes_of(v2_put, sizeof v2_put - 1), text), ERR_OK);

    static const char v2_put_of_key[] = "\x08\x01\x12\x03PUT\x1a\x04/1/k\x22\x01v\x28\x00\x32\x00\x38\x00";
    assert_int_equal(read_with_entry(bytes_of(v2_put_of_key, sizeof v2_put_of_key - 1), text), ERR_BAD_VERSION);
    assert_non_null(strstr(text, "etcd's v2 API"));

    static const char field_12[] = "\xa2\x06\x00\x62\x00";
    assert_int_equal(read_with_entry(bytes_of(field_12, sizeof field_12 - 1), text), ERR_BAD_VERSION);
    assert_non_null(strstr(text, "a kind of request that Coracle doesn't know"));

    static const char role_with_odd_name[] = "\xa2\x06\x00\x82\x4b\x05\x0a\x03r\x00\xff";
    assert_int_equal(read_with_entry(bytes_of(role_with_odd_name, sizeof role_with_odd_name - 1), text), ERR_OK);

    static const char truncated_grant[] = "\xa2\x06\x00\x42\x01\x08";
    assert_int_equal(read_with_entry(bytes_of(truncated_grant, sizeof truncated_grant - 1), text), ERR_BAD_VERSION);
    assert_non_null(strstr(text, "entry 2 of its WAL can't be decoded"));
}

/* Fields of etcdserverpb.InternalRaftRequest. */
enum {
    RANGE = 3,
    PUT = 4,
    DELETE = 5,
    TXN = 6,
    GRANT = 8,
    REVOKE = 9,
    ALARM = 10,
    AUTH_ENABLE = 1000,
    ADD_USER = 1100,
    GRANT_ROLE = 1104,
    ADD_ROLE = 1200
};

/* Appends an entry of term 3. Its sender is root, who was authenticated at `auth_revision`, or nobody if that is 0. */
static void append_request(struct log_builder *log, uint64_t auth_revision, uint32_t field, const char *request)
{
    struct buffer header = {.data = NULL}, data = {.data = NULL}, entry = {.data = NULL};
    protobuf_append_bytes(&header, 2, bytes_of_string(auth_revision != 0 ? "root" : ""));
    protobuf_append_number(&header, 3, auth_revision);
    protobuf_append_bytes_present(&data, 100, buffer_bytes(&header));
    protobuf_append_bytes_present(&data, field, bytes_of_string(request));
    protobuf_append_number(&entry, 2, 3);
    protobuf_append_number(&entry, 3, 2 + log->entry_count++);
    protobuf_append_bytes(&entry, 4, buffer_bytes(&data));
    append_record(log, 2, buffer_bytes(&entry));
    buffer_free(&header);
    buffer_free(&data);
    buffer_free(&entry);
}

/* Returns the auth revision after these requests. */
static uint64_t append_auth_enable(struct log_builder *log)
{
    append_request(log, 0, ADD_USER, "\x0a\x04root\x22\x08JDJhJA==");
    append_request(log, 0, GRANT_ROLE, "\x0a\x04root\x12\x04root");
    append_request(log, 0, AUTH_ENABLE, "");
    return 3;
}

/* Saves the log in built.etcd, beside an empty database, and reads that directory. */
static enum error read_built_log(struct log_builder *log, struct snapshot_summary *out,
                                 char text[static ERROR_TEXT_BYTES])
{
    assert_int_equal(system("mkdir -p built.etcd/member/snap built.etcd/member/wal"), 0);
    write_database("built.etcd/member/snap/db", false);
    write_file("built.etcd/member/wal/0.wal", &log->file);
    buffer_free(&log->file);
    return read_data("built.etcd", out, text);
}

TEST(the_result_has_the_last_term_and_index_of_the_log)
{
    struct log_builder log = {.checksum = 0};
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    append_request(&log, 0, PUT, "\x0a\x01k");
    append_request(&log, 0, RANGE, "\x0a\x01k");
    assert_int_equal(read_built_log(&log, &summary, text), ERR_OK);
    assert_int_equal(summary.header.term, 3);
    assert_int_equal(summary.header.index, 3);

    struct log_end end;
    assert_int_equal(etcd_data_log_end("built.etcd", &end, text), ERR_OK);
    assert_int_equal(end.term, 3);
    assert_int_equal(end.index, 3);

    int running_etcd = open("built.etcd/member/snap/db", O_RDONLY);
    assert_int_equal(flock(running_etcd, LOCK_EX), 0);
    assert_int_equal(etcd_data_log_end("built.etcd", &end, text), ERR_LOCKED);
    close(running_etcd);
}

/* etcd rejects the first put, since a role was added after its sender was authenticated. The client repeats it. */
TEST(a_write_with_an_old_auth_revision_gets_no_revision)
{
    struct log_builder log = {.checksum = 0};
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    uint64_t auth_revision = append_auth_enable(&log);
    append_request(&log, auth_revision, ADD_ROLE, "\x0a\x01r");
    append_request(&log, auth_revision, PUT, "\x0a\x01k");
    append_request(&log, auth_revision + 1, PUT, "\x0a\x01k");
    assert_int_equal(read_built_log(&log, &summary, text), ERR_OK);
    assert_int_equal(summary.header.position, 2);
    assert_int_equal(summary.rejected_count, 1);
}

/* Without the lease, the put would be lost. */
TEST(a_lease_is_granted_without_a_user)
{
    struct log_builder log = {.checksum = 0};
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    uint64_t auth_revision = append_auth_enable(&log);
    append_request(&log, 0, GRANT, "\x08\x3c\x10\x07");
    append_request(&log, auth_revision, PUT, "\x0a\x01k\x18\x07");
    append_request(&log, 0, PUT, "\x0a\x06secret"); /* denied */
    assert_int_equal(read_built_log(&log, &summary, text), ERR_OK);
    assert_int_equal(summary.key_count, 1);
}

/* etcd has deleted all keys of the lease in one revision. Coracle would delete only a part. */
TEST(a_revocation_that_would_be_split_is_rejected)
{
    struct log_builder log = {.checksum = 0};
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES], put[16];
    append_request(&log, 0, GRANT, "\x08\x3c\x10\x07");
    for (unsigned i = 0; i <= LEASE_REVOKED_KEYS_MAX; i++) {
        snprintf(put, sizeof put, "\x0a\x05%05u\x18\x07", i);
        append_request(&log, 0, PUT, put);
    }
    append_request(&log, 0, REVOKE, "\x08\x07");
    assert_int_equal(read_built_log(&log, &summary, text), ERR_BAD_VERSION);
    assert_non_null(strstr(text, "exceeds a limit of Coracle"));
}

/* ---- requests on which the releases of etcd differ ---- */

static void assert_releases_differ(struct log_builder *log)
{
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    assert_int_equal(read_built_log(log, &summary, text), ERR_BAD_VERSION);
    assert_non_null(strstr(text, "some releases of etcd apply, and others reject"));
}

#define RAISE_NO_SPACE "\x08\x01\x18\x01"
#define RAISE_CORRUPT "\x08\x01\x18\x02"
#define DISARM_CORRUPT "\x08\x02\x18\x02"
/* Operations in the success branch of a transaction. */
#define TXN_PUT_K "\x12\x05\x12\x03\x0a\x01k"
#define TXN_NESTED_PUT_K "\x12\x09\x22\x07" TXN_PUT_K
#define TXN_RANGE_AT_REVISION_99 "\x12\x07\x0a\x05\x0a\x01k\x20\x63"

TEST(a_nested_put_may_or_may_not_pass_the_nospace_alarm)
{
    struct log_builder log = {.checksum = 0};
    append_request(&log, 0, ALARM, RAISE_NO_SPACE);
    append_request(&log, 0, TXN, TXN_NESTED_PUT_K);
    assert_releases_differ(&log);
}

TEST(an_alarm_may_or_may_not_hold_after_the_other_kind_is_disarmed)
{
    struct log_builder log = {.checksum = 0};
    append_request(&log, 0, ALARM, RAISE_NO_SPACE);
    append_request(&log, 0, ALARM, RAISE_CORRUPT);
    append_request(&log, 0, ALARM, DISARM_CORRUPT);
    append_request(&log, 0, PUT, "\x0a\x01k");
    assert_releases_differ(&log);
}

TEST(permissions_may_or_may_not_be_checked_during_an_alarm)
{
    struct log_builder log = {.checksum = 0};
    append_request(&log, append_auth_enable(&log), ALARM, RAISE_NO_SPACE);
    append_request(&log, 0, DELETE, "\x0a\x01k");
    assert_releases_differ(&log);
}

TEST(root_may_or_may_not_revoke_a_lease_with_an_old_auth_revision)
{
    struct log_builder log = {.checksum = 0};
    uint64_t auth_revision = append_auth_enable(&log);
    append_request(&log, 0, GRANT, "\x08\x3c\x10\x07");
    append_request(&log, auth_revision, PUT, "\x0a\x01k\x18\x07");
    append_request(&log, auth_revision - 1, REVOKE, "\x08\x07");
    assert_releases_differ(&log);
}

TEST(a_range_at_a_future_revision_may_or_may_not_prevent_a_put)
{
    struct log_builder log = {.checksum = 0};
    append_request(&log, 0, TXN, TXN_RANGE_AT_REVISION_99 TXN_PUT_K);
    assert_releases_differ(&log);
}

/* Whether etcd has accepted them or not, they have left no trace. */
TEST(doubtful_requests_that_change_nothing_are_skipped)
{
    struct log_builder log = {.checksum = 0};
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    append_auth_enable(&log);
    append_request(&log, 0, TXN, TXN_RANGE_AT_REVISION_99);
    append_request(&log, 0, TXN, "\x12\x0b\x22\x09\x12\x07\x12\x05\x0a\x01k\x18\x07"); /* the lease is missing */
    if (read_built_log(&log, &summary, text) != ERR_OK) fail_msg("%s", text);
    assert_int_equal(summary.header.position, 1);
}

int main(void)
{
    return unit_run(begin, end);
}
