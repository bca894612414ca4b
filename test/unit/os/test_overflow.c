/* The scratch file on a real file system. A limit of one byte makes everything overflow. */
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../unit.h"
#include "base/mem.h"
#include "os/overflow.h"

#define MIB ((size_t)1 << 20)

static char directory[] = "/var/tmp/coracle-overflow-XXXXXX";
static unsigned error_count;

static void count_errors(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)logger, (void)event;
    error_count += level == LOGGER_LEVEL_ERROR && strstr(fields, "nearly full") != NULL;
}

static struct logger logger = {LOGGER_LEVEL_INFO, count_errors};

static void enable(uint64_t limit_bytes, uint64_t disk_reserve_bytes)
{
    char missing[sizeof directory + 16];
    strcat(strcpy(missing, directory), "/not/yet");
    os_overflow_enable(&(struct os_overflow_config){missing, limit_bytes, disk_reserve_bytes, NULL, &logger});
    os_overflow_status();
}

/* Returns by how much a block of 4 MiB makes the overflow grow. */
static uint64_t overflow_of_a_block(void)
{
    uint64_t before_bytes = os_overflow_status().overflow_bytes;
    void *block = memset(mem_alloc_bulk(4 * MIB), 1, 4 * MIB);
    uint64_t after_bytes = os_overflow_status().overflow_bytes;
    mem_free(block);
    return after_bytes - before_bytes;
}

static uint64_t whole_disk(uint64_t capacity_bytes)
{
    return capacity_bytes;
}

static void *churn(void *user)
{
    uint8_t *blocks[64] = {NULL}, byte = (uint8_t)(uintptr_t)user;
    uintptr_t wrong_count = 0;
    for (size_t i = 0; i < 5000; i++) {
        size_t size = 1 + i * 7919 % 20000;
        wrong_count += blocks[i % 64] != NULL && blocks[i % 64][0] != byte;
        blocks[i % 64] = memset(mem_realloc(blocks[i % 64], size), byte, size);
    }
    for (size_t i = 0; i < 64; i++) mem_free(blocks[i]);
    return (void *)wrong_count;
}

/* Then every allocation overflows, also one that the creation of the file would make. The file is created only once in
   a process, so this test comes first, and uses a child. */
TEST(the_file_can_be_created_when_memory_is_already_exhausted)
{
    pid_t child = fork();
    if (child == 0) {
        alarm(60); /* ends a deadlock */
        os_overflow_enable(&(struct os_overflow_config){.directory = "/var/tmp", .limit_bytes = 1, .logger = &logger});
        _exit(mem_alloc(4 * MIB) != NULL && os_overflow_status().overflow_bytes >= 4 * MIB ? 0 : 1);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}

TEST(the_file_is_used_only_while_memory_is_short_and_the_disk_is_not)
{
    assert_non_null(mkdtemp(directory));
    enable(0, 0);
    assert_int_equal(overflow_of_a_block(), 0);
    mem_expect_bulk(UINT64_MAX);
    assert_int_equal(overflow_of_a_block(), 4 * MIB);
    mem_expect_bulk(0);
    assert_int_equal(rmdir(directory), 0); /* the file has no name */

    enable(1, 0);
    assert_int_equal(os_overflow_status().limit_bytes, 1);
    assert_int_equal(overflow_of_a_block(), 4 * MIB);
    pthread_t threads[3];
    for (uintptr_t i = 0; i < 3; i++) assert_int_equal(pthread_create(&threads[i], NULL, churn, (void *)i), 0);
    for (size_t i = 0; i < 3; i++) {
        void *wrong_count;
        assert_int_equal(pthread_join(threads[i], &wrong_count), 0);
        assert_null(wrong_count);
    }
    assert_int_equal(os_overflow_status().overflow_bytes, 0);

    struct statvfs disk;
    assert_int_equal(statvfs("/var/tmp", &disk), 0);
    enable(1, 2 * disk.f_bavail * disk.f_frsize); /* exhausted memory may take most of the reserve */
    assert_int_equal(overflow_of_a_block(), 4 * MIB);

    enable(1, UINT64_MAX / 2);
    assert_int_equal(overflow_of_a_block(), 0);
    assert_int_equal(overflow_of_a_block(), 0);
    assert_int_equal(error_count, 1);

    /* After a pause, it tries the disk again. Even exhausted memory takes nothing of a strict reserve. */
    enable(1, 0);
    while (overflow_of_a_block() == 0) usleep(10000);
    os_overflow_enable(
        &(struct os_overflow_config){.limit_bytes = 1, .strict_reserve_bytes = whole_disk, .logger = &logger});
    assert_int_equal(overflow_of_a_block(), 0);
}
