/*
 * Backup and restore: all corruption is detected, and the members that are restored from one file agree on a new
 * cluster.
 */
#include <stdlib.h>
#include <unistd.h>

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "../unit.h"
#include "backup/restore/slots_file.h"
#include "backup/restore/snapshot_file.h"
#include "base/crc32c.h"
#include "base/digest.h"
#include "base/mem.h"
#include "cli/backup/backup_file.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "etcd_files/etcd_db.h"
#include "kv/kv_snapshot.h"
#include "kv/users.h"
#include "os/disk.h"
#include "replog/files/raft_state.h"
#include "replog/log/wal_format.h"

static char directory[512];
static int saved_stdout = -1;

/* The commands print for humans. The tests check only the files that they write. */
static int enter_directory(void **state)
{
    (void)state;
    const char *base = getenv("TMPDIR");
    snprintf(directory, sizeof directory, "%s/coracle-restore-XXXXXX", base != NULL ? base : P_tmpdir);
    assert_non_null(mkdtemp(directory));
    return chdir(directory);
}

static int leave_directory(void **state)
{
    (void)state;
    char command[600];
    assert_int_equal(chdir("/"), 0);
    snprintf(command, sizeof command, "rm -rf %s", directory);
    return system(command);
}

static void silence(bool on)
{
    fflush(stdout);
    fflush(stderr);
    static int saved_stderr = -1;
    if (on) {
        int null = open("/dev/null", O_WRONLY);
        saved_stdout = dup(1);
        saved_stderr = dup(2);
        dup2(null, 1);
        dup2(null, 2);
        close(null);
    } else {
        dup2(saved_stdout, 1);
        dup2(saved_stderr, 2);
        close(saved_stdout);
        close(saved_stderr);
    }
}

static int backup_command(int argument_count, char **arguments)
{
    return call_command("backup", argument_count, arguments);
}

/* Runs a command with the words of `line`. */
static int run(int (*command)(int argument_count, char **arguments), const char *line)
{
    char text[512];
    char *words[16];
    int count = 0;
    snprintf(text, sizeof text, "%s", line);
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) words[count++] = word;
    silence(true);
    int exit_code = command(count, words);
    silence(false);
    return exit_code;
}

static void write_file(const char *path, const void *data, size_t size)
{
    FILE *stream = fopen(path, "w");
    assert_non_null(stream);
    assert_int_equal(fwrite(data, 1, size, stream), size);
    fclose(stream);
}

static struct buffer read_file(const char *path)
{
    struct buffer out = {0};
    char chunk[4096];
    size_t got;
    FILE *stream = fopen(path, "r");
    assert_non_null(stream);
    while ((got = fread(chunk, 1, sizeof chunk, stream)) > 0) buffer_append(&out, chunk, got);
    fclose(stream);
    return out;
}

/* ---- a snapshot to work with ---- */

static void append_item(struct buffer *out, uint8_t flags, const char *key, const char *value)
{
    buffer_append_byte(out, flags);
    if ((flags & 1) == 0) buffer_append_u32(out, (uint32_t)strlen(key));
    if ((flags & 2) == 0) {
        buffer_append_u32(out, (uint32_t)strlen(value));
        buffer_append_u64(out, 2); /* create revision */
    }
    buffer_append_u64(out, 3);
    if ((flags & 2) == 0) {
        buffer_append_u64(out, 1); /* version */
        buffer_append_u64(out, 0); /* lease */
    }
    buffer_append_u32(out, 0);
    if ((flags & 1) == 0) buffer_append_string(out, key);
    if ((flags & 2) == 0) buffer_append_string(out, value);
}

/* Three keys exist: a (written twice), c (deleted, then written again) and d. The keys b and e were deleted. Newest
   versions come first. */
#define HISTORY_BYTES_BUDGET 7654321

/* Appends the dedup table (replog/core/dedup.h) with one member's window. A restore doesn't depend on
   that window's length. */
static void append_dedup(struct buffer *out)
{
    buffer_append_u32(out, 1);
    buffer_append_u32(out, 1);
    buffer_append_u64(out, HISTORY_BYTES_BUDGET);
    buffer_append_string(out, "of the old cluster's member");
}

static struct buffer make_snapshot(uint8_t secret)
{
    struct buffer file = {0};
    struct buffer payload = {0};
    struct snapshot_header header = {
        .snapshot_id = 0x1111,
        .cluster_id = 0x2222,
        .index = 40,
        .term = 6,
        .chain = 0x3333,
        .position = 9,
        .floor = 1,
        .apply_hash = 0x4444,
        .members = {.count = 1},
    };
    configured_member_set_name(&header.members.items[0], "old");
    struct snapshot_writer writer = {.snapshot_id = header.snapshot_id};
    snapshot_write_header(&writer, &header, &file);
    append_dedup(&payload);
    snapshot_write_chunk(&writer, SNAPSHOT_CHUNK_DEDUP, buffer_bytes(&payload), &file);
    buffer_clear(&payload);
    append_item(&payload, 0, "a", "2");
    append_item(&payload, 1, NULL, "1");
    append_item(&payload, 2, "b", NULL);
    append_item(&payload, 1, NULL, "1");
    append_item(&payload, 0, "c", "3");
    snapshot_write_chunk(&writer, KV_CHUNK_KEYS, buffer_bytes(&payload), &file);
    buffer_clear(&payload);
    append_item(&payload, 1 | 2, NULL, NULL);
    append_item(&payload, 1, NULL, "1");
    append_item(&payload, 0, "d", "");
    append_item(&payload, 2, "e", NULL);
    snapshot_write_chunk(&writer, KV_CHUNK_KEYS, buffer_bytes(&payload), &file);
    buffer_clear(&payload);
    for (size_t i = 0; i < USERS_SECRET_BYTES; i++) buffer_append_byte(&payload, secret);
    snapshot_write_chunk(&writer, KV_CHUNK_TOKEN_SECRET, buffer_bytes(&payload), &file);
    snapshot_write_end(&writer, &file);
    buffer_free(&payload);
    return file;
}

static enum error summarize(const char *path, struct snapshot_summary *summary)
{
    char text[ERROR_TEXT_BYTES];
    enum error error = snapshot_file_read(path, NULL, NULL, summary, text);
    if (error != ERR_OK) assert_non_null(strstr(text, path));
    return error;
}

/* ---- backup ---- */

TEST(a_backup_is_summarized)
{
    struct snapshot_summary summary;
    struct buffer file = make_snapshot(0);
    write_file("b1.snap", file.data, file.size);
    assert_int_equal(summarize("b1.snap", &summary), ERR_OK);
    assert_int_equal(summary.key_count, 3);
    assert_int_equal(summary.chunk_count, 6);
    assert_int_equal(summary.size_bytes, file.size);
    assert_int_equal(summary.header.index, 40);
    assert_int_equal(run(backup_command, "b1.snap --check"), CLI_OK);
    buffer_free(&file);
}

TEST(backup_reports_a_missing_snapshot)
{
    assert_int_equal(mkdir("empty", 0700), 0);
    assert_int_equal(run(backup_command, "b2.snap --data-dir=empty"), CLI_FAILED);
    assert_int_equal(run(backup_command, "b2.snap --data-dir=nowhere"), CLI_FAILED);
    assert_int_equal(run(backup_command, "b2.snap --snapshot-path=empty"), CLI_FAILED);
    assert_int_equal(run(backup_command, "b2.snap --allow-corrupt"), CLI_USAGE);
    assert_int_equal(run(backup_command, "b2.snap --data-dir=empty --format=zip"), CLI_USAGE);
    assert_int_equal(run(backup_command, "- --data-dir=empty --allow-corrupt"), CLI_USAGE);
    assert_int_equal(run(backup_command, "--data-dir=x"), CLI_USAGE);
    assert_int_not_equal(access("b2.snap", F_OK), 0);
    assert_int_not_equal(access("b2.snap.tmp", F_OK), 0);
}

static int write_content(void *user, struct new_file *file)
{
    return new_file_append(file, buffer_bytes(user)) ? CLI_OK : CLI_FAILED;
}

static int save(const char *path, struct buffer *content)
{
    struct snapshot_summary summary;
    silence(true);
    int exit_code = backup_file_save(
        &(struct backup_file){.path = path, .write = write_content, .user = content, .summary = &summary});
    silence(false);
    return exit_code;
}

static void assert_content(const char *path, struct bytes expected)
{
    struct buffer found = read_file(path);
    assert_true(bytes_equal(buffer_bytes(&found), expected));
    buffer_free(&found);
}

TEST(a_bad_backup_replaces_nothing)
{
    struct buffer good = make_snapshot(0), bad = make_snapshot(0);
    bad.data[bad.size - 40] ^= 1;
    assert_int_equal(mkdir("bad", 0700), 0);
    assert_int_equal(save("bad/b.snap", &good), CLI_OK);
    assert_int_equal(save("bad/b.snap", &bad), CLI_FAILED);
    assert_content("bad/b.snap", buffer_bytes(&good));
    assert_int_equal(unlink("bad/b.snap"), 0);
    assert_int_equal(rmdir("bad"), 0); /* works only if the directory is empty */
    buffer_free(&good);
    buffer_free(&bad);
}

TEST(a_kept_file_replaces_no_other)
{
    static const char *const contents[] = {"first", "second", "third"};
    struct buffer file = make_snapshot(0);
    for (size_t i = 0; i < ARRAY_COUNT(contents); i++) {
        write_file("Monday.snap", contents[i], strlen(contents[i]));
        assert_int_equal(utimensat(AT_FDCWD, "Monday.snap", (struct timespec[2]){{0}, {.tv_sec = 86400}}, 0), 0);
        assert_int_equal(save("Monday.snap", &file), CLI_OK);
        assert_content("Monday.snap", buffer_bytes(&file));
    }
    assert_content("Monday.kept-19700102T000000Z.snap", bytes_of_string("first"));
    assert_content("Monday.kept-19700102T000000Z-2.snap", bytes_of_string("second"));
    assert_content("Monday.kept-19700102T000000Z-3.snap", bytes_of_string("third"));

    char longest[NAME_MAX + 1] = "";
    memset(longest, 'n', NAME_MAX);
    write_file(longest, "old", 3);
    assert_int_equal(save(longest, &file), CLI_OK);
    buffer_free(&file);
}

/* A backup replaces only regular files. */
TEST(only_regular_files_are_replaced)
{
    struct stat status;
    struct buffer file = make_snapshot(0);
    assert_int_equal(mkfifo("pipe", 0600), 0);
    assert_int_equal(mkdir("directory", 0700), 0);
    assert_int_equal(symlink("pipe", "to-pipe"), 0);
    assert_int_equal(symlink("nowhere/b", "to-nowhere"), 0);
    static const char *const rejected[] = {"pipe", "directory", "to-pipe", "to-nowhere"};
    for (size_t i = 0; i < ARRAY_COUNT(rejected); i++) {
        assert_int_equal(save(rejected[i], &file), CLI_FAILED);
        assert_int_equal(lstat(rejected[i], &status), 0);
        assert_false(S_ISREG(status.st_mode));
    }
    assert_int_equal(lstat("pipe", &status), 0);
    assert_true(S_ISFIFO(status.st_mode));

    write_file("directory/old.snap", "old", 3);
    assert_int_equal(symlink("directory/old.snap", "newest.snap"), 0);
    assert_int_equal(save("newest.snap", &file), CLI_OK);
    assert_int_equal(lstat("newest.snap", &status), 0);
    assert_true(S_ISLNK(status.st_mode));
    assert_int_equal(run(backup_command, "directory/old.snap --check"), CLI_OK);
    buffer_free(&file);
}

static int write_until_interrupted(void *user, struct new_file *file)
{
    (void)user;
    if (new_file_append(file, bytes_of_string("some"))) raise(SIGTERM);
    return CLI_FAILED;
}

TEST(an_interrupted_command_leaves_no_file)
{
    int status;
    assert_int_equal(mkdir("interrupted", 0700), 0);
    pid_t child = fork();
    if (child == 0) {
        _exit(new_file_create("interrupted/new.snap", false, write_until_interrupted, NULL));
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM);
    assert_int_equal(rmdir("interrupted"), 0); /* works only if the directory is empty */
}

TEST(a_corrupt_snapshot_is_no_backup)
{
    struct buffer file = make_snapshot(0);
    for (size_t at = 0; at < file.size; at++) {
        file.data[at] ^= 0x10;
        assert_int_equal(save("b3.snap", &file), CLI_FAILED);
        assert_int_not_equal(access("b3.snap", F_OK), 0);
        assert_int_not_equal(access("b3.snap.tmp", F_OK), 0);
        file.data[at] ^= 0x10;
    }
    for (size_t size = 0; size < file.size; size++) {
        write_file("cut.snap", file.data, size);
        assert_int_equal(run(backup_command, "cut.snap --check"), CLI_FAILED);
    }
    buffer_append_byte(&file, 0);
    write_file("long.snap", file.data, file.size);
    assert_int_equal(run(backup_command, "long.snap --check"), CLI_FAILED);
    buffer_free(&file);
}

static void append_backup_trailer(struct buffer *file)
{
    while (file->size % SNAPSHOT_COPY_ALIGNMENT != 0) buffer_append_byte(file, 0);
    uint8_t digest[SHA256_BYTES];
    digest_sha256(buffer_bytes(file), digest);
    buffer_append(file, digest, sizeof digest);
}

/* Clients of Maintenance.Snapshot save such copies, for example etcdctl. */
TEST(a_downloaded_snapshot_is_as_good_as_a_backup)
{
    struct buffer file = make_snapshot(0);
    size_t size = file.size;
    append_backup_trailer(&file);
    write_file("copy.snap", file.data, file.size);
    assert_int_equal(run(backup_command, "copy.snap --check"), CLI_OK);
    assert_int_equal(run(debug_command, "snapshot copy.snap"), CLI_OK);
    assert_int_equal(run(restore_command, "copy.snap --id=x --data-dir=of-copy"), CLI_OK);
    for (size_t at = 0; at < file.size; at++) {
        file.data[at] ^= 0x10;
        write_file("bad-copy.snap", file.data, file.size);
        assert_int_equal(run(backup_command, "bad-copy.snap --check"), CLI_FAILED);
        assert_int_equal(run(debug_command, "snapshot bad-copy.snap"), CLI_FAILED);
        file.data[at] ^= 0x10;
    }
    for (size_t cut = 0; cut < file.size; cut++) {
        write_file("cut-copy.snap", file.data, cut);
        assert_int_equal(run(backup_command, "cut-copy.snap --check"), cut == size ? CLI_OK : CLI_FAILED);
    }
    buffer_append_byte(&file, 0);
    write_file("long-copy.snap", file.data, file.size);
    assert_int_equal(run(backup_command, "long-copy.snap --check"), CLI_FAILED);
    buffer_free(&file);
}

static bool accept_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)user, (void)header, (void)chunk;
    return true;
}

static void assert_checked_by_crc(struct buffer file)
{
    struct snapshot_summary expected, summary;
    char text[ERROR_TEXT_BYTES];
    uint32_t crc = crc32c(0, file.data, file.size);
    write_file("written", file.data, file.size);
    assert_int_equal(snapshot_file_read("written", accept_chunk, NULL, &expected, text), ERR_OK);
    assert_int_equal(snapshot_file_check("written", &crc, NULL, &summary, text), ERR_OK);
    assert_int_equal(summary.header.snapshot_id, expected.header.snapshot_id);
    assert_int_equal(summary.key_count, expected.key_count);
    assert_int_equal(summary.chunk_count, expected.chunk_count);

    for (size_t from_end = 1; from_end <= file.size; from_end += 1 + from_end / 16) {
        file.data[file.size - from_end] ^= 0x10;
        write_file("written", file.data, file.size);
        assert_int_not_equal(snapshot_file_check("written", &crc, NULL, &summary, text), ERR_OK);
        file.data[file.size - from_end] ^= 0x10;
    }
}

static struct buffer make_empty_etcd_database(void)
{
    struct buffer snapshot = {0}, database = {0};
    struct snapshot_writer encoder = {.snapshot_id = 1};
    snapshot_write_header(&encoder, &(struct snapshot_header){.snapshot_id = 1, .position = 1}, &snapshot);
    snapshot_write_end(&encoder, &snapshot);

    char text[ERROR_TEXT_BYTES];
    struct etcd_db_writer *writer = etcd_db_writer_new(NULL);
    assert_int_equal(etcd_db_writer_feed(writer, buffer_bytes(&snapshot), true, text), ERR_OK);
    while (!etcd_db_writer_done(writer)) assert_int_equal(etcd_db_writer_step(writer, NULL, &database, text), ERR_OK);
    etcd_db_writer_free(writer);
    buffer_free(&snapshot);
    return database;
}

TEST(a_file_that_is_not_hashed_again_must_equal_what_was_written)
{
    struct buffer own = make_snapshot(0), etcd = make_empty_etcd_database();
    struct buffer *const files[] = {&own, &etcd};
    for (size_t i = 0; i < ARRAY_COUNT(files); i++) {
        append_backup_trailer(files[i]);
        assert_checked_by_crc(*files[i]);
        buffer_free(files[i]);
    }
}

/* ---- restore ---- */

static const char cluster_file[] = "[{\"node_id\":\"x\",\"rpc_url\":\"h1:1\",\"api_url\":\"h1:2\"},"
                                   "{\"node_id\":\"y\",\"rpc_url\":\"h2:1\",\"api_url\":\"h2:2\"},"
                                   "{\"node_id\":\"z\",\"rpc_url\":\"h3:1\",\"api_url\":\"h3:2\"}]";
/* the same members in another order */
static const char shuffled_file[] = "[{\"node_id\":\"z\",\"rpc_url\":\"h3:1\",\"api_url\":\"h3:2\"},"
                                    "{\"node_id\":\"x\",\"rpc_url\":\"h1:1\",\"api_url\":\"h1:2\"},"
                                    "{\"node_id\":\"y\",\"rpc_url\":\"h2:1\",\"api_url\":\"h2:2\"}]";

static struct raft_state read_state(const char *path)
{
    struct raft_state out;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    struct buffer file = read_file(path);
    assert_int_equal(file.size, SLOT_COUNT * SLOT_BYTES);
    assert_memory_equal(file.data, file.data + SLOT_BYTES, SLOT_BYTES);
    assert_int_equal(raft_state_decode(buffer_bytes(&file), &out, &generation, corruption), ERR_OK);
    buffer_free(&file);
    return out;
}

TEST(all_members_of_one_file_are_one_cluster)
{
    struct buffer file = make_snapshot(0);
    write_file("m.snap", file.data, file.size);
    write_file("c1.json", cluster_file, strlen(cluster_file));
    write_file("c2.json", shuffled_file, strlen(shuffled_file));
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=rx --cluster-config-path=c1.json"), CLI_OK);
    assert_int_equal(run(restore_command, "m.snap --id=y --data-dir=ry --cluster-config-path=c2.json"), CLI_OK);

    struct raft_state x = read_state("rx/member/state");
    struct raft_state y = read_state("ry/member/state");
    assert_string_equal(x.node_id, "x");
    assert_true(x.member == name_hash("x"));
    assert_true(x.cluster_id == y.cluster_id && x.cluster_id != 0 && x.cluster_id != 0x2222);
    assert_true(x.log_id != y.log_id);
    assert_int_equal(x.term, 6);
    assert_int_equal(x.vote, 0);
    assert_false(x.recovering);
    assert_true(x.incarnation > 1000000000); /* higher than any incarnation in the old command sessions */

    struct buffer first = read_file("rx/member/snapshot/snapshot-0000000000000001.snap");
    struct buffer second = read_file("ry/member/snapshot/snapshot-0000000000000001.snap");
    assert_true(bytes_equal(buffer_bytes(&first), buffer_bytes(&second)));
    struct snapshot_summary summary;
    assert_int_equal(summarize("rx/member/snapshot/snapshot-0000000000000001.snap", &summary), ERR_OK);
    assert_true(summary.header.cluster_id == x.cluster_id);
    assert_int_equal(summary.key_count, 3);
    assert_int_equal(summary.header.index, 40);
    assert_int_equal(summary.header.term, 6);
    assert_int_equal(summary.header.chain, 0x3333);
    /* All revisions of the backup are compacted. The first leader jumps on from there. */
    assert_int_equal(summary.header.position, 10);
    assert_int_equal(summary.header.floor, 10);
    assert_int_equal(summary.header.apply_hash, 0x4444);
    assert_int_equal(summary.header.members.count, 3);
    for (uint32_t i = 1; i < 3; i++)
        assert_true(summary.header.members.items[i - 1].id < summary.header.members.items[i].id);

    /* The metadata files of the snapshot and of the log name the existing files. */
    struct snapshot_metadata metadata;
    struct wal_metadata log;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    struct buffer slots = read_file("rx/member/snapshot/metadata");
    assert_int_equal(snapshot_metadata_decode(buffer_bytes(&slots), &metadata, &generation, corruption), ERR_OK);
    assert_int_equal(metadata.epoch, 1);
    assert_int_equal(metadata.index, 40);
    assert_int_equal(metadata.size_bytes, first.size);
    assert_true(metadata.snapshot_id == summary.header.snapshot_id);
    buffer_free(&slots);
    slots = read_file("rx/member/log/metadata");
    assert_int_equal(wal_metadata_decode(buffer_bytes(&slots), &log, &generation, corruption), ERR_OK);
    assert_true(log.log_id == x.log_id);
    assert_int_equal(log.last_segment, 0);
    buffer_free(&slots);
    buffer_free(&first);
    buffer_free(&second);
    buffer_free(&file);
}

TEST(other_members_or_another_file_are_another_cluster)
{
    struct buffer file = make_snapshot(0);
    write_file("m.snap", file.data, file.size);
    buffer_free(&file);
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=r1"), CLI_OK);
    assert_int_equal(run(restore_command, "m.snap --id=y --data-dir=r2"), CLI_OK);
    /* Restores a cluster from the snapshot of a restored one. */
    assert_int_equal(run(restore_command, "r1/member/snapshot/snapshot-0000000000000001.snap --id=x --data-dir=r3"),
                     CLI_OK);
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=k1 --keep-revisions"), CLI_OK);
    struct raft_state one = read_state("r1/member/state");
    struct raft_state two = read_state("r2/member/state");
    struct raft_state three = read_state("r3/member/state");
    struct raft_state with_history = read_state("k1/member/state");
    assert_true(one.cluster_id != two.cluster_id);
    assert_true(one.cluster_id != three.cluster_id);
    assert_true(one.cluster_id != with_history.cluster_id);
}

static bool read_sessions(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    (void)header;
    struct buffer *out = user;
    if (chunk->type == SNAPSHOT_CHUNK_DEDUP) buffer_append(out, chunk->payload.data, chunk->payload.size);
    return true;
}

/* Otherwise each restore under other names would add sessions, and their number is limited. */
TEST(the_old_members_sessions_are_dropped)
{
    struct buffer file = make_snapshot(0);
    write_file("s.snap", file.data, file.size);
    buffer_free(&file);
    assert_int_equal(run(restore_command, "s.snap --id=x --data-dir=s1"), CLI_OK);

    struct buffer sessions = {0};
    struct snapshot_summary summary;
    char text[ERROR_TEXT_BYTES];
    const char *restored = "s1/member/snapshot/snapshot-0000000000000001.snap";
    assert_int_equal(snapshot_file_read(restored, read_sessions, &sessions, &summary, text), ERR_OK);
    assert_int_equal(sessions.size, 16);
    assert_int_equal(get_u32(sessions.data), 1);
    assert_int_equal(get_u32(sessions.data + 4), 0);
    assert_int_equal(get_u64(sessions.data + 8), HISTORY_BYTES_BUDGET); /* the replicated limit is kept */
    buffer_free(&sessions);
}

TEST(existing_data_are_left_alone)
{
    struct buffer file = make_snapshot(0);
    write_file("m.snap", file.data, file.size);
    buffer_free(&file);
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=used"), CLI_OK);
    struct buffer before = read_file("used/member/state");
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=used"), CLI_FAILED);
    /* Any one of these files is enough to reject the restore. */
    assert_int_equal(unlink("used/member/state"), 0);
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=used"), CLI_FAILED);
    assert_int_equal(unlink("used/member/log/metadata"), 0);
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=used"), CLI_FAILED);
    assert_int_equal(unlink("used/member/snapshot/snapshot-0000000000000001.snap"), 0);
    write_file("used/member/log/log-0000000000000001.seg", "", 0);
    assert_int_equal(run(restore_command, "m.snap --id=x --data-dir=used"), CLI_FAILED);
    buffer_free(&before);
}

/* Blocks the creation of the last file, in a way that the earlier checks don't detect. */
TEST(a_failed_restore_can_be_repeated)
{
    struct buffer file = make_snapshot(0);
    write_file("h.snap", file.data, file.size);
    buffer_free(&file);
    assert_int_equal(mkdir("half", 0700), 0);
    assert_int_equal(mkdir("half/state.tmp", 0700), 0);
    assert_int_equal(run(restore_command, "h.snap --id=x --data-dir=half --raft-state-path=half/state"), CLI_FAILED);
    assert_int_not_equal(access("half/member/log/metadata", F_OK), 0);
    assert_int_not_equal(access("half/member/snapshot/metadata", F_OK), 0);
    assert_int_equal(rmdir("half/state.tmp"), 0);
    assert_int_equal(run(restore_command, "h.snap --id=x --data-dir=half --raft-state-path=half/state"), CLI_OK);
    assert_int_not_equal(access("half/member/snapshot/unfinished", F_OK), 0);
}

/* A power loss leaves the files of an incomplete restore. */
TEST(a_killed_restore_can_be_repeated)
{
    struct buffer file = make_snapshot(0);
    write_file("k.snap", file.data, file.size);
    assert_int_equal(run(restore_command, "k.snap --id=x --data-dir=killed"), CLI_OK);
    assert_int_equal(run(restore_command, "k.snap --id=x --data-dir=killed"), CLI_FAILED);
    assert_int_equal(unlink("killed/member/state"), 0);
    write_file("killed/member/snapshot/unfinished", "", 0);
    write_file("killed/member/snapshot/snapshot-0000000000000001.snap", file.data, file.size / 2);
    assert_int_equal(run(restore_command, "k.snap --id=x --data-dir=killed"), CLI_OK);
    buffer_free(&file);
}

TEST(a_node_that_joins_is_not_restored)
{
    struct buffer file = make_snapshot(0);
    write_file("j.snap", file.data, file.size);
    buffer_free(&file);
    /* The addresses in --join aren't the members of the new cluster. */
    assert_int_equal(run(restore_command, "j.snap --id=x --data-dir=joined --join=127.0.0.1:6666"), CLI_USAGE);
    assert_int_not_equal(access("joined", F_OK), 0);
}

TEST(a_full_disk_is_reported_once)
{
    struct buffer file = make_snapshot(0);
    write_file("r.snap", file.data, file.size);
    struct rlimit before, limit;
    int pipe_ends[2], saved_stderr = dup(2);
    assert_int_equal(pipe(pipe_ends), 0);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    limit = (struct rlimit){.rlim_cur = file.size / 2, .rlim_max = before.rlim_max};
    signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
    dup2(pipe_ends[1], 2);
    char *words[] = {"r.snap", "--id=x", "--data-dir=roomless"};
    int exit_code = restore_command(ARRAY_COUNT(words), words);
    dup2(saved_stderr, 2);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    close(pipe_ends[1]);
    close(saved_stderr);
    char said[2000] = "";
    assert_true(read(pipe_ends[0], said, sizeof said - 1) > 0);
    close(pipe_ends[0]);
    assert_int_equal(exit_code, CLI_FAILED);
    assert_non_null(strstr(said, "snapshot-0000000000000001.snap: File too large\n"));
    assert_ptr_equal(strchr(said, '\n'), said + strlen(said) - 1);
    assert_int_not_equal(access("roomless/member/snapshot/snapshot-0000000000000001.snap", F_OK), 0);
    buffer_free(&file);
}

TEST(a_bad_backup_restores_nothing)
{
    struct buffer file = make_snapshot(0);
    file.data[file.size - 20] ^= 1;
    write_file("bad.snap", file.data, file.size);
    buffer_free(&file);
    assert_int_equal(run(restore_command, "bad.snap --id=x --data-dir=fresh"), CLI_FAILED);
    assert_int_equal(run(restore_command, "missing.snap --id=x --data-dir=fresh"), CLI_FAILED);
    assert_int_not_equal(access("fresh/member/state", F_OK), 0);
    assert_int_equal(access("fresh/member/snapshot/unfinished", F_OK), 0); /* so no node starts there with empty data */
    assert_int_not_equal(access("fresh/member/snapshot/snapshot-0000000000000001.snap", F_OK), 0);
    assert_int_equal(run(restore_command, "--id=x"), CLI_USAGE);
    assert_int_equal(run(restore_command, "bad.snap"), CLI_USAGE);
    assert_int_equal(run(restore_command, "bad.snap --id=x --data-dir=fresh --nope"), CLI_USAGE);
}

int main(void)
{
    return unit_run(enter_directory, leave_directory);
}
