#include "replog/files/raft_state_file.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"

struct state_file {
    struct slot_file slots;
    struct disk *disk;
    struct disk_queue *queue;
    struct logger *logger;
    struct state_file_handler handler;
    void *user;
    bool failed;

    struct disk_job job;
    bool saving;
    bool repairing; /* a repair was requested, and the save in flight performs it */
    uint64_t number;
    struct raft_state last;    /* the most recently submitted state, which may not be durable yet */
    struct raft_state written; /* the state that the save in flight is writing */
    struct raft_state saved;   /* the last durable state */
    /* `waiting` is set while the save of `last` is queued behind a repair. waiting_number is the `number` argument of
       that state_file_save call. */
    bool waiting;
    uint64_t waiting_number;
    struct slot_save save;       /* the job's input */
    struct disk_outcome outcome; /* the job's result */
};

struct state_file *state_file_new(const char *path, struct disk *disk, struct disk_queue *queue, struct logger *logger,
                                  const struct state_file_handler *handler, void *user)
{
    struct state_file *file = mem_alloc_zero(sizeof *file);
    slot_file_init(&file->slots, path, RAFT_STATE_MAGIC, RAFT_STATE_VERSION);
    file->disk = disk;
    file->queue = queue;
    file->logger = logger;
    file->handler = *handler;
    file->user = user;
    return file;
}

void state_file_free(struct state_file *file)
{
    if (file == NULL) return;
    slot_file_free(&file->slots);
    mem_free(file);
}

enum error state_file_load(struct state_file *file, struct raft_state *out, char text[static ERROR_TEXT_BYTES])
{
    uint8_t *data = slot_file_buffer();
    struct bytes content;
    enum error error = slot_file_load(&file->slots, file->disk, data, &content, text);
    if (error == ERR_OK) {
        char corruption[256] = "";
        uint64_t generation;
        error = raft_state_decode(content, out, &generation, corruption);
        if (error != ERR_OK) disk_text_format(text, "%s: %s", file->slots.path, corruption);
    }
    if (error == ERR_OK && file->slots.slots_differ) {
        PROBE(STATE_SLOT_CORRUPT);
        slot_file_report(&file->slots, file->logger);
    }
    mem_free(data);
    return error;
}

bool state_file_has_failed(const struct state_file *file)
{
    return file->failed;
}

enum error state_file_save_now(struct state_file *file, const struct raft_state *state,
                               char text[static ERROR_TEXT_BYTES])
{
    CHECK(!file->saving && !file->failed);
    file->last = *state;
    enum error error = disk_make_directory(file->disk, file->slots.directory);
    if (error == ERR_OK) {
        raft_state_encode(state, slot_file_begin(&file->slots, &file->save), file->save.slot);
        error = slot_save_run(&file->save, file->disk);
    }
    if (error != ERR_OK) {
        disk_text_copy(text, file->disk->error_text);
        file->failed = true;
        return error;
    }
    slot_file_saved(&file->slots);
    file->saved = *state;
    return ERR_OK;
}

static void submit_state_save(struct state_file *file, uint64_t number);

static void state_save_run(struct disk_job *job, struct disk *disk)
{
    struct state_file *file = CONTAINER_OF(job, struct state_file, job);
    disk_outcome_set(&file->outcome, slot_save_run(&file->save, disk), disk);
}

static void state_save_done(struct disk_job *job)
{
    struct state_file *file = CONTAINER_OF(job, struct state_file, job);
    file->saving = false;
    if (file->outcome.error != ERR_OK) {
        file->failed = true;
        file->handler.failed(file->user, file->outcome.text);
        return;
    }
    slot_file_saved(&file->slots);
    file->saved = file->written;
    bool repaired = file->repairing;
    file->repairing = false;
    uint64_t number = file->number;
    if (file->waiting) submit_state_save(file, file->waiting_number);
    if (repaired) file->handler.repaired(file->user);
    if (number != 0) file->handler.saved(file->user, number);
}

static void submit_state_save(struct state_file *file, uint64_t number)
{
    file->written = file->last;
    raft_state_encode(&file->written, slot_file_begin(&file->slots, &file->save), file->save.slot);
    file->number = number;
    file->waiting = false;
    file->saving = true;
    file->job = (struct disk_job){.run = state_save_run, .done = state_save_done, .urgent = true};
    disk_submit(file->queue, &file->job);
}

void state_file_save(struct state_file *file, const struct raft_state *state, uint64_t number)
{
    CHECK(!file->waiting && (!file->saving || file->number == 0));
    if (file->failed) return; /* nothing is written after a disk failure (durability rule 7 in raft.h) */
    file->last = *state;
    if (file->saving) {
        file->waiting = true;
        file->waiting_number = number;
        return;
    }
    submit_state_save(file, number);
}

void state_file_repair(struct state_file *file, unsigned bad_slot)
{
    if (file->failed || file->repairing) return;
    file->repairing = true;
    if (file->saving) return;
    file->slots.first_slot = bad_slot;
    submit_state_save(file, 0);
}

const struct raft_state *state_file_saved(const struct state_file *file)
{
    return &file->saved;
}

const struct slot_file *state_file_slots(const struct state_file *file)
{
    return &file->slots;
}

bool state_file_idle(const struct state_file *file)
{
    return !file->saving;
}
