#include "disk_fixture.h"

#include <stdio.h>
#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"

static void submit(struct disk_queue *queue, struct disk_job *job)
{
    struct disk_fixture *fixture = CONTAINER_OF(queue, struct disk_fixture, queue);
    struct disk_jobs *jobs = job->urgent ? &fixture->urgent : &fixture->normal;
    const struct disk_job *waiting;
    STAILQ_FOREACH (waiting, jobs, in_queue) assert_ptr_not_equal(waiting, job); /* the same job submitted twice */
    STAILQ_INSERT_TAIL(jobs, job, in_queue);
}

static const struct disk_queue_operations operations = {.submit = submit};

static void keep_line(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    struct disk_fixture *fixture = CONTAINER_OF(logger, struct disk_fixture, logger);
    buffer_append_format(&fixture->logged, "%s: %s: %s\n", logger_level_name(level), event, fields);
}

void disk_fixture_init(struct disk_fixture *fixture, uint64_t seed)
{
    *fixture = (struct disk_fixture){.queue.operations = &operations,
                                     .logger = {.level = LOGGER_LEVEL_WARN, .write = keep_line}};
    STAILQ_INIT(&fixture->urgent);
    STAILQ_INIT(&fixture->normal);
    sim_world_init(&fixture->world, seed);
    sim_disk_init(&fixture->disk, &fixture->world, 0);
}

void disk_fixture_free(struct disk_fixture *fixture)
{
    sim_disk_free(&fixture->disk);
    sim_world_free(&fixture->world);
    buffer_free(&fixture->logged);
    mem_free(fixture->bad_path);
}

bool disk_fixture_run_one(struct disk_fixture *fixture)
{
    struct disk_jobs *from = !STAILQ_EMPTY(&fixture->urgent) ? &fixture->urgent : &fixture->normal;
    struct disk_job *job = STAILQ_FIRST(from);
    if (job == NULL || fixture->disk.dead) return false;
    STAILQ_REMOVE_HEAD(from, in_queue);
    fixture->jobs_run++;
    job->run(job, &fixture->disk.disk);
    if (fixture->disk.dead) return false;
    job->done(job);
    return true;
}

void disk_fixture_run(struct disk_fixture *fixture)
{
    for (unsigned i = 0; disk_fixture_run_one(fixture); i++) assert_true(i < 1000000);
}

unsigned disk_fixture_waiting(const struct disk_fixture *fixture)
{
    unsigned count = 0;
    const struct disk_job *job;
    STAILQ_FOREACH (job, &fixture->urgent, in_queue) count++;
    STAILQ_FOREACH (job, &fixture->normal, in_queue) count++;
    return count;
}

void disk_fixture_drop(struct disk_fixture *fixture)
{
    STAILQ_INIT(&fixture->urgent);
    STAILQ_INIT(&fixture->normal);
}

void disk_fixture_restart(struct disk_fixture *fixture, bool power_loss)
{
    disk_fixture_drop(fixture);
    sim_disk_restart(&fixture->disk, power_loss);
}

bool disk_fixture_logged(const struct disk_fixture *fixture, const char *text)
{
    struct buffer copy = {0};
    buffer_append(&copy, fixture->logged.data, fixture->logged.size);
    buffer_append_byte(&copy, 0);
    bool found = strstr((const char *)copy.data, text) != NULL;
    buffer_free(&copy);
    return found;
}

bool disk_fixture_exists(struct disk_fixture *fixture, const char *path)
{
    struct disk_file *file;
    if (disk_open(&fixture->disk.disk, path, DISK_READ, &file) != ERR_OK) return false;
    disk_close(&fixture->disk.disk, file);
    return true;
}

struct counting {
    const char *part;
    unsigned count;
};

static void count_name(void *user, const char *name)
{
    struct counting *counting = user;
    if (strstr(name, counting->part) != NULL) counting->count++;
}

unsigned disk_fixture_count(struct disk_fixture *fixture, const char *directory, const char *part)
{
    struct counting counting = {.part = part};
    assert_int_equal(disk_list(&fixture->disk.disk, directory, count_name, &counting), ERR_OK);
    return counting.count;
}

static struct disk_file *open_file(struct disk_fixture *fixture, const char *path)
{
    struct disk_file *file;
    assert_int_equal(disk_open(&fixture->disk.disk, path, DISK_READ | DISK_WRITE, &file), ERR_OK);
    return file;
}

uint64_t disk_fixture_size(struct disk_fixture *fixture, const char *path)
{
    struct disk_file *file = open_file(fixture, path);
    uint64_t size;
    assert_int_equal(disk_size(&fixture->disk.disk, file, &size), ERR_OK);
    disk_close(&fixture->disk.disk, file);
    return size;
}

void disk_fixture_read(struct disk_fixture *fixture, const char *path, uint64_t offset, void *data, size_t size)
{
    struct disk_file *file = open_file(fixture, path);
    size_t got;
    assert_int_equal(disk_read(&fixture->disk.disk, file, offset, data, size, &got), ERR_OK);
    assert_int_equal(got, size);
    disk_close(&fixture->disk.disk, file);
}

void disk_fixture_write(struct disk_fixture *fixture, const char *path, uint64_t offset, const void *data, size_t size)
{
    struct disk_file *file = open_file(fixture, path);
    assert_int_equal(disk_write(&fixture->disk.disk, file, offset, data, size), ERR_OK);
    assert_int_equal(disk_sync(&fixture->disk.disk, file), ERR_OK);
    disk_close(&fixture->disk.disk, file);
}

void disk_fixture_flip(struct disk_fixture *fixture, const char *path, uint64_t offset, uint8_t mask)
{
    uint8_t byte;
    disk_fixture_read(fixture, path, offset, &byte, 1);
    byte ^= mask;
    disk_fixture_write(fixture, path, offset, &byte, 1);
}

void disk_fixture_truncate(struct disk_fixture *fixture, const char *path, uint64_t size)
{
    struct disk *disk = &fixture->disk.disk;
    struct disk_file *file;
    assert_int_equal(disk_open(disk, path, DISK_WRITE, &file), ERR_OK);
    assert_int_equal(disk_truncate(disk, file, size), ERR_OK);
    assert_int_equal(disk_sync(disk, file), ERR_OK);
    disk_close(disk, file);
}

void disk_fixture_remove(struct disk_fixture *fixture, const char *path)
{
    assert_int_equal(disk_remove(&fixture->disk.disk, path), ERR_OK);
    sim_disk_sync_all(&fixture->disk);
}

/* ---- bytes that the device can't read ---- */

static struct disk_fixture *disk_fixture_of(struct disk *disk)
{
    return CONTAINER_OF(disk, struct disk_fixture, disk.disk);
}

static enum error open_noting(struct disk *disk, const char *path, unsigned flags, struct disk_file **out)
{
    struct disk_fixture *fixture = disk_fixture_of(disk);
    enum error error = fixture->real_operations->open(disk, path, flags, out);
    for (size_t i = 0; error == ERR_OK && i < DISK_FIXTURE_BAD_FILES && strcmp(path, fixture->bad_path) == 0; i++) {
        if (fixture->bad_files[i] != NULL) continue;
        fixture->bad_files[i] = *out;
        break;
    }
    return error;
}

static void close_noting(struct disk *disk, struct disk_file *file)
{
    struct disk_fixture *fixture = disk_fixture_of(disk);
    for (size_t i = 0; i < DISK_FIXTURE_BAD_FILES; i++) {
        if (fixture->bad_files[i] == file) fixture->bad_files[i] = NULL;
    }
    fixture->real_operations->close(disk, file);
}

static enum error read_failing(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t size,
                               size_t *got)
{
    struct disk_fixture *fixture = disk_fixture_of(disk);
    bool touches = offset < fixture->bad_offset + fixture->bad_bytes && offset + size > fixture->bad_offset;
    for (size_t i = 0; i < DISK_FIXTURE_BAD_FILES && touches; i++) {
        if (fixture->bad_files[i] != file) continue;
        snprintf(disk->error_text, sizeof disk->error_text, "read %s: Input/output error", fixture->bad_path);
        memset(data, 0, size); /* callers must ignore these bytes */
        return ERR_IO;
    }
    return fixture->real_operations->read(disk, file, offset, data, size, got);
}

void disk_fixture_readable(struct disk_fixture *fixture)
{
    if (fixture->real_operations != NULL) fixture->disk.disk.operations = fixture->real_operations;
    mem_free(fixture->bad_path);
    fixture->bad_path = NULL;
    memset(fixture->bad_files, 0, sizeof fixture->bad_files);
}

void disk_fixture_unreadable(struct disk_fixture *fixture, const char *path, uint64_t offset, uint64_t size)
{
    disk_fixture_readable(fixture);
    fixture->real_operations = fixture->disk.disk.operations;
    fixture->operations = *fixture->real_operations;
    fixture->operations.open = open_noting;
    fixture->operations.close = close_noting;
    fixture->operations.read = read_failing;
    fixture->bad_path = mem_copy_string(path);
    fixture->bad_offset = offset;
    fixture->bad_bytes = size;
    fixture->disk.disk.operations = &fixture->operations;
}
