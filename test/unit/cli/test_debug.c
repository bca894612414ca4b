#include "cli/backup/debug.h"
#include "kv/kv_snapshot.h"

#include <stdlib.h>

#include "../commands.h"
#include "../replog/log_fixture.h"
#include "../unit.h"
#include "replog/files/raft_state.h"
#include "replog/files/snapshot_format.h"
#include "replog/log/wal_format.h"

#define NO_LOG "corruption offset=0 what=\"not a WAL segment\"\n"
#define NO_SNAPSHOT "corruption offset=0 what=\"not a snapshot\"\n"
#define NO_STATE "corruption offset=0 what=\"not a Raft state, WAL metadata or snapshot metadata file\"\n"

static void expect(const struct debug_print_options *options, struct bytes file, bool good, const char *text)
{
    struct buffer out = {0};
    bool is_good = debug_print(options, file, &out);
    buffer_append_byte(&out, 0);
    assert_string_equal((char *)out.data, text);
    assert_int_equal(is_good, good);
    buffer_free(&out);
}

static struct entry *command(const char *payload, raft_index index, raft_term term, uint32_t previous_chain)
{
    struct entry *entry = entry_new(ENTRY_COMMAND, strlen(payload));
    memcpy(entry_payload(entry), payload, strlen(payload));
    entry_seal(entry, index, term, previous_chain);
    return entry;
}

static void write_small_log(struct fixture *fixture)
{
    fixture_init(fixture, 1);
    fixture_add_segment(fixture, 20480);
    struct entry *first[2] = {command("a", 1, 3, 0), NULL};
    first[1] = command("bc", 2, 3, entry_chain(first[0]));
    fixture_write_entries(fixture, first, 2);
    fixture->commit = 1;
    char long_payload[600];
    memset(long_payload, 'x', sizeof long_payload - 1);
    long_payload[sizeof long_payload - 1] = '\0';
    struct entry *second = command(long_payload, 3, 4, fixture_chain(&fixture->log, 2));
    fixture_write_entries(fixture, &second, 1);
}

TEST(a_compressed_batch_shows_both_sizes)
{
    struct fixture fixture;
    fixture_init(&fixture, 1);
    struct fixture_segment *segment = fixture_add_segment(&fixture, 20480);
    fixture_write_header(&fixture);
    char payload[5001] = "";
    memset(payload, 'x', sizeof payload - 1);
    struct entry *entry = command(payload, 1, 3, 0);
    uint8_t scratch[8192], batch[8192];
    struct wal_batch_location location = {FIXTURE_LOG_ID, segment->file, 4096, 1};
    memcpy(segment->data + 4096, batch, wal_batch_encode_compressed(&location, 0, &entry, 1, scratch, batch));

    struct buffer out = {0};
    struct debug_print_options options = {.kind = DEBUG_PRINT_LOG, .entries = true};
    assert_true(debug_print(&options, bytes_of(segment->data, segment->size), &out));
    const char *text = buffer_string(&out);
    assert_non_null(strstr(text, " blocks=1 first_index=1 last_index=1 last_term=3 commit=0 records=5032 compressed="));
    assert_non_null(strstr(text, " payload=5000 "));
    buffer_free(&out);
    entry_unref(entry);
    fixture_free(&fixture);
}

TEST(a_log_segment_as_text_and_json)
{
    struct fixture fixture;
    write_small_log(&fixture);
    struct bytes file = bytes_of(fixture.segments[0].data, fixture.segments[0].size);
    struct debug_print_options options = {.kind = DEBUG_PRINT_LOG};
    expect(&options, file, true,
           "segment number=1 log_id=1c0ffee15badf00d size=20480 first_index=1 previous_term=0 previous_chain=00000000 "
           "first_batch=1\n"
           "batch offset=4096 number=1 blocks=1 first_index=1 last_index=2 last_term=3 commit=0 records=67\n"
           "blocks offset=4608 count=7 state=\"untouched\"\n"
           "batch offset=8192 number=2 blocks=2 first_index=3 last_index=3 last_term=4 commit=1 records=631\n"
           "blocks offset=9216 count=22 state=\"untouched\"\n");

    options.json = true;
    options.entries = true;
    char expected[2048] = "";
    struct buffer text = {0};
    buffer_append_format(
        &text,
        "{\"line\":\"segment\",\"number\":1,\"log_id\":\"1c0ffee15badf00d\",\"size\":20480,\"first_index\":1,"
        "\"previous_term\":0,\"previous_chain\":\"00000000\",\"first_batch\":1}\n"
        "{\"line\":\"batch\",\"offset\":4096,\"number\":1,\"blocks\":1,\"first_index\":1,\"last_index\":2,"
        "\"last_term\":3,\"commit\":0,\"records\":67}\n"
        "{\"line\":\"entry\",\"index\":1,\"term\":3,\"type\":\"command\",\"payload\":1,\"command\":\"malformed\","
        "\"chain\":\"%08x\"}\n"
        "{\"line\":\"entry\",\"index\":2,\"term\":3,\"type\":\"command\",\"payload\":2,\"command\":\"malformed\","
        "\"chain\":\"%08x\"}\n"
        "{\"line\":\"blocks\",\"offset\":4608,\"count\":7,\"state\":\"untouched\"}\n"
        "{\"line\":\"batch\",\"offset\":8192,\"number\":2,\"blocks\":2,\"first_index\":3,\"last_index\":3,"
        "\"last_term\":4,\"commit\":1,\"records\":631}\n"
        "{\"line\":\"entry\",\"index\":3,\"term\":4,\"type\":\"command\",\"payload\":599,\"command\":\"of another "
        "version\",\"chain\":\"%08x\"}\n"
        "{\"line\":\"blocks\",\"offset\":9216,\"count\":22,\"state\":\"untouched\"}\n",
        fixture_chain(&fixture.log, 1), fixture_chain(&fixture.log, 2), fixture_chain(&fixture.log, 3));
    memcpy(expected, text.data, text.size);
    buffer_free(&text);
    expect(&options, file, true, expected);
    fixture_free(&fixture);
}

TEST(entries_show_their_commands)
{
    struct fixture fixture;
    fixture_init(&fixture, 1);
    fixture_add_segment(&fixture, 20480);
    char key[100];
    memset(key, 'k', sizeof key);
    struct entry *entries[] = {
        command_put(bytes_of_string("a\x1b/\"\xff"), bytes_of_string("value"), 0),
        command_put(bytes_of(key, sizeof key), bytes_of(NULL, 0), 0),
        command_delete(bytes_of("a\0b", 3)),
        command_compact(77),
        entry_new(ENTRY_EMPTY, 0),
    };
    uint32_t chain = 0;
    for (uint32_t i = 0; i < ARRAY_COUNT(entries); i++) {
        entry_seal(entries[i], i + 1, 3, chain);
        chain = entry_chain(entries[i]);
    }
    fixture_write_entries(&fixture, entries, ARRAY_COUNT(entries));
    struct debug_print_options options = {.kind = DEBUG_PRINT_LOG, .entries = true};
    struct buffer out = {0};
    bool is_good = debug_print(&options, bytes_of(fixture.segments[0].data, fixture.segments[0].size), &out);
    buffer_append_byte(&out, 0);
    const char *text = (const char *)out.data;
    assert_non_null(strstr(text, "index=1 term=3 type=\"command\" payload=50 command=\"put\" "
                                 "key=\"a\\u001b/\\\"\\u00ff\" key_bytes=5 value=\"value\" value_bytes=5 chain="));
    assert_non_null(strstr(text,
                           "command=\"put\" key=\"kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk\" "
                           "key_bytes=100 value=\"\" value_bytes=0 chain="));
    assert_non_null(strstr(text, "command=\"delete\" key=\"a\\u0000b\" key_bytes=3 chain="));
    assert_non_null(strstr(text, "command=\"compact\" revision=77 chain="));
    assert_non_null(strstr(text, "type=\"empty\" payload=0 chain="));
    assert_true(is_good);
    buffer_free(&out);
    fixture_free(&fixture);
}

TEST(a_corrupt_log_segment)
{
    struct fixture fixture;
    write_small_log(&fixture);
    struct bytes file = bytes_of(fixture.segments[0].data, fixture.segments[0].size);
    struct debug_print_options options = {.kind = DEBUG_PRINT_LOG};

    /* Corrupts the second half of the last batch, and a partly written block after it. */
    fixture_block(&fixture, &fixture.batches[1], 1)[100] ^= 1;
    fixture.segments[0].data[12288] = 1;
    expect(&options, file, false,
           "segment number=1 log_id=1c0ffee15badf00d size=20480 first_index=1 previous_term=0 previous_chain=00000000 "
           "first_batch=1\n"
           "batch offset=4096 number=1 blocks=1 first_index=1 last_index=2 last_term=3 commit=0 records=67\n"
           "blocks offset=4608 count=7 state=\"untouched\"\n"
           "bad_batch offset=8192 number=2 blocks=2 last_index=3 last_term=4 reason=\"a block is missing or corrupt\"\n"
           "blocks offset=8704 count=1 state=\"corrupt\"\n"
           "blocks offset=9216 count=6 state=\"untouched\"\n"
           "blocks offset=12288 count=1 state=\"cut\"\n"
           "blocks offset=12800 count=15 state=\"untouched\"\n");

    /* Corrupts the first half of that batch, and truncates the file. */
    fixture_block(&fixture, &fixture.batches[1], 1)[100] ^= 1;
    fixture_block(&fixture, &fixture.batches[1], 0)[100] ^= 1;
    expect(&options, bytes_of(file.data, 9216 + 100), false,
           "segment number=1 log_id=1c0ffee15badf00d size=20480 first_index=1 previous_term=0 previous_chain=00000000 "
           "first_batch=1\n"
           "batch offset=4096 number=1 blocks=1 first_index=1 last_index=2 last_term=3 commit=0 records=67\n"
           "blocks offset=4608 count=7 state=\"untouched\"\n"
           "blocks offset=8192 count=1 state=\"corrupt\"\n"
           "bad_batch offset=8192 number=2 blocks=2 last_index=3 last_term=4 reason=\"its earlier blocks are missing "
           "or corrupt\"\n"
           "odd_bytes offset=9216 count=100\n");

    /* Without the segment's header, no batch can be read unless the caller knows the log's ID and the file's number. */
    fixture.segments[0].data[20] ^= 1;
    expect(&options, bytes_of(file.data, 8192), false,
           "segment header=\"corrupt\"\n"
           "blocks offset=4096 count=1 state=\"corrupt\"\n"
           "blocks offset=4608 count=7 state=\"untouched\"\n");
    options.log_id = FIXTURE_LOG_ID;
    options.file = (struct wal_file){1, 1};
    expect(&options, bytes_of(file.data, 8192), false,
           "segment header=\"corrupt\"\n"
           "batch offset=4096 number=1 blocks=1 first_index=1 last_index=2 last_term=3 commit=0 records=67\n"
           "blocks offset=4608 count=7 state=\"untouched\"\n");
    fixture_free(&fixture);
}

TEST(a_spare_segment_and_an_owing_one)
{
    uint8_t file[8192] = {0};
    struct debug_print_options options = {.kind = DEBUG_PRINT_LOG};
    expect(&options, bytes_of(file, sizeof file), true,
           "segment header=\"untouched\"\nblocks offset=4096 count=8 state=\"untouched\"\n");
    struct wal_segment_header header = {.log_id = 1,
                                        .file = {2, 2},
                                        .size_bytes = 8192,
                                        .first_index = 3,
                                        .uncertain = true,
                                        .known_last_index = 9,
                                        .known_last_term = 5};
    wal_segment_header_encode(&header, file);
    expect(&options, bytes_of(file, 4096), true,
           "segment number=2 log_id=0000000000000001 size=8192 first_index=3 previous_term=0 previous_chain=00000000 "
           "first_batch=0 known_last_index=9 known_last_term=5 extent_known=false\n");
}

/* Writes a snapshot with one chunk of keys, and returns that chunk's offset. */
static size_t write_small_snapshot(struct buffer *file)
{
    struct snapshot_header header = {
        .snapshot_id = 0xab,
        .cluster_id = 0xcd,
        .index = 3,
        .term = 4,
        .chain = 5,
        .position = 6,
        .floor = 7,
        .apply_hash = 8,
        /* Names and URLs with bytes that could disturb a terminal. */
        .members = {.count = 1,
                    .items = {{.id = 9,
                               .node_id = "n\x1b\"1",
                               .peer_urls = member_urls_of("h\\", 1),
                               .client_urls = member_urls_of("h\xff", 2)}}},
    };
    struct snapshot_writer writer = {.snapshot_id = header.snapshot_id};
    snapshot_write_header(&writer, &header, file);
    size_t keys_offset = file->size;
    snapshot_write_chunk(&writer, KV_CHUNK_KEYS, bytes_of_string("keys"), file);
    snapshot_write_end(&writer, file);
    return keys_offset;
}

TEST(a_snapshot_as_text)
{
    struct buffer file = {0};
    size_t keys_offset = write_small_snapshot(&file);
    struct debug_print_options options = {.kind = DEBUG_PRINT_SNAPSHOT};
#define HEAD                                                                                                           \
    "snapshot snapshot_id=00000000000000ab cluster_id=00000000000000cd index=3 term=4 chain=00000005 revision=6 "      \
    "compacted_revision=7 apply_hash=0000000000000008\n"                                                               \
    "member id=0000000000000009 node_id=\"n\\u001b\\\"1\" peer_urls=\"http://h\\\\:1\" "                               \
    "client_urls=\"http://h\\u00ff:2\" "                                                                               \
    "learner=false\n"                                                                                                  \
    "chunk offset=0 type=\"header\" payload=124\n"
    assert_int_equal(keys_offset, 140);
    expect(&options, buffer_bytes(&file), true,
           HEAD "chunk offset=140 type=\"keys\" payload=4\nchunk offset=160 type=\"end\" payload=8\n");
    expect(&options, bytes_of(file.data, 160), false,
           HEAD "chunk offset=140 type=\"keys\" payload=4\n"
                "corruption offset=160 what=\"the file is truncated\"\n");
    file.data[157] ^= 1;
    expect(&options, buffer_bytes(&file), false, HEAD "corruption offset=140 what=\"chunk checksum mismatch\"\n");
    buffer_free(&file);
}

TEST(state_files_as_json)
{
    static uint8_t file[SLOT_COUNT * SLOT_BYTES];
    struct debug_print_options options = {.kind = DEBUG_PRINT_STATE, .json = true};
    const struct raft_state raft_state = {.cluster_id = 1,
                                          .member = 2,
                                          .bootstrap_nonce = 3,
                                          .log_id = 4,
                                          .term = 5,
                                          .vote = 6,
                                          .incarnation = 7,
                                          .no_vote_before_term = 8,
                                          .recovering = true,
                                          .node_id = "node-1"};
    raft_state_encode(&raft_state, 9, file);
    expect(&options, bytes_of(file, sizeof file), false,
           "{\"line\":\"slot\",\"offset\":0,\"kind\":\"raft state\",\"state\":\"good\",\"generation\":9,"
           "\"node_id\":\"node-1\",\"member\":\"0000000000000002\",\"cluster_id\":\"0000000000000001\","
           "\"bootstrap_nonce\":\"0000000000000003\",\"log_id\":\"0000000000000004\",\"term\":5,"
           "\"vote\":\"0000000000000006\",\"incarnation\":7,\"no_vote_before_term\":8,\"recovering\":true}\n"
           "{\"line\":\"slot\",\"offset\":8192,\"kind\":\"unknown\",\"state\":\"empty\"}\n");

    const struct wal_metadata log_metadata = {.log_id = 10, .first_segment = 11, .last_segment = 12};
    const struct snapshot_metadata snapshot_metadata = {13, 14, 15, 16, 17};
    options.json = false;
    wal_metadata_encode(&log_metadata, 1, file);
    snapshot_metadata_encode(&snapshot_metadata, 2, file + SLOT_BYTES);
    expect(&options, bytes_of(file, sizeof file), true,
           "slot offset=0 kind=\"WAL metadata\" state=\"good\" generation=1 log_id=000000000000000a first_segment=11 "
           "last_segment=12\n"
           "slot offset=8192 kind=\"snapshot metadata\" state=\"good\" generation=2 epoch=13 index=14 term=15 size=16 "
           "snapshot_id=0000000000000011\n");
    /* The same with members. */
    struct raft_state named = raft_state;
    named.members.count = 2;
    named.members.items[0] =
        (struct configured_member){.id = 2, .node_id = "node-1", .peer_urls = member_urls_of("10.0.0.1", 6666)};
    named.members.items[1] =
        (struct configured_member){.id = 3, .node_id = "node-2", .peer_urls = member_urls_of("two", 7)};
    struct wal_metadata with = log_metadata;
    with.identity = named;
    wal_metadata_encode(&with, 1, file);
    raft_state_encode(&named, 2, file + SLOT_BYTES);
    expect(
        &options, bytes_of(file, sizeof file), true,
        "slot offset=0 kind=\"WAL metadata\" state=\"good\" generation=1 log_id=000000000000000a first_segment=11 "
        "last_segment=12 node_id=\"node-1\" cluster_id=0000000000000001 members=\"node-1@10.0.0.1:6666,node-2@two:7\"\n"
        "slot offset=8192 kind=\"raft state\" state=\"good\" generation=2 node_id=\"node-1\" member=0000000000000002 "
        "cluster_id=0000000000000001 bootstrap_nonce=0000000000000003 log_id=0000000000000004 term=5 "
        "vote=0000000000000006 incarnation=7 no_vote_before_term=8 recovering=true "
        "members=\"node-1@10.0.0.1:6666,node-2@two:7\"\n");
    file[100] ^= 1;
    expect(&options, bytes_of(file, SLOT_BYTES + 7), false,
           "slot offset=0 kind=\"WAL metadata\" state=\"corrupt\"\n"
           "slot offset=8192 kind=\"unknown\" state=\"corrupt\"\n");
    expect(
        &options, bytes_of(NULL, 0), false,
        "slot offset=0 kind=\"unknown\" state=\"empty\"\nslot offset=8192 kind=\"unknown\" state=\"empty\"\n" NO_STATE);
}

/* Prints a file of each kind, an empty file and a text file as every kind. */
TEST(a_file_of_another_kind_is_identified)
{
    struct fixture fixture;
    struct buffer snapshot = {0};
    static uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    static uint8_t text[2000];
    const struct wal_metadata metadata = {.log_id = 10, .first_segment = 11, .last_segment = 12};
    write_small_log(&fixture);
    write_small_snapshot(&snapshot);
    wal_metadata_encode(&metadata, 1, slots);
    wal_metadata_encode(&metadata, 1, slots + SLOT_BYTES);
    memset(text, 'x', sizeof text);
    const struct bytes files[] = {
        [DEBUG_PRINT_LOG] = bytes_of(fixture.segments[0].data, fixture.segments[0].size),
        [DEBUG_PRINT_SNAPSHOT] = buffer_bytes(&snapshot),
        [DEBUG_PRINT_STATE] = bytes_of(slots, sizeof slots),
        bytes_of(text, sizeof text),
        bytes_of(NULL, 0),
    };
    static const char *const verdicts[] = {NO_LOG, NO_SNAPSHOT, NO_STATE};
    for (size_t kind = 0; kind < ARRAY_COUNT(verdicts); kind++) {
        for (size_t i = 0; i < ARRAY_COUNT(files); i++) {
            struct debug_print_options options = {.kind = (enum debug_print_kind)kind};
            struct buffer out = {0};
            bool is_good = debug_print(&options, files[i], &out);
            buffer_append_byte(&out, '\0');
            assert_int_equal(is_good, i == kind);
            assert_int_equal(strstr((const char *)out.data, verdicts[kind]) != NULL, i != kind);
            buffer_free(&out);
        }
    }
    buffer_free(&snapshot);
    fixture_free(&fixture);
}

/* For any bytes, printing terminates, and all lines are complete. */
TEST(any_bytes_can_be_printed)
{
    struct random random;
    random_seed(&random, 5);
    for (int round = 0; round < 300; round++) {
        uint8_t file[10000];
        size_t size = (size_t)random_below(&random, sizeof file);
        for (size_t i = 0; i < size; i++) file[i] = random_chance(&random, 300) ? (uint8_t)random_u64(&random) : 0;
        for (int kind = 0; kind < 3; kind++) {
            struct debug_print_options options = {
                .kind = (enum debug_print_kind)kind, .json = round % 2 == 0, .entries = true};
            struct buffer out = {0};
            debug_print(&options, bytes_of(file, size), &out);
            if (out.size > 0) assert_int_equal(out.data[out.size - 1], '\n');
            buffer_free(&out);
        }
    }
}
