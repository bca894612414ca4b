/* The simulated disk: possible and impossible results of a power loss. */
#include "test/sim/ports/sim_disk.h"

#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"
#include "test/sim/ports/sim_corruption.h"

static struct sim_world world;
static struct sim_disk disk;

static void set_up(uint64_t seed)
{
    sim_world_init(&world, seed);
    sim_disk_init(&disk, &world, 0);
    assert_int_equal(disk_make_directories(&disk.disk, "/data/log"), ERR_OK);
}

static void tear_down(void)
{
    sim_disk_free(&disk);
    sim_world_free(&world);
}

static struct disk_file *open_file(const char *path, unsigned flags)
{
    struct disk_file *file;
    assert_int_equal(disk_open(&disk.disk, path, flags, &file), ERR_OK);
    return file;
}

static bool exists(const char *path)
{
    struct disk_file *file;
    enum error error = disk_open(&disk.disk, path, DISK_READ, &file);
    if (error == ERR_OK) disk_close(&disk.disk, file);
    assert_true(error == ERR_OK || error == ERR_NO_FILE);
    return error == ERR_OK;
}

static void write_all(struct disk_file *file, uint64_t offset, const void *data, size_t size)
{
    assert_int_equal(disk_write(&disk.disk, file, offset, data, size), ERR_OK);
}

static size_t read_at(const char *path, uint64_t offset, void *data, size_t size)
{
    size_t got;
    struct disk_file *file = open_file(path, DISK_READ);
    assert_int_equal(disk_read(&disk.disk, file, offset, data, size, &got), ERR_OK);
    disk_close(&disk.disk, file);
    return got;
}

/* Compares random reads and writes with a simple array. */
TEST(test_reads_see_writes)
{
    set_up(1);
    static uint8_t model[60000], data[60000];
    size_t model_size = 0;
    struct random random;
    random_seed(&random, 5);
    struct disk_file *file = open_file("/data/log/a", DISK_READ | DISK_WRITE | DISK_CREATE);
    for (unsigned round = 0; round < 3000; round++) {
        size_t offset = (size_t)random_below(&random, 50000), size = (size_t)random_below(&random, 9000);
        switch (random_below(&random, 5)) {
        case 0:
            if (random_chance(&random, 100)) {
                assert_int_equal(disk_truncate(&disk.disk, file, offset), ERR_OK);
                if (offset < model_size) memset(model + offset, 0, model_size - offset);
                model_size = offset;
            }
            break;
        case 1:
            if (random_chance(&random, 200)) assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
            break;
        case 2:
        case 3:
            for (size_t i = 0; i < size; i++) data[i] = (uint8_t)random_below(&random, 3);
            write_all(file, offset, data, size);
            memcpy(model + offset, data, size);
            if (size > 0 && offset + size > model_size) model_size = offset + size;
            break;
        default: {
            size_t got, expected = offset >= model_size ? 0 : model_size - offset < size ? model_size - offset : size;
            assert_int_equal(disk_read(&disk.disk, file, offset, data, size, &got), ERR_OK);
            assert_int_equal(got, expected);
            assert_memory_equal(data, model + offset, got);
            uint64_t file_size;
            assert_int_equal(disk_size(&disk.disk, file, &file_size), ERR_OK);
            assert_int_equal(file_size, model_size);
        }
        }
    }
    disk_close(&disk.disk, file);
    tear_down();
}

TEST(test_what_was_synced_survives_every_loss_of_power)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        set_up(seed);
        uint8_t data[8192], back[8192];
        memset(data, 7, sizeof data);
        struct disk_file *file = open_file("/data/log/a", DISK_WRITE | DISK_CREATE);
        write_all(file, 0, data, sizeof data);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        assert_int_equal(disk_sync_directory(&disk.disk, "/data/log/"), ERR_OK);
        assert_false(sim_disk_is_dirty(&disk));
        for (unsigned round = 0; round < 3; round++) {
            sim_disk_kill(&disk);
            sim_disk_restart(&disk, true);
            assert_int_equal(read_at("/data/log/a", 0, back, sizeof back), sizeof back);
            assert_memory_equal(back, data, sizeof data);
        }
        tear_down();
    }
}

/* After a power loss, each unsynced sector independently has its old content, its new content or an intermediate
   version, or is torn. All cases occur. */
TEST(test_unsynced_sectors_are_kept_lost_older_or_torn)
{
    unsigned old_count = 0, middle_count = 0, new_count = 0, cut_count = 0, mixed = 0;
    for (uint64_t seed = 1; seed <= 400; seed++) {
        set_up(seed);
        uint8_t data[16 * SIM_SECTOR_BYTES];
        struct disk_file *file = open_file("/data/log/a", DISK_WRITE | DISK_CREATE);
        memset(data, 1, sizeof data);
        write_all(file, 0, data, sizeof data);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        assert_int_equal(disk_sync_directory(&disk.disk, "/data/log"), ERR_OK);
        memset(data, 2, sizeof data);
        write_all(file, 4 * SIM_SECTOR_BYTES, data, 8 * SIM_SECTOR_BYTES);
        memset(data, 3, sizeof data);
        write_all(file, 4 * SIM_SECTOR_BYTES, data, 8 * SIM_SECTOR_BYTES);
        assert_true(sim_disk_is_dirty(&disk));
        sim_disk_kill(&disk);
        sim_disk_restart(&disk, true);
        assert_int_equal(read_at("/data/log/a", 0, data, sizeof data), sizeof data);
        bool some_old = false, some_new = false;
        for (unsigned sector = 0; sector < 16; sector++) {
            const uint8_t *at = data + sector * SIM_SECTOR_BYTES;
            bool whole = memcmp(at, at + 1, SIM_SECTOR_BYTES - 1) == 0;
            if (sector < 4 || sector >= 12) {
                assert_true(whole && at[0] == 1); /* never written */
            } else if (!whole) {
                cut_count++;
                assert_true(at[0] == 3 && at[SIM_SECTOR_BYTES - 1] == 1);
            } else {
                assert_in_range(at[0], 1, 3);
                old_count += at[0] == 1;
                middle_count += at[0] == 2;
                new_count += at[0] == 3;
                some_old |= at[0] == 1;
                some_new |= at[0] == 3;
            }
        }
        mixed += some_old && some_new;
        tear_down();
    }
    assert_true(old_count > 100 && middle_count > 50 && new_count > 100 && cut_count > 5 && mixed > 50);
}

TEST(test_a_new_file_may_vanish_until_its_directory_is_synced)
{
    unsigned there = 0, gone = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        set_up(seed);
        struct disk_file *file = open_file("/data/log/a", DISK_WRITE | DISK_CREATE);
        write_all(file, 0, "hello", 5);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        assert_int_equal(disk_sync_directory(&disk.disk, "/data"), ERR_OK); /* a different directory */
        sim_disk_restart(&disk, true);
        if (exists("/data/log/a")) {
            char back[8];
            there++;
            assert_int_equal(read_at("/data/log/a", 0, back, sizeof back), 5);
            assert_memory_equal(back, "hello", 5);
        } else {
            gone++;
        }
        tear_down();
    }
    assert_true(there > 10 && gone > 10);
}

/* A rename over an existing file leaves one of the two files, complete. */
TEST(test_a_rename_happens_or_not)
{
    unsigned old_count = 0, new_count = 0, leftovers = 0;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        set_up(seed);
        struct disk_file *file = open_file("/data/log/a", DISK_WRITE | DISK_CREATE);
        write_all(file, 0, "old", 3);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        disk_close(&disk.disk, file);
        assert_int_equal(disk_sync_directory(&disk.disk, "/data/log"), ERR_OK);
        file = open_file("/data/log/a.tmp", DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE);
        write_all(file, 0, "new", 3);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        disk_close(&disk.disk, file);
        assert_int_equal(disk_rename(&disk.disk, "/data/log/a.tmp", "/data/log/a"), ERR_OK);
        assert_false(exists("/data/log/a.tmp"));
        bool synced = seed % 2 == 0;
        if (synced) assert_int_equal(disk_sync_directory(&disk.disk, "/data/log"), ERR_OK);
        sim_disk_restart(&disk, true);
        char back[3];
        assert_int_equal(read_at("/data/log/a", 0, back, 3), 3);
        bool is_new = memcmp(back, "new", 3) == 0;
        assert_true(is_new || (!synced && memcmp(back, "old", 3) == 0));
        old_count += !is_new;
        new_count += is_new;
        leftovers += exists("/data/log/a.tmp");
        tear_down();
    }
    assert_true(old_count > 10 && new_count > 110 && leftovers > 5);
}

TEST(test_a_removed_file_may_come_back)
{
    unsigned back = 0, gone = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        set_up(seed);
        disk_close(&disk.disk, open_file("/data/log/a", DISK_WRITE | DISK_CREATE));
        assert_int_equal(disk_sync_directory(&disk.disk, "/data/log"), ERR_OK);
        assert_int_equal(disk_remove(&disk.disk, "/data/log/a"), ERR_OK);
        assert_int_equal(disk_remove(&disk.disk, "/data/log/a"), ERR_NO_FILE);
        sim_disk_restart(&disk, true);
        if (exists("/data/log/a")) {
            back++;
        } else {
            gone++;
        }
        tear_down();
    }
    assert_true(back > 10 && gone > 10);
}

TEST(test_a_killed_process_leaves_the_cache)
{
    unsigned lost_later = 0;
    for (uint64_t seed = 1; seed <= 50; seed++) {
        set_up(seed);
        struct disk_lock *lock;
        assert_int_equal(disk_lock(&disk.disk, "/data/lock", &lock), ERR_OK);
        struct disk_file *file = open_file("/data/log/a", DISK_WRITE | DISK_CREATE);
        write_all(file, 0, "hello", 5);
        sim_disk_kill(&disk);
        assert_int_equal(disk_write(&disk.disk, file, 5, "x", 1), ERR_IO);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_IO);
        sim_disk_restart(&disk, false);
        char back[8];
        assert_int_equal(read_at("/data/log/a", 0, back, sizeof back), 5);
        assert_int_equal(disk_lock(&disk.disk, "/data/lock", &lock), ERR_OK); /* the lock ended with the process */
        assert_int_equal(disk_lock(&disk.disk, "/data/lock", &lock), ERR_LOCKED);
        /* Reading the file didn't make it durable. */
        sim_disk_restart(&disk, true);
        if (!exists("/data/log/a") || read_at("/data/log/a", 0, back, sizeof back) != 5) lost_later++;
        tear_down();
    }
    assert_true(lost_later > 10);
}

/* After a failed sync, the cache differs from the device. A later sync doesn't fix this. Uncached reads show the
   real contents. */
TEST(test_a_failed_sync_forgets)
{
    unsigned lies = 0;
    uint8_t *page = mem_alloc_aligned(DISK_ALIGNMENT, DISK_ALIGNMENT);
    for (uint64_t seed = 1; seed <= 50; seed++) {
        set_up(seed);
        uint8_t data[SIM_PAGE_BYTES];
        struct disk_file *file = open_file("/data/log/a", DISK_READ | DISK_WRITE | DISK_CREATE);
        memset(data, 1, sizeof data);
        write_all(file, 0, data, sizeof data);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        assert_int_equal(disk_sync_directory(&disk.disk, "/data/log"), ERR_OK);
        memset(data, 2, sizeof data);
        write_all(file, 0, data, sizeof data);
        disk.fail_at = disk.counters.operations + 1;
        assert_int_equal(disk_sync(&disk.disk, file), ERR_IO);
        assert_non_null(strstr(disk.disk.error_text, "/data/log/a"));
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        size_t got;
        struct disk_file *uncached = open_file("/data/log/a", DISK_READ | DISK_UNCACHED);
        assert_int_equal(disk_read(&disk.disk, uncached, 0, page, SIM_PAGE_BYTES, &got), ERR_OK);
        assert_int_equal(read_at("/data/log/a", 0, data, sizeof data), sizeof data);
        for (unsigned i = 0; i < SIM_PAGE_BYTES; i++) assert_int_equal(data[i], 2);
        if (memcmp(page, data, SIM_PAGE_BYTES) != 0) lies++;
        sim_disk_restart(&disk, true);
        assert_int_equal(read_at("/data/log/a", 0, data, sizeof data), sizeof data);
        assert_memory_equal(data, page, SIM_PAGE_BYTES); /* the file now holds what the uncached read showed */
        tear_down();
    }
    assert_true(lies > 40);
    mem_free(page);
}

/* So `cp`, which reads through the cache, sees the same log as the recovery after a failed sync. */
TEST(test_an_uncached_read_drops_a_failed_uncached_write)
{
    unsigned forgetful = 0;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        set_up(seed);
        _Alignas(DISK_ALIGNMENT) static uint8_t written[SIM_PAGE_BYTES], on_device[SIM_PAGE_BYTES];
        struct disk_file *file = open_file("/data/log/a", DISK_READ | DISK_WRITE | DISK_CREATE | DISK_UNCACHED);
        memset(written, 1, sizeof written);
        write_all(file, 0, written, sizeof written);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        memset(written, 2, sizeof written);
        write_all(file, 0, written, sizeof written);
        disk.fail_at = disk.counters.operations + 1;
        assert_int_equal(disk_sync(&disk.disk, file), ERR_IO);

        size_t got;
        assert_int_equal(disk_read(&disk.disk, file, 0, on_device, sizeof on_device, &got), ERR_OK);
        forgetful += memcmp(on_device, written, sizeof written) != 0;
        uint8_t cached[SIM_PAGE_BYTES];
        assert_int_equal(read_at("/data/log/a", 0, cached, sizeof cached), sizeof cached);
        assert_memory_equal(cached, on_device, sizeof cached);
        tear_down();
    }
    assert_true(forgetful > 0);
}

/* An uncached write drops the cached page. After a partial write, the rest of the page therefore holds no older
   cached data. */
TEST(test_an_uncached_write_drops_what_was_forgotten)
{
    for (uint64_t seed = 1; seed <= 50; seed++) {
        set_up(seed);
        _Alignas(DISK_ALIGNMENT) static uint8_t data[SIM_PAGE_BYTES];
        struct disk_file *file = open_file("/data/log/a", DISK_WRITE | DISK_CREATE);
        memset(data, 1, sizeof data);
        write_all(file, 0, data, sizeof data);
        assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
        memset(data, 2, sizeof data);
        write_all(file, 0, data, sizeof data);
        disk.fail_at = disk.counters.operations + 1;
        assert_int_equal(disk_sync(&disk.disk, file), ERR_IO);
        struct disk_file *uncached = open_file("/data/log/a", DISK_WRITE | DISK_UNCACHED);
        memset(data, 3, sizeof data);
        disk.fail_at = disk.counters.operations + 1;
        assert_int_equal(disk_write(&disk.disk, uncached, 0, data, sizeof data), ERR_IO);
        assert_int_equal(read_at("/data/log/a", 0, data, sizeof data), sizeof data);
        unsigned written = 0;
        while (written < SIM_PAGE_BYTES && data[written] == 3) written++;
        /* From the end of the written part on, the data is the device's. */
        for (unsigned sector = written / SIM_SECTOR_BYTES; sector < SIM_PAGE_SECTORS; sector++) {
            unsigned begin = sector * SIM_SECTOR_BYTES > written ? sector * SIM_SECTOR_BYTES : written;
            for (unsigned i = begin; i < (sector + 1) * SIM_SECTOR_BYTES; i++) {
                assert_in_range(data[i], 1, 2);
                assert_int_equal(data[i], data[begin]);
            }
        }
        assert_int_equal(disk_sync(&disk.disk, uncached), ERR_OK);
        uint8_t back[SIM_PAGE_BYTES];
        sim_disk_restart(&disk, true);
        if (exists("/data/log/a")) {
            assert_int_equal(read_at("/data/log/a", 0, back, sizeof back), sizeof back);
            assert_memory_equal(back, data, sizeof data); /* this sync covers everything */
        }
        tear_down();
    }
}

static unsigned crashes;

static void crashed(void *user, unsigned node)
{
    (void)user;
    (void)node;
    crashes++;
}

TEST(test_power_fails_at_a_counted_operation)
{
    unsigned kept = 0;
    for (uint64_t at = 1; at <= 6; at++) {
        for (uint64_t seed = 1; seed <= 40; seed++) {
            set_up(seed);
            disk.crash_at = at;
            disk.crashed = crashed;
            crashes = 0;
            struct disk_file *file = NULL;
            enum error errors[6];
            errors[0] = disk_open(&disk.disk, "/data/log/a", DISK_WRITE | DISK_CREATE, &file);
            errors[1] = file == NULL ? ERR_IO : disk_write(&disk.disk, file, 0, "hello", 5);
            errors[2] = file == NULL ? ERR_IO : disk_sync(&disk.disk, file);
            errors[3] = disk_sync_directory(&disk.disk, "/data/log");
            errors[4] = disk_rename(&disk.disk, "/data/log/a", "/data/log/b");
            errors[5] = disk_sync_directory(&disk.disk, "/data/log");
            for (uint64_t i = 1; i <= 6; i++) assert_int_equal(errors[i - 1], i < at ? ERR_OK : ERR_IO);
            assert_int_equal(crashes, 1);
            sim_disk_restart(&disk, true);
            char back[8];
            if (at > 4) { /* both the file and its directory entry were synced, so it exists under one of its names */
                const char *path = exists("/data/log/b") ? "/data/log/b" : "/data/log/a";
                assert_int_equal(read_at(path, 0, back, sizeof back), 5);
                kept++;
            }
            tear_down();
        }
    }
    assert_int_equal(kept, 80);
}

TEST(test_a_full_disk)
{
    set_up(1);
    disk.capacity_bytes = 3 * SIM_PAGE_BYTES;
    uint8_t data[SIM_PAGE_BYTES] = {1};
    struct disk_file *file = open_file("/data/log/a", DISK_WRITE | DISK_CREATE);
    uint64_t space;
    for (unsigned i = 0; i < 3; i++) write_all(file, i * SIM_PAGE_BYTES, data, sizeof data);
    assert_int_equal(disk_free_space(&disk.disk, "/data", &space), ERR_OK);
    assert_int_equal(space, 0);
    assert_int_equal(disk_write(&disk.disk, file, 3 * SIM_PAGE_BYTES, data, 1), ERR_NO_SPACE);
    write_all(file, 0, data, sizeof data); /* overwriting needs no space */
    assert_int_equal(disk_remove(&disk.disk, "/data/log/a"), ERR_OK);
    assert_int_equal(disk_free_space(&disk.disk, "/data", &space), ERR_OK);
    assert_int_equal(space, 0); /* an open file keeps its space */
    disk_close(&disk.disk, file);
    assert_int_equal(disk_free_space(&disk.disk, "/data", &space), ERR_OK);
    assert_int_equal(space, 3 * SIM_PAGE_BYTES);
    tear_down();
}

static char listed[256];

static void visit(void *user, const char *name)
{
    (void)user;
    strcat(listed, name);
    strcat(listed, " ");
    if (strcmp(name, "a") == 0) assert_int_equal(disk_remove(&disk.disk, "/data/log/b"), ERR_OK);
}

TEST(test_lists_in_order_and_errors)
{
    set_up(1);
    struct disk_file *file;
    assert_int_equal(disk_open(&disk.disk, "/data/log/none", DISK_READ, &file), ERR_NO_FILE);
    assert_int_equal(disk_open(&disk.disk, "/nowhere/a", DISK_WRITE | DISK_CREATE, &file), ERR_NO_FILE);
    disk_close(&disk.disk, open_file("/data/log/c", DISK_WRITE | DISK_CREATE));
    disk_close(&disk.disk, open_file("/data/log/a", DISK_WRITE | DISK_CREATE));
    disk_close(&disk.disk, open_file("/data/log/b", DISK_WRITE | DISK_CREATE));
    disk_close(&disk.disk, open_file("/data/z", DISK_WRITE | DISK_CREATE));
    assert_int_equal(disk_open(&disk.disk, "/data/log/a", DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, &file),
                     ERR_EXISTS);
    listed[0] = 0;
    assert_int_equal(disk_list(&disk.disk, "/data/log", visit, NULL), ERR_OK);
    assert_string_equal(listed, "a b c "); /* the names at the beginning of the call */
    assert_int_equal(disk_list(&disk.disk, "/nowhere", visit, NULL), ERR_NO_FILE);
    assert_true(disk_is_directory(&disk.disk, "/data/"));
    assert_false(disk_is_directory(&disk.disk, "/data/z"));
    assert_int_equal(disk_rename(&disk.disk, "/data/log/b", "/data/log/d"), ERR_NO_FILE);
    assert_int_equal(disk_make_directories(&disk.disk, "/data/z"), ERR_EXISTS);
    tear_down();
}

/* ---- the queue ---- */

struct test_job {
    struct disk_job job;
    unsigned number;
};

static unsigned run_order[64], done_order[64], runs, dones;

static void job_run(struct disk_job *job, struct disk *port)
{
    assert_ptr_equal(port, &disk.disk);
    run_order[runs++] = ((struct test_job *)job)->number;
}

static void job_done(struct disk_job *job)
{
    done_order[dones++] = ((struct test_job *)job)->number;
}

TEST(test_urgent_jobs_go_first_in_order)
{
    for (uint64_t seed = 1; seed <= 50; seed++) {
        set_up(seed);
        struct sim_disk_queue queue;
        sim_disk_queue_init(&queue, &disk);
        struct test_job jobs[8];
        runs = dones = 0;
        for (unsigned i = 0; i < 8; i++) {
            jobs[i] = (struct test_job){.job = {.run = job_run, .done = job_done, .urgent = i % 2 == 1}, .number = i};
            disk_submit(&queue.queue, &jobs[i].job);
        }
        assert_int_equal(runs, 0); /* no job runs during the call */
        while (sim_world_step(&world, TIME_NS_PER_S)) {}
        /* The first job had already begun. */
        static const unsigned expected[] = {0, 1, 3, 5, 7, 2, 4, 6};
        assert_int_equal(runs, 8);
        assert_int_equal(dones, 8);
        assert_memory_equal(run_order, expected, sizeof expected);
        assert_memory_equal(done_order, expected, sizeof expected);
        assert_true(sim_disk_queue_idle(&queue));
        tear_down();
    }
}

TEST(test_dropped_jobs_never_complete)
{
    unsigned ran_unheard = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        set_up(seed);
        struct sim_disk_queue queue;
        sim_disk_queue_init(&queue, &disk);
        struct test_job job = {.job = {.run = job_run, .done = job_done}};
        runs = dones = 0;
        disk_submit(&queue.queue, &job.job);
        if (seed % 2) sim_world_step(&world, TIME_NS_PER_S);
        sim_disk_queue_drop(&queue);
        while (sim_world_step(&world, TIME_NS_PER_S)) {}
        assert_int_equal(dones, 0);
        assert_int_equal(runs, seed % 2);
        ran_unheard += runs;
        tear_down();
    }
    assert_int_equal(ran_unheard, 50);
}

/* ---- corruption ---- */

#define CORRUPT "/data/log/a"

/* Creates a file with eight durable sectors of 'o'. */
static void make_durable_file(void)
{
    uint8_t data[SIM_PAGE_BYTES];
    memset(data, 'o', sizeof data);
    struct disk_file *file = open_file(CORRUPT, DISK_WRITE | DISK_CREATE);
    write_all(file, 0, data, sizeof data);
    assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
    disk_close(&disk.disk, file);
    assert_int_equal(disk_sync_directory(&disk.disk, "/data/log"), ERR_OK);
}

/* Reads one sector, and returns its byte. Returns 0 if the bytes differ. */
static uint8_t see(unsigned flags, uint64_t sector)
{
    static _Alignas(DISK_ALIGNMENT) uint8_t data[SIM_PAGE_BYTES];
    size_t got;
    struct disk_file *file = open_file(CORRUPT, DISK_READ | flags);
    assert_int_equal(disk_read(&disk.disk, file, 0, data, sizeof data, &got), ERR_OK);
    disk_close(&disk.disk, file);
    const uint8_t *at = data + sector * SIM_SECTOR_BYTES;
    return memcmp(at, at + 1, SIM_SECTOR_BYTES - 1) == 0 ? at[0] : 0;
}

static void corruption_sector(uint64_t sector, uint8_t byte, bool cached)
{
    uint8_t content[SIM_SECTOR_BYTES];
    memset(content, byte, sizeof content);
    sim_corruption_write(&disk, CORRUPT, sector, content, cached);
}

static void overwrite(uint64_t sector, uint8_t byte, bool sync)
{
    uint8_t content[SIM_SECTOR_BYTES];
    memset(content, byte, sizeof content);
    struct disk_file *file = open_file(CORRUPT, DISK_WRITE);
    write_all(file, sector * SIM_SECTOR_BYTES, content, sizeof content);
    if (sync) assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
    disk_close(&disk.disk, file);
}

TEST(test_corruption_shows_past_the_cache_and_after_a_loss_of_power)
{
    for (unsigned cached = 0; cached <= 1; cached++) {
        set_up(1);
        make_durable_file();
        corruption_sector(3, 'x', cached);
        assert_int_equal(see(0, 3), cached ? 'o' : 'x');
        assert_int_equal(see(DISK_UNCACHED, 3), 'x');
        assert_int_equal(see(DISK_UNCACHED, 2), 'o');
        sim_disk_kill(&disk);
        sim_disk_restart(&disk, false);
        assert_int_equal(see(0, 3), cached ? 'o' : 'x'); /* the cache survives the process */
        sim_disk_kill(&disk);
        sim_disk_restart(&disk, true);
        assert_int_equal(see(0, 3), 'x');
        tear_down();
    }
}

/* A later write replaces the corruption once it is synced. A write to a neighboring sector doesn't. */
TEST(test_a_synced_write_replaces_corruption)
{
    for (unsigned cached = 0; cached <= 1; cached++) {
        set_up(1);
        make_durable_file();
        corruption_sector(3, 'x', cached);
        corruption_sector(4, 'y', cached);
        overwrite(3, 'n', true);
        sim_disk_kill(&disk);
        sim_disk_restart(&disk, true);
        assert_int_equal(see(0, 3), 'n');
        assert_int_equal(see(0, 4), 'y');
        tear_down();
    }
}

/* The corruption is below a write that wasn't synced yet. A power loss may reveal it. */
TEST(test_corruption_under_an_unsynced_write)
{
    unsigned corrupt = 0, written = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        set_up(seed);
        make_durable_file();
        overwrite(3, 'n', false);
        corruption_sector(3, 'x', true);
        assert_int_equal(see(0, 3), 'n');
        assert_int_equal(see(DISK_UNCACHED, 3), 'n'); /* the cache is written back before such a read */
        sim_disk_kill(&disk);
        sim_disk_restart(&disk, true);
        corrupt += see(0, 3) == 'x';
        written += see(0, 3) == 'n';
        tear_down();
    }
    assert_true(corrupt > 20 && written > 20);
}

TEST(test_a_lost_write_leaves_what_was_there)
{
    set_up(1);
    make_durable_file();
    overwrite(3, 'n', false);
    assert_true(sim_corruption_is_unsynced(&disk, CORRUPT, 3) && !sim_corruption_is_unsynced(&disk, CORRUPT, 2));
    sim_corruption_lose(&disk, CORRUPT, 3);
    assert_false(sim_corruption_is_unsynced(&disk, CORRUPT, 3));
    struct disk_file *file = open_file(CORRUPT, DISK_WRITE);
    assert_int_equal(disk_sync(&disk.disk, file), ERR_OK);
    disk_close(&disk.disk, file);
    assert_true(sim_disk_file_is_durable(&disk, CORRUPT)); /* the corruption isn't visible yet */
    assert_int_equal(see(0, 3), 'n');
    assert_int_equal(see(DISK_UNCACHED, 3), 'o');
    sim_disk_kill(&disk);
    sim_disk_restart(&disk, true);
    assert_int_equal(see(0, 3), 'o');
    tear_down();
}

TEST(test_an_unreadable_sector_fails_reads_until_it_is_written)
{
    set_up(1);
    make_durable_file();
    uint8_t data[SIM_PAGE_BYTES];
    size_t got;
    sim_corruption_make_unreadable(&disk, CORRUPT, 3);
    struct disk_file *file = open_file(CORRUPT, DISK_READ | DISK_WRITE);
    for (uint64_t sector = 0; sector < SIM_PAGE_SECTORS; sector++) {
        uint64_t offset = sector * SIM_SECTOR_BYTES;
        enum error error = disk_read(&disk.disk, file, offset, data, SIM_SECTOR_BYTES, &got);
        assert_int_equal(error, sector == 3 ? ERR_IO : ERR_OK);
    }
    assert_int_equal(disk_read(&disk.disk, file, 0, data, sizeof data, &got), ERR_IO);
    assert_int_equal(disk_read(&disk.disk, file, 3 * SIM_SECTOR_BYTES - 1, data, 1, &got), ERR_OK);
    assert_int_equal(disk_read(&disk.disk, file, 3 * SIM_SECTOR_BYTES - 1, data, 2, &got), ERR_IO);
    assert_int_equal(disk.counters.unreadable, 3);
    assert_true(sim_corruption_is_unreadable(&disk, CORRUPT, 3) && !sim_corruption_is_unreadable(&disk, CORRUPT, 4));
    sim_disk_restart(&disk, true); /* the corruption is on the device, so it stays */
    assert_true(sim_corruption_is_unreadable(&disk, CORRUPT, 3));
    overwrite(3, 'n', true);
    assert_int_equal(see(DISK_UNCACHED, 3), 'n');
    tear_down();
}

/* Hooks are called for each read and each sync, and may change the data of a read. */
static unsigned hooked_syncs;

static void hook_reading(void *user, unsigned node, const char *path, uint64_t offset, uint8_t *data, size_t size)
{
    assert_true(user == &disk && node == 0 && offset == 0 && size == SIM_PAGE_BYTES);
    assert_string_equal(path, CORRUPT);
    memset(data + SIM_SECTOR_BYTES, 'h', SIM_SECTOR_BYTES);
}

static void hook_syncing(void *user, unsigned node, const char *path)
{
    assert_true(user == &disk && node == 0);
    assert_string_equal(path, CORRUPT);
    hooked_syncs++;
}

TEST(test_hooks)
{
    static const struct sim_disk_hooks hooks = {.reading = hook_reading, .syncing = hook_syncing};
    set_up(1);
    disk.hooks = &hooks;
    disk.hooks_user = &disk;
    hooked_syncs = 0;
    make_durable_file();
    assert_int_equal(hooked_syncs, 1);
    assert_int_equal(see(0, 0), 'o');
    assert_int_equal(see(0, 1), 'h');
    disk.hooks = NULL;
    assert_int_equal(see(0, 1), 'o'); /* only that read was changed */
    tear_down();
}

/* Each read-only operation can be made to fail once, and then changes nothing. */
TEST(test_each_read_only_operation_can_fail)
{
    set_up(1);
    make_durable_file();
    struct disk_file *file = open_file(CORRUPT, DISK_READ), *other;
    uint8_t byte;
    uint64_t number;
    size_t got;
    for (unsigned kind = 0; kind < 5; kind++) {
        for (unsigned again = 0; again <= 1; again++) {
            if (!again) disk.fail_read_at = disk.counters.reads + 1;
            enum error error;
            switch (kind) {
            case 0:
                error = disk_open(&disk.disk, CORRUPT, DISK_READ, &other);
                if (error == ERR_OK) disk_close(&disk.disk, other);
                break;
            case 1:
                error = disk_read(&disk.disk, file, 0, &byte, 1, &got);
                break;
            case 2:
                error = disk_size(&disk.disk, file, &number);
                break;
            case 3:
                error = disk_list(&disk.disk, "/data/none", NULL, NULL);
                if (again) {
                    assert_int_equal(error, ERR_NO_FILE);
                    error = ERR_OK;
                }
                break;
            default:
                error = disk_free_space(&disk.disk, "/data", &number);
            }
            assert_int_equal(error, again ? ERR_OK : ERR_IO);
        }
    }
    assert_int_equal(disk.counters.failures, 5);
    disk_close(&disk.disk, file);
    tear_down();
}

/* A write past the end of a file on a full disk writes only the part that fits. */
TEST(test_a_full_disk_takes_the_part_within_the_file)
{
    set_up(1);
    make_durable_file();
    disk.capacity_bytes = sim_disk_used_bytes(&disk);
    uint8_t data[2 * SIM_SECTOR_BYTES];
    memset(data, 'n', sizeof data);
    struct disk_file *file = open_file(CORRUPT, DISK_WRITE);
    assert_int_equal(disk_write(&disk.disk, file, SIM_PAGE_BYTES, data, sizeof data), ERR_NO_SPACE);
    assert_int_equal(disk_write(&disk.disk, file, 7 * SIM_SECTOR_BYTES, data, sizeof data), ERR_NO_SPACE);
    uint64_t size;
    assert_int_equal(disk_size(&disk.disk, file, &size), ERR_OK);
    assert_int_equal(size, SIM_PAGE_BYTES);
    assert_int_equal(see(0, 7), 'n');
    disk.capacity_bytes = 0;
    assert_int_equal(disk_write(&disk.disk, file, 7 * SIM_SECTOR_BYTES, data, sizeof data), ERR_OK);
    disk_close(&disk.disk, file);
    tear_down();
}

TEST(test_a_wiped_disk_is_empty)
{
    set_up(1);
    make_durable_file();
    sim_disk_kill(&disk);
    sim_disk_restart(&disk, true);
    sim_disk_wipe(&disk);
    assert_int_equal(sim_disk_used_bytes(&disk), 0);
    struct disk_file *file;
    assert_int_equal(disk_open(&disk.disk, CORRUPT, DISK_WRITE | DISK_CREATE, &file), ERR_NO_FILE); /* no directory */
    assert_int_equal(disk_make_directories(&disk.disk, "/data/log"), ERR_OK);
    assert_false(exists(CORRUPT));
    make_durable_file();
    assert_int_equal(see(0, 0), 'o');
    tear_down();
}
