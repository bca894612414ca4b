#include "replog/files/slot_file.h"

#include "base/mem.h"

void slot_file_init(struct slot_file *file, const char *path, uint32_t magic, uint32_t version)
{
    *file = (struct slot_file){
        .path = mem_copy_string(path),
        .directory = path_directory(path),
        .magic = magic,
        .version = version,
    };
}

void slot_file_free(struct slot_file *file)
{
    mem_free(file->path);
    mem_free(file->directory);
    *file = (struct slot_file){0};
}

uint8_t *slot_file_buffer(void)
{
    return mem_alloc_aligned(DISK_ALIGNMENT, SLOT_COUNT * SLOT_BYTES);
}

enum error slot_file_load(struct slot_file *file, struct disk *disk, uint8_t *data, struct bytes *content,
                          char text[static ERROR_TEXT_BYTES])
{
    *content = (struct bytes){0};
    struct disk_file *open;
    enum error error = disk_open(disk, file->path, DISK_READ | DISK_UNCACHED, &open);
    struct disk_unreadable unreadable = {0};
    size_t got = 0;
    if (error == ERR_OK) {
        error = disk_read_tolerant(disk, open, 0, data, SLOT_COUNT * SLOT_BYTES, &got, &unreadable);
        disk_close(disk, open);
    }
    if (error != ERR_OK) {
        disk_text_copy(text, disk->error_text);
        return error;
    }
    file->exists = true;
    *content = bytes_of(data, got);

    struct slot_content chosen;
    char corruption[256] = "";
    error = slot_choose(file->magic, file->version, *content, &chosen, corruption);
    if (error == ERR_NO_FILE) {
        return error_format(text, ERR_CORRUPT_FILE,
                            "%s: the file contains only zeros (%zu bytes), but should contain a saved record",
                            file->path, got);
    }
    if (error != ERR_OK) {
        return error_format(text, error, "%s: %s%s%.200s", file->path,
                            corruption[0] != 0 ? corruption : error_text(error), unreadable.bytes > 0 ? "; " : "",
                            unreadable.text);
    }
    file->generation = chosen.generation;
    unsigned newest = (size_t)(chosen.payload.data - data) >= SLOT_BYTES ? 1 : 0;
    bool same = got == SLOT_COUNT * SLOT_BYTES && memcmp(data, data + SLOT_BYTES, SLOT_BYTES) == 0;
    file->first_slot = same ? 0 : 1 - newest;
    file->slots_differ = !same;
    file->slot_corrupt = !chosen.slot_good[1 - newest];
    return ERR_OK;
}

enum error slot_file_make_durable(struct slot_file *file, struct disk *disk)
{
    enum error error = disk_sync_path(disk, file->path);
    if (error == ERR_OK) error = disk_sync_directory(disk, file->directory);
    file->name_is_durable = error == ERR_OK;
    return error;
}

void slot_file_report(const struct slot_file *file, struct logger *logger)
{
    if (!file->slots_differ) return;
    if (file->slot_corrupt) {
        logger_warn(logger, "one of a file's two slots is corrupt",
                    "file=%s offset=%u remedy=\"the next save repairs it\"", file->path, file->first_slot * SLOT_BYTES);
    } else {
        logger_info(logger, "the last save of a file was interrupted; using its newer slot", "file=%s", file->path);
    }
}

uint64_t slot_file_begin(struct slot_file *file, struct slot_save *save)
{
    save->path = file->path;
    save->directory = file->directory;
    save->first_slot = file->first_slot;
    save->create = !file->exists;
    save->sync_directory = !file->name_is_durable;
    return ++file->generation;
}

static enum error write_slot(const struct slot_save *save, struct disk *disk, struct disk_file *file, unsigned slot)
{
    enum error error = disk_write(disk, file, slot * SLOT_BYTES, save->slot, SLOT_BYTES);
    return error == ERR_OK ? disk_sync(disk, file) : error;
}

enum error slot_save_run(const struct slot_save *save, struct disk *disk)
{
    struct buffer temporary = {0};
    const char *path = save->path;
    if (save->create) {
        buffer_append_format(&temporary, "%s.tmp", save->path);
        path = buffer_string(&temporary);
    }
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE | (save->create ? DISK_CREATE | DISK_TRUSTED : 0), &file);
    if (error == ERR_OK) {
        if (save->sync_directory && !save->create) error = disk_sync(disk, file);
        if (error == ERR_OK) error = write_slot(save, disk, file, save->first_slot);
        if (error == ERR_OK) error = write_slot(save, disk, file, 1 - save->first_slot);
        disk_close(disk, file);
    }
    if (error == ERR_OK && save->create) error = disk_rename(disk, path, save->path);
    if (error == ERR_OK && (save->create || save->sync_directory)) error = disk_sync_directory(disk, save->directory);
    buffer_free(&temporary);
    return error;
}

void slot_file_saved(struct slot_file *file)
{
    file->exists = true;
    file->name_is_durable = true;
    file->first_slot = 0;
    file->slots_differ = false;
}
