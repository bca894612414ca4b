/*
 * test_target.c - an archive's target in a directory, with and without a key. test/compat/s3 has the tests with a
 * server.
 */

#include <ftw.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>
#include <unistd.h>

#include "../unit.h"
#include "backup/archive/archive.h"
#include "backup/storage/storage.h"
#include "backup/storage/target.h"
#include "base/mem.h"
#include "base/types.h"

#define KEY "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"
#define OTHER_KEY "ff0102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"
#define HEADER_BYTES 60u
#define CHUNK_BYTES 65536u
#define SEALED_BYTES (CHUNK_BYTES + 16u)

static char home[64], text[ERROR_TEXT_BYTES];
static uint8_t content[3 * CHUNK_BYTES];

static int enter_directory(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof content; i++) content[i] = (uint8_t)(i * 7 + i / 251);
    return chdir(mkdtemp(strcpy(home, "/tmp/coracle-target-XXXXXX")));
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status, (void)kind, (void)walk;
    return remove(path);
}

static int leave_directory(void **state)
{
    (void)state;
    return chdir("/") || nftw(home, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

static void write_file(const char *path, struct bytes bytes)
{
    FILE *file = fopen(path, "w");
    assert_int_equal(fwrite(bytes.data, 1, bytes.size, file), bytes.size);
    fclose(file);
}

static size_t read_file(const char *path, uint8_t *data, size_t size)
{
    FILE *file = fopen(path, "r");
    size = fread(data, 1, size, file);
    fclose(file);
    return size;
}

static struct target *open_with(const char *key)
{
    struct target *target;
    if (key != NULL) write_file("key", bytes_of_string(key));
    struct target_options options = {.key_file = key != NULL ? "key" : NULL, .writes = true};
    assert_int_equal(target_open("a/b", &options, &target, text), ERR_OK);
    return target;
}

static void create(struct target *target, const char *name, size_t size)
{
    assert_int_equal(target_create(target, name, bytes_of(content, size), text), ERR_OK);
}

/* Reads with a new target, which has no state from earlier files. */
static enum error try_read(const char *key, const char *name)
{
    struct buffer out = {0};
    struct target *target = open_with(key);
    enum error error = target_read(target, name, sizeof content, &out, text);
    assert_true(error == ERR_OK || out.size == 0);
    target_close(target);
    buffer_free(&out);
    return error;
}

static void assert_listing(struct target *target, const char *prefix, const char *after, const char *expected)
{
    struct target_listing listing;
    struct buffer names = {0};
    assert_int_equal(target_list(target, prefix, after, &listing, text), ERR_OK);
    for (size_t i = 0; i < listing.count; i++) {
        buffer_append_format(&names, "%s:%d ", listing.files[i].name, (int)listing.files[i].size_bytes);
    }
    buffer_append_byte(&names, '\0');
    assert_string_equal((const char *)names.data, expected);
    buffer_free(&names);
    mem_free(listing.files);
}

struct file_sink {
    struct storage_sink sink;
    FILE *file;
};

static enum error write_to_file(struct storage_sink *sink, struct bytes piece, char *reason)
{
    (void)reason;
    FILE *file = ((struct file_sink *)sink)->file;
    if (piece.size > 0) assert_int_equal(fwrite(piece.data, 1, piece.size, file), piece.size);
    assert_int_equal(fflush(file), 0);
    return ERR_OK;
}

TEST_WITH(files_of_all_sizes_are_read_back, enter_directory, leave_directory)
{
    const size_t sizes[] = {0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, sizeof content};
    for (size_t i = 0; i < 2 * ARRAY_COUNT(sizes); i++) {
        size_t size = sizes[i / 2];
        struct target *target = open_with(i % 2 ? KEY : NULL);
        FILE *local = tmpfile();
        struct buffer out = {0};
        create(target, "one", size);
        struct file_sink sink = {{write_to_file}, local};
        assert_int_equal(target_read_to_sink(target, "one", size, &sink.sink, text), ERR_OK);
        assert_int_equal(target_create_from_fd(target, "two", fileno(local), text), ERR_OK);
        if (size > 0) assert_int_equal(target_read(target, "two", size - 1, &out, text), ERR_CORRUPT_FILE);
        assert_int_equal(target_read(target, "two", size, &out, text), ERR_OK);
        assert_true(bytes_equal(buffer_bytes(&out), bytes_of(content, size)));
        char expected[32];
        snprintf(expected, sizeof expected, "two:%zu ", size);
        assert_listing(target, "t", "", expected);
        assert_int_equal(target_remove(target, "one", text), ERR_OK);
        assert_int_equal(target_remove(target, "two", text), ERR_OK);
        assert_int_equal(target_remove(target, "two", text), ERR_OK);
        assert_int_equal(target_read(target, "two", size, &out, text), ERR_NO_FILE);
        assert_string_equal(text, "can't read two in the archive a/b: file not found");
        buffer_free(&out);
        fclose(local);
        target_close(target);
    }
}

TEST_WITH(listings_are_sorted_and_leftovers_are_removed, enter_directory, leave_directory)
{
    struct target *target = open_with(NULL);
    create(target, "b-2", 2);
    create(target, "a-1", 1);
    create(target, "b-1", 3);
    write_file("a/b/.unfinished-000000000000001d", bytes_of_string("x"));
    write_file("a/b/.unfinished-00000000000000e3", bytes_of_string("x"));
    assert_int_equal(utimes("a/b/.unfinished-000000000000001d", (struct timeval[2]){{1, 0}, {1, 0}}), 0);
    assert_listing(target, "", "", "a-1:1 b-1:3 b-2:2 ");
    assert_listing(target, "b-", "", "b-1:3 b-2:2 ");
    assert_listing(target, "", "b-1", "b-2:2 ");
    target_close(target);
    target_close(open_with(NULL));
    assert_int_equal(access("a/b/.unfinished-000000000000001d", F_OK), -1);
    assert_int_equal(access("a/b/.unfinished-00000000000000e3", F_OK), 0);
}

TEST_WITH(a_pin_outlasts_a_swap_of_the_directory, enter_directory, leave_directory)
{
    struct target *target = open_with(KEY);
    struct buffer out = {0};
    create(target, "old", 1);
    create(target, "both", 2);
    assert_int_equal(target_pin(target, text), ERR_OK);
    assert_int_equal(rename("a/b", "a/moved"), 0);
    struct target *other = open_with(KEY);
    create(other, "both", 3);

    create(target, "pinned", 4);
    assert_int_equal(target_read(target, "old", 1, &out, text), ERR_OK);
    assert_int_equal(target_remove(target, "both", text), ERR_OK);
    assert_listing(target, "", "", "old:1 pinned:4 ");
    assert_listing(target, "", "", "old:1 pinned:4 ");
    target_unpin(target);
    assert_listing(target, "", "", "both:3 ");

    /* A missing directory isn't evidence that a file was deleted. */
    assert_int_equal(rename("a/b", "a/gone"), 0);
    assert_int_equal(target_pin(target, text), ERR_IO);
    assert_int_equal(target_read(target, "both", 3, &out, text), ERR_IO);
    target_unpin(target);
    buffer_free(&out);
    target_close(other);
    target_close(target);
}

TEST_WITH(each_read_of_a_batch_has_its_own_result, enter_directory, leave_directory)
{
    struct target *target = open_with(KEY);
    struct target_read reads[40] = {0};
    for (size_t i = 0; i < ARRAY_COUNT(reads); i++) {
        snprintf(reads[i].name, sizeof reads[i].name, "file-%zu", i);
        reads[i].bytes_max = sizeof content;
        if (i > 2) create(target, reads[i].name, 1000 * i);
    }
    target_close(target);
    write_file("a/b/file-1", bytes_of_string(""));
    write_file("a/b/file-2", bytes_of_string("not encrypted"));

    target = open_with(KEY);
    target_read_all(target, reads, ARRAY_COUNT(reads));
    for (size_t i = 0; i < ARRAY_COUNT(reads); i++) {
        assert_int_equal(reads[i].error, i == 0 ? ERR_NO_FILE : i <= 2 ? ERR_CORRUPT_FILE : ERR_OK);
        assert_true(bytes_equal(buffer_bytes(&reads[i].content), bytes_of(content, i > 2 ? 1000 * i : 0)));
        buffer_free(&reads[i].content);
    }
    target_close(target);
}

TEST_WITH(a_change_file_is_limited_to_its_listed_size, enter_directory, leave_directory)
{
    struct archive *archive = archive_new("a/b", open_with(NULL), NULL);
    create(archive->target, "changes-000000000001", 100);
    assert_int_equal(archive_relist(archive), ERR_OK);

    /* The file is now far larger than its listed size. */
    assert_int_equal(truncate("a/b/changes-000000000001", 16 << 20), 0);
    assert_int_equal(archive_read_object(archive, archive_object_of(OBJECT_CHANGES, 1)), ERR_CORRUPT_FILE);
    assert_in_range(archive->read_bytes, 0, 2 << 20);
    assert_non_null(strstr(archive->text, "larger than"));
    archive_close(archive);
}

#define RACES 20
struct racer {
    pthread_t thread;
    struct target *target;
    size_t size;
    enum error outcomes[RACES];
};

static void *race(void *user)
{
    struct racer *racer = user;
    for (int i = 0; i < RACES; i++) {
        char own_text[ERROR_TEXT_BYTES], name[] = {(char)('a' + i), '\0'};
        racer->outcomes[i] = target_create(racer->target, name, bytes_of(content, racer->size), own_text);
    }
    return NULL;
}

TEST_WITH(one_of_several_writers_wins, enter_directory, leave_directory)
{
    struct racer racers[4];
    for (size_t r = 0; r < ARRAY_COUNT(racers); r++)
        racers[r] = (struct racer){.target = open_with(NULL), .size = r + 1};
    for (size_t r = 0; r < ARRAY_COUNT(racers); r++) pthread_create(&racers[r].thread, NULL, race, &racers[r]);
    for (size_t r = 0; r < ARRAY_COUNT(racers); r++) pthread_join(racers[r].thread, NULL);
    struct target_listing listing;
    assert_int_equal(target_list(racers[0].target, "", "", &listing, text), ERR_OK);
    assert_int_equal(listing.count, RACES);
    for (size_t r = 0; r < ARRAY_COUNT(racers); r++) {
        for (int i = 0; i < RACES; i++) {
            assert_int_equal(racers[r].outcomes[i],
                             listing.files[i].size_bytes == racers[r].size ? ERR_OK : ERR_EXISTS);
        }
        target_close(racers[r].target);
    }
    mem_free(listing.files);
}

TEST_WITH(every_change_of_an_encrypted_file_is_corruption, enter_directory, leave_directory)
{
    static uint8_t stored[3 * SEALED_BYTES], swapped[sizeof stored];
    struct target *target = open_with(KEY);
    create(target, "file", 2 * CHUNK_BYTES + 5);
    target_close(target);
    size_t size = read_file("a/b/file", stored, sizeof stored);
    assert_null(memmem(stored, size, content, 16));
    for (size_t at = 0; at < size; at++) {
        bool is_near_an_edge = at < HEADER_BYTES || (at - HEADER_BYTES + 20) % SEALED_BYTES < 42;
        if (!is_near_an_edge) continue;
        write_file("a/b/file", bytes_of(stored, at));
        assert_int_equal(try_read(KEY, "file"), ERR_CORRUPT_FILE);
        stored[at] ^= 1;
        write_file("a/b/file", bytes_of(stored, size));
        assert_int_equal(try_read(KEY, "file"), ERR_CORRUPT_FILE);
        stored[at] ^= 1;
    }
    write_file("a/b/file", bytes_of(stored, size + 1));
    assert_int_equal(try_read(KEY, "file"), ERR_CORRUPT_FILE);
    memcpy(swapped, stored, size);
    memcpy(swapped + HEADER_BYTES, stored + HEADER_BYTES + SEALED_BYTES, SEALED_BYTES);
    memcpy(swapped + HEADER_BYTES + SEALED_BYTES, stored + HEADER_BYTES, SEALED_BYTES);
    write_file("a/b/file", bytes_of(swapped, size));
    assert_int_equal(try_read(KEY, "file"), ERR_CORRUPT_FILE);
    write_file("a/b/renamed", bytes_of(stored, size));
    assert_int_equal(try_read(KEY, "renamed"), ERR_CORRUPT_FILE);
    write_file("a/b/file", bytes_of(stored, size));
    assert_int_equal(try_read(KEY, "file"), ERR_OK);
}

/* This file was generated with Python's `cryptography`, from the description in storage.h. */
TEST_WITH(the_encrypted_format_is_stable, enter_directory, leave_directory)
{
    static const char stored[] = "CORAENC1thirty-two bytes that are a salt"
                                 "\xd8\x35\x13\xc5\x77\x2f\x75\xe8\x5e\xca\x06\x4d\x7e\x9e\x20\x0f\x77\x80\xdc\x21"
                                 "\xcb\xcf\x69\x78\x1a\x85\x97\x19\xf9\x6b\x4a\x68\x01\x81\x02\x61\x7d\x16\x09\x0c";
    struct target *target = open_with(KEY);
    struct buffer out = {0};
    write_file("a/b/file", bytes_of(stored, sizeof stored - 1));
    assert_int_equal(target_read(target, "file", 4, &out, text), ERR_OK);
    assert_true(bytes_equal(buffer_bytes(&out), bytes_of_string("boat")));
    buffer_free(&out);
    target_close(target);
}

TEST_WITH(a_wrong_key_is_no_corruption, enter_directory, leave_directory)
{
    struct target *plain = open_with(NULL), *encrypted = open_with(KEY);
    create(plain, "plain", 100);
    create(plain, "short", 3);
    assert_int_equal(try_read(KEY, "short"), ERR_CONFIG);
    assert_int_equal(try_read(KEY, "plain"), ERR_CONFIG);
    assert_non_null(strstr(text, "isn't encrypted; omit --key-file"));
    create(encrypted, "secret", 100);
    assert_int_equal(try_read(NULL, "secret"), ERR_CONFIG);
    assert_non_null(strstr(text, "is encrypted; pass the archive's key"));
    assert_int_equal(try_read(OTHER_KEY, "secret"), ERR_CONFIG);
    assert_non_null(strstr(text, "another key"));
    assert_int_equal(try_read(KEY, "plain"), ERR_CORRUPT_FILE); /* because the key has decrypted another file */
    target_close(plain);
    target_close(encrypted);
}

TEST_WITH(bad_locations_and_keys_are_rejected, enter_directory, leave_directory)
{
    struct target *target;
    struct target_options options = {0};
    write_file("key", bytes_of_string("a password\n"));
    assert_int_equal(target_open("missing", &options, &target, text), ERR_NO_FILE);
    const char *locations[] = {"",        "key",         "gs://bucket", "s3://",
                               "s3:///a", "s3://b/../c", "s3://b/a?b",  "s3://b/a//b"};
    for (size_t i = 0; i < ARRAY_COUNT(locations); i++) {
        assert_int_equal(target_open(locations[i], &options, &target, text), ERR_CONFIG);
        assert_non_null(strstr(text, "s3://BUCKET/PREFIX"));
    }
    options.key_file = "key";
    assert_int_equal(target_open(".", &options, &target, text), ERR_CONFIG);
    assert_non_null(strstr(text, "openssl rand -hex 32"));
}
