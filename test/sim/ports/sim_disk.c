#include "test/sim/ports/sim_inode.h"

#include "base/check.h"
#include "base/mem.h"

struct disk_file {
    struct sim_inode *inode;
    unsigned flags;
    char *path;
    LIST_ENTRY(disk_file) in_disk;
};

struct disk_lock {
    char *path;
    LIST_ENTRY(disk_lock) in_disk;
};

struct sim_directory_change {
    char *removed; /* NULL if there is none */
    char *added;   /* NULL if there is none */
    struct sim_inode *inode;
    TAILQ_ENTRY(sim_directory_change) in_disk;
};

static struct sim_disk *sim_disk_of(struct disk *disk)
{
    return CONTAINER_OF(disk, struct sim_disk, disk);
}

/* ---- names ---- */

static uint32_t names_lower_bound(const struct sim_names *names, const char *path)
{
    uint32_t low = 0, high = names->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (strcmp(names->names[middle].path, path) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct sim_inode *names_find(const struct sim_names *names, const char *path)
{
    uint32_t index = names_lower_bound(names, path);
    if (index == names->count || strcmp(names->names[index].path, path) != 0) return NULL;
    return names->names[index].inode;
}

static void names_remove(struct sim_disk *disk, struct sim_names *names, const char *path)
{
    uint32_t index = names_lower_bound(names, path);
    if (index == names->count || strcmp(names->names[index].path, path) != 0) return;
    struct sim_name name = names->names[index];
    names->count--;
    memmove(names->names + index, names->names + index + 1, (names->count - index) * sizeof *names->names);
    mem_free(name.path);
    sim_inode_unref(disk, name.inode, names == &disk->current);
}

static void names_set(struct sim_disk *disk, struct sim_names *names, const char *path, struct sim_inode *inode)
{
    sim_inode_ref(inode, names == &disk->current);
    names_remove(disk, names, path);
    MEM_GROW(names->names, names->count, names->capacity);
    uint32_t index = names_lower_bound(names, path);
    memmove(names->names + index + 1, names->names + index, (names->count - index) * sizeof *names->names);
    names->names[index] = (struct sim_name){.path = mem_copy_string(path), .inode = inode};
    names->count++;
}

static void names_free(struct sim_disk *disk, struct sim_names *names)
{
    while (names->count > 0) names_remove(disk, names, names->names[names->count - 1].path);
    mem_free(names->names);
    *names = (struct sim_names){0};
}

static size_t parent_bytes(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == NULL ? 0 : (size_t)(slash - path);
}

static size_t trimmed_bytes(const char *path)
{
    size_t size = strlen(path);
    while (size > 1 && path[size - 1] == '/') size--;
    return size;
}

static bool is_in(const char *path, const char *directory, size_t directory_bytes)
{
    return parent_bytes(path) == directory_bytes && memcmp(path, directory, directory_bytes) == 0;
}

static bool has_directory(const struct sim_disk *disk, const char *path, size_t size)
{
    if (size == 0 || (size == 1 && path[0] == '/')) return true;
    for (uint32_t i = 0; i < disk->directory_count; i++) {
        if (strlen(disk->directories[i]) == size && memcmp(disk->directories[i], path, size) == 0) return true;
    }
    return false;
}

static void change_add(struct sim_disk *disk, const char *removed, const char *added, struct sim_inode *inode)
{
    struct sim_directory_change *change = mem_alloc_zero(sizeof *change);
    change->removed = removed == NULL ? NULL : mem_copy_string(removed);
    change->added = added == NULL ? NULL : mem_copy_string(added);
    change->inode = inode;
    sim_inode_ref(inode, false);
    TAILQ_INSERT_TAIL(&disk->changes, change, in_disk);
}

static void change_apply(struct sim_disk *disk, struct sim_directory_change *change)
{
    if (change->removed != NULL) names_remove(disk, &disk->durable, change->removed);
    if (change->added != NULL) names_set(disk, &disk->durable, change->added, change->inode);
}

static void change_free(struct sim_disk *disk, struct sim_directory_change *change)
{
    sim_inode_unref(disk, change->inode, false);
    mem_free(change->removed);
    mem_free(change->added);
    mem_free(change);
}

static void changes_sync(struct sim_disk *disk, const char *directory, size_t directory_bytes)
{
    for (struct sim_directory_change *change = TAILQ_FIRST(&disk->changes), *next; change != NULL; change = next) {
        next = TAILQ_NEXT(change, in_disk);
        bool covered = directory == NULL ||
                       (change->added != NULL && is_in(change->added, directory, directory_bytes)) ||
                       (change->removed != NULL && is_in(change->removed, directory, directory_bytes));
        if (!covered) continue;
        TAILQ_REMOVE(&disk->changes, change, in_disk);
        change_apply(disk, change);
        change_free(disk, change);
    }
}

/* ---- operations ---- */

__attribute__((format(printf, 3, 4))) static enum error disk_fail(struct sim_disk *disk, enum error error,
                                                                  const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(disk->disk.error_text, sizeof disk->disk.error_text, format, arguments);
    va_end(arguments);
    return error;
}

/* What happens to a mutating operation. */
enum fate { FATE_HAPPENS, FATE_FAILS, FATE_CRASH_BEFORE, FATE_CRASH_AFTER };

static enum fate fate_of(struct sim_disk *disk, const char *operation, const char *path, uint64_t offset, uint64_t size)
{
    uint64_t number = ++disk->counters.operations;
    if (disk->world->trace != NULL) {
        sim_world_note(disk->world, disk->node, "disk: %s %s %llu+%llu", operation, path, (unsigned long long)offset,
                       (unsigned long long)size);
    }
    if (disk->crash_at != 0 && number >= disk->crash_at) {
        disk->crash_at = 0;
        return random_chance(&disk->random, 500) ? FATE_CRASH_BEFORE : FATE_CRASH_AFTER;
    }
    if (disk->fail_at != 0 && number >= disk->fail_at) {
        disk->fail_at = 0;
        disk->counters.failures++;
        sim_world_note(disk->world, disk->node, "disk: operation %llu fails", (unsigned long long)number);
        return FATE_FAILS;
    }
    return FATE_HAPPENS;
}

/* Counts a read-only operation, and returns true if it must fail. */
static bool read_must_fail(struct sim_disk *disk)
{
    uint64_t number = ++disk->counters.reads;
    if (disk->fail_read_at == 0 || number < disk->fail_read_at) return false;
    disk->fail_read_at = 0;
    disk->counters.failures++;
    sim_world_note(disk->world, disk->node, "disk: read-only operation %llu fails", (unsigned long long)number);
    return true;
}

static void call_failing_hook(const struct sim_disk *disk, const char *operation, const char *path, bool reads)
{
    if (disk->hooks == NULL || disk->hooks->failing == NULL) return;
    disk->hooks->failing(disk->hooks_user, disk->node, operation, path, reads);
}

static enum error fail_read(struct sim_disk *disk, const char *operation, const char *path)
{
    call_failing_hook(disk, operation, path, true);
    return disk_fail(disk, ERR_IO, "%s %s: Input/output error (injected)", operation, path);
}

static enum error fail_with_crash(struct sim_disk *disk, const char *operation, const char *path)
{
    sim_world_note(disk->world, disk->node, "disk: power fails at %s %s", operation, path);
    disk->dead = true;
    if (disk->crashed != NULL) disk->crashed(disk->crashed_user, disk->node);
    return disk_fail(disk, ERR_IO, "%s %s: Input/output error (the power failed)", operation, path);
}

static enum error dead(struct sim_disk *disk, const char *operation, const char *path)
{
    return disk_fail(disk, ERR_IO, "%s %s: Input/output error (no power)", operation, path);
}

static enum error fail_injected(struct sim_disk *disk, const char *operation, const char *path)
{
    enum error error = disk->fail_with == ERR_OK ? ERR_IO : disk->fail_with;
    call_failing_hook(disk, operation, path, false);
    return disk_fail(disk, error, "%s %s: %s (injected)", operation, path,
                     error == ERR_NO_SPACE ? "No space left on device" : "Input/output error");
}

static enum error operation_open(struct disk *port, const char *path, unsigned flags, struct disk_file **out)
{
    struct sim_disk *disk = sim_disk_of(port);
    *out = NULL;
    if (disk->dead) return dead(disk, "open", path);
    if (has_directory(disk, path, strlen(path))) return disk_fail(disk, ERR_IO, "open %s: Is a directory", path);
    struct sim_inode *inode = names_find(&disk->current, path);
    if (inode != NULL && (flags & DISK_CREATE) && (flags & DISK_EXCLUSIVE)) {
        return disk_fail(disk, ERR_EXISTS, "open %s: File exists", path);
    }
    if (inode == NULL) {
        if (!(flags & DISK_CREATE) || !has_directory(disk, path, parent_bytes(path))) {
            return disk_fail(disk, ERR_NO_FILE, "open %s: No such file or directory", path);
        }
        enum fate fate = fate_of(disk, "open", path, 0, 0);
        if (fate == FATE_CRASH_BEFORE) return fail_with_crash(disk, "open", path);
        if (fate == FATE_FAILS) return fail_injected(disk, "open", path);
        inode = sim_inode_new(disk);
        names_set(disk, &disk->current, path, inode);
        change_add(disk, NULL, path, inode);
        if (fate == FATE_CRASH_AFTER) return fail_with_crash(disk, "open", path);
    }
    if (read_must_fail(disk)) return fail_read(disk, "open", path);
    struct disk_file *file = mem_alloc_zero(sizeof *file);
    file->inode = inode;
    file->flags = flags;
    file->path = mem_copy_string(path);
    LIST_INSERT_HEAD(&disk->files, file, in_disk);
    sim_inode_ref(inode, true);
    *out = file;
    return ERR_OK;
}

static void sim_disk_operation_close(struct disk *port, struct disk_file *file)
{
    struct sim_disk *disk = sim_disk_of(port);
    LIST_REMOVE(file, in_disk);
    sim_inode_unref(disk, file->inode, true);
    mem_free(file->path);
    mem_free(file);
}

static enum error operation_size(struct disk *port, struct disk_file *file, uint64_t *out)
{
    if (sim_disk_of(port)->dead) return dead(sim_disk_of(port), "stat", file->path);
    if (read_must_fail(sim_disk_of(port))) return fail_read(sim_disk_of(port), "stat", file->path);
    *out = file->inode->size;
    return ERR_OK;
}

static enum error operation_read(struct disk *port, struct disk_file *file, uint64_t offset, void *data, size_t size,
                                 size_t *got)
{
    struct sim_disk *disk = sim_disk_of(port);
    *got = 0;
    if (disk->dead) return dead(disk, "read", file->path);
    if (read_must_fail(disk)) return fail_read(disk, "read", file->path);
    CHECK(file->flags & DISK_READ);
    bool uncached = file->flags & DISK_UNCACHED;
    if (uncached) {
        CHECK(offset % DISK_ALIGNMENT == 0 && size % DISK_ALIGNMENT == 0 && (uintptr_t)data % DISK_ALIGNMENT == 0);
    }
    struct sim_inode *inode = file->inode;
    if (offset >= inode->size) return ERR_OK;
    if (size > inode->size - offset) size = (size_t)(inode->size - offset);
    if (sim_inode_is_unreadable(inode, offset, size)) {
        disk->counters.unreadable++;
        return disk_fail(disk, ERR_IO, "read %s: Input/output error (unreadable sector)", file->path);
    }
    if (uncached) sim_inode_drop_uncached(inode, offset, size);
    sim_inode_read(inode, uncached, offset, data, size);
    if (disk->hooks != NULL && disk->hooks->reading != NULL)
        disk->hooks->reading(disk->hooks_user, disk->node, file->path, offset, data, size);
    *got = size;
    return ERR_OK;
}

/* Returns true if the file may grow to `size`. */
static bool has_capacity(const struct sim_disk *disk, const struct sim_inode *inode, uint64_t size)
{
    if (disk->capacity_bytes == 0 || size <= inode->size) return true;
    return sim_disk_used_bytes(disk) + (size - inode->size) <= disk->capacity_bytes;
}

static enum error sim_disk_operation_write(struct disk *port, struct disk_file *file, uint64_t offset, const void *data,
                                           size_t size)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "write", file->path);
    CHECK(file->flags & DISK_WRITE);
    struct sim_inode *inode = file->inode;
    enum fate fate = fate_of(disk, "write", file->path, offset, size);
    bool full = fate == FATE_HAPPENS && !has_capacity(disk, inode, offset + size);
    if (full && offset >= inode->size) {
        return disk_fail(disk, ERR_NO_SPACE, "write %s: No space left on device", file->path);
    }
    /* A write that fails, or that is interrupted by a power loss, writes a part of its data. */
    size_t part = size;
    if (full) part = (size_t)(inode->size - offset);
    if (fate != FATE_HAPPENS && size > 0) part = (size_t)random_below(&disk->random, size + 1);
    disk->counters.writes++;
    sim_world_fold_bytes(disk->world, data, size < 64 ? size : 64);
    bool aligned = offset % DISK_ALIGNMENT == 0 && size % DISK_ALIGNMENT == 0 && (uintptr_t)data % DISK_ALIGNMENT == 0;
    bool uncached = (file->flags & DISK_UNCACHED) && aligned;
    if (uncached) sim_inode_drop_forgotten(inode, offset, size);
    if (part > 0) {
        sim_inode_write(disk, inode, offset, data, part);
        if (uncached) sim_inode_mark_uncached(inode, offset, part);
        if (offset + part > inode->size) inode->size = offset + part;
    }
    if (fate == FATE_CRASH_BEFORE || fate == FATE_CRASH_AFTER) return fail_with_crash(disk, "write", file->path);
    if (fate == FATE_FAILS) return fail_injected(disk, "write", file->path);
    if (full) return disk_fail(disk, ERR_NO_SPACE, "write %s: No space left on device", file->path);
    return ERR_OK;
}

static enum error sync_range(struct sim_disk *disk, struct disk_file *file, uint64_t offset, uint64_t end)
{
    if (disk->dead) return dead(disk, "fdatasync", file->path);
    enum fate fate = fate_of(disk, "fdatasync", file->path, 0, 0);
    if (fate == FATE_CRASH_BEFORE) return fail_with_crash(disk, "fdatasync", file->path);
    disk->counters.syncs++;
    if (disk->hooks != NULL && disk->hooks->syncing != NULL)
        disk->hooks->syncing(disk->hooks_user, disk->node, file->path);
    sim_inode_sync(disk, file->inode, offset, end, fate == FATE_FAILS);
    if (fate == FATE_FAILS) return fail_injected(disk, "fdatasync", file->path);
    if (fate == FATE_CRASH_AFTER) return fail_with_crash(disk, "fdatasync", file->path);
    return ERR_OK;
}

static enum error operation_sync(struct disk *port, struct disk_file *file)
{
    return sync_range(sim_disk_of(port), file, 0, UINT64_MAX);
}

static enum error operation_write_through(struct disk *port, struct disk_file *file, uint64_t offset, const void *data,
                                          size_t size)
{
    enum error error = sim_disk_operation_write(port, file, offset, data, size);
    return error == ERR_OK ? sync_range(sim_disk_of(port), file, offset, offset + size) : error;
}

static enum error operation_truncate(struct disk *port, struct disk_file *file, uint64_t size)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "ftruncate", file->path);
    CHECK(file->flags & DISK_WRITE);
    struct sim_inode *inode = file->inode;
    enum fate fate = fate_of(disk, "ftruncate", file->path, size, 0);
    if (fate == FATE_CRASH_BEFORE) return fail_with_crash(disk, "ftruncate", file->path);
    if (fate == FATE_FAILS) return fail_injected(disk, "ftruncate", file->path);
    if (!has_capacity(disk, inode, size)) {
        return disk_fail(disk, ERR_NO_SPACE, "ftruncate %s: No space left on device", file->path);
    }
    if (size < inode->size) sim_inode_write(disk, inode, size, NULL, inode->size - size);
    inode->size = size;
    if (fate == FATE_CRASH_AFTER) return fail_with_crash(disk, "ftruncate", file->path);
    return ERR_OK;
}

static enum error operation_allocate(struct disk *port, struct disk_file *file, uint64_t offset, uint64_t size)
{
    return operation_truncate(port, file, offset + size);
}

static enum error operation_sync_directory(struct disk *port, const char *path)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "fsync", path);
    if (!has_directory(disk, path, trimmed_bytes(path))) {
        return disk_fail(disk, ERR_NO_FILE, "fsync %s: No such file or directory", path);
    }
    enum fate fate = fate_of(disk, "fsync", path, 0, 0);
    if (fate == FATE_CRASH_BEFORE) return fail_with_crash(disk, "fsync", path);
    if (fate == FATE_FAILS) return fail_injected(disk, "fsync", path);
    changes_sync(disk, path, trimmed_bytes(path));
    if (fate == FATE_CRASH_AFTER) return fail_with_crash(disk, "fsync", path);
    return ERR_OK;
}

static enum error operation_rename(struct disk *port, const char *from, const char *to)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "rename", from);
    struct sim_inode *inode = names_find(&disk->current, from);
    if (inode == NULL) return disk_fail(disk, ERR_NO_FILE, "rename %s: No such file or directory", from);
    enum fate fate = fate_of(disk, "rename", to, 0, 0);
    if (fate == FATE_CRASH_BEFORE) return fail_with_crash(disk, "rename", from);
    if (fate == FATE_FAILS) return fail_injected(disk, "rename", from);
    if (strcmp(from, to) != 0) {
        sim_inode_ref(inode, false);
        names_set(disk, &disk->current, to, inode);
        names_remove(disk, &disk->current, from);
        change_add(disk, from, to, inode);
        sim_inode_unref(disk, inode, false);
    }
    if (fate == FATE_CRASH_AFTER) return fail_with_crash(disk, "rename", from);
    return ERR_OK;
}

void sim_disk_unlink(struct sim_disk *disk, const char *path)
{
    change_add(disk, path, NULL, sim_disk_find(disk, path));
    names_remove(disk, &disk->current, path);
}

static enum error operation_remove(struct disk *port, const char *path)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "unlink", path);
    struct sim_inode *inode = names_find(&disk->current, path);
    if (inode == NULL) return disk_fail(disk, ERR_NO_FILE, "unlink %s: No such file or directory", path);
    enum fate fate = fate_of(disk, "unlink", path, 0, 0);
    if (fate == FATE_CRASH_BEFORE) return fail_with_crash(disk, "unlink", path);
    if (fate == FATE_FAILS) return fail_injected(disk, "unlink", path);
    change_add(disk, path, NULL, inode);
    names_remove(disk, &disk->current, path);
    if (fate == FATE_CRASH_AFTER) return fail_with_crash(disk, "unlink", path);
    return ERR_OK;
}

static enum error operation_make_directories(struct disk *port, const char *path)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "mkdir", path);
    size_t size = trimmed_bytes(path);
    for (size_t end = 1; end <= size; end++) {
        if (end < size && path[end] != '/') continue;
        if (has_directory(disk, path, end)) continue;
        char *directory = mem_alloc(end + 1);
        memcpy(directory, path, end);
        directory[end] = 0;
        if (names_find(&disk->current, directory) != NULL) {
            mem_free(directory);
            return disk_fail(disk, ERR_EXISTS, "mkdir %s: File exists", path);
        }
        MEM_GROW(disk->directories, disk->directory_count, disk->directory_capacity);
        disk->directories[disk->directory_count++] = directory;
    }
    return ERR_OK;
}

static enum error operation_list(struct disk *port, const char *path, void (*visit)(void *user, const char *name),
                                 void *user)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "opendir", path);
    if (read_must_fail(disk)) return fail_read(disk, "opendir", path);
    size_t size = trimmed_bytes(path);
    if (!has_directory(disk, path, size))
        return disk_fail(disk, ERR_NO_FILE, "opendir %s: No such file or directory", path);
    /* The names are copied first, because the visitor may rename and remove files. */
    struct sim_names found = {0};
    for (uint32_t i = 0; i < disk->current.count; i++) {
        if (is_in(disk->current.names[i].path, path, size))
            names_set(disk, &found, disk->current.names[i].path, disk->current.names[i].inode);
    }
    for (uint32_t i = 0; i < found.count; i++) visit(user, strrchr(found.names[i].path, '/') + 1);
    names_free(disk, &found);
    return ERR_OK;
}

static bool operation_is_directory(struct disk *port, const char *path)
{
    return !sim_disk_of(port)->dead && has_directory(sim_disk_of(port), path, trimmed_bytes(path));
}

static enum error operation_lock(struct disk *port, const char *path, struct disk_lock **out)
{
    struct sim_disk *disk = sim_disk_of(port);
    *out = NULL;
    if (disk->dead) return dead(disk, "lock", path);
    if (!has_directory(disk, path, parent_bytes(path))) {
        return disk_fail(disk, ERR_NO_FILE, "lock %s: No such file or directory", path);
    }
    struct disk_lock *lock;
    LIST_FOREACH (lock, &disk->locks, in_disk) {
        if (strcmp(lock->path, path) == 0) return disk_fail(disk, ERR_LOCKED, "lock %s: held by another process", path);
    }
    lock = mem_alloc_zero(sizeof *lock);
    lock->path = mem_copy_string(path);
    LIST_INSERT_HEAD(&disk->locks, lock, in_disk);
    *out = lock;
    return ERR_OK;
}

static void operation_unlock(struct disk *port, struct disk_lock *lock)
{
    (void)port;
    LIST_REMOVE(lock, in_disk);
    mem_free(lock->path);
    mem_free(lock);
}

static enum error operation_free_space(struct disk *port, const char *path, uint64_t *out)
{
    struct sim_disk *disk = sim_disk_of(port);
    if (disk->dead) return dead(disk, "statvfs", path);
    if (read_must_fail(disk)) return fail_read(disk, "statvfs", path);
    uint64_t used = sim_disk_used_bytes(disk);
    uint64_t capacity = disk->capacity_bytes == 0 ? UINT64_C(1) << 40 : disk->capacity_bytes;
    *out = used < capacity ? capacity - used : 0;
    return ERR_OK;
}

/* A simulated disk limits only bytes. */
static bool operation_lacks_inodes(struct disk *port, const char *path)
{
    (void)port, (void)path;
    return false;
}

static uint64_t operation_identity(struct disk *port, const char *path)
{
    const struct sim_inode *inode = sim_disk_of(port)->dead ? NULL : sim_disk_find(sim_disk_of(port), path);
    return inode == NULL ? 0 : inode->identity;
}

static bool operation_is_copied(struct disk *port, const char *path)
{
    (void)path;
    const struct sim_disk *disk = sim_disk_of(port);
    uint64_t capacity = disk->capacity_bytes;
    bool nearly_full = capacity != 0 && sim_disk_used_bytes(disk) + capacity / DISK_NEARLY_FULL_DIVISOR > capacity;
    return disk->copied && !disk->dead && !nearly_full;
}

static const struct disk_operations operations = {
    .open = operation_open,
    .close = sim_disk_operation_close,
    .size = operation_size,
    .read = operation_read,
    .write = sim_disk_operation_write,
    .sync = operation_sync,
    .write_through = operation_write_through,
    .truncate = operation_truncate,
    .allocate = operation_allocate,
    .sync_directory = operation_sync_directory,
    .rename = operation_rename,
    .remove = operation_remove,
    .make_directories = operation_make_directories,
    .list = operation_list,
    .is_directory = operation_is_directory,
    .lock = operation_lock,
    .unlock = operation_unlock,
    .free_space = operation_free_space,
    .lacks_inodes = operation_lacks_inodes,
    .identity = operation_identity,
    .is_being_copied = operation_is_copied,
};

/* ---- lifecycle and fault injection ---- */

void sim_disk_init(struct sim_disk *disk, struct sim_world *world, unsigned node)
{
    *disk = (struct sim_disk){.disk.operations = &operations, .world = world, .node = node};
    TAILQ_INIT(&disk->changes);
    sim_world_random(world, "disk", node, &disk->random);
}

void sim_disk_kill(struct sim_disk *disk)
{
    disk->dead = true;
    disk->crash_at = 0;
    disk->fail_at = 0;
    disk->fail_read_at = 0;
}

static void release_process_handles(struct sim_disk *disk)
{
    while (!LIST_EMPTY(&disk->files)) sim_disk_operation_close(&disk->disk, LIST_FIRST(&disk->files));
    while (!LIST_EMPTY(&disk->locks)) operation_unlock(&disk->disk, LIST_FIRST(&disk->locks));
}

void sim_disk_restart(struct sim_disk *disk, bool power_loss)
{
    release_process_handles(disk);
    disk->dead = false;
    disk->crash_at = 0;
    disk->fail_at = 0;
    disk->fail_read_at = 0;
    if (!power_loss) return;
    disk->counters.power_losses++;
    static const unsigned survivals[] = {0, 200, 500, 500, 800, 1000};
    unsigned survival = survivals[random_below(&disk->random, ARRAY_COUNT(survivals))];
    struct sim_inode *inode;
    LIST_FOREACH (inode, &disk->inodes, in_disk) {
        sim_inode_power_loss(disk, inode, survival);
    }
    while (!TAILQ_EMPTY(&disk->changes)) {
        struct sim_directory_change *change = TAILQ_FIRST(&disk->changes);
        TAILQ_REMOVE(&disk->changes, change, in_disk);
        if (random_chance(&disk->random, survival)) {
            change_apply(disk, change);
        } else {
            disk->counters.directory_changes_lost++;
        }
        change_free(disk, change);
    }
    while (disk->current.count > 0) names_remove(disk, &disk->current, disk->current.names[0].path);
    for (uint32_t i = 0; i < disk->durable.count; i++) {
        names_set(disk, &disk->current, disk->durable.names[i].path, disk->durable.names[i].inode);
    }
}

void sim_disk_delete_directory(struct sim_disk *disk, const char *path)
{
    for (uint32_t i = disk->current.count; i-- > 0;) {
        char *name = mem_copy_string(disk->current.names[i].path);
        if (strncmp(name, path, strlen(path)) == 0) sim_disk_unlink(disk, name);
        mem_free(name);
    }
    for (uint32_t i = disk->directory_count; i-- > 0;) {
        if (strncmp(disk->directories[i], path, strlen(path)) != 0) continue;
        mem_free(disk->directories[i]);
        disk->directories[i] = disk->directories[--disk->directory_count];
    }
}

void sim_disk_wipe(struct sim_disk *disk)
{
    CHECK(LIST_EMPTY(&disk->files) && LIST_EMPTY(&disk->locks));
    while (!TAILQ_EMPTY(&disk->changes)) {
        struct sim_directory_change *change = TAILQ_FIRST(&disk->changes);
        TAILQ_REMOVE(&disk->changes, change, in_disk);
        change_free(disk, change);
    }
    names_free(disk, &disk->current);
    names_free(disk, &disk->durable);
    CHECK(LIST_EMPTY(&disk->inodes));
    for (uint32_t i = 0; i < disk->directory_count; i++) mem_free(disk->directories[i]);
    disk->directory_count = 0;
}

bool sim_disk_copy_part(struct sim_disk *to, const struct sim_disk *from, const char *path, uint64_t offset,
                        uint64_t size)
{
    const struct sim_inode *source = sim_disk_find(from, path);
    struct sim_inode *copy = sim_disk_find(to, path);
    if (source == NULL) {
        if (copy != NULL) operation_remove(&to->disk, path);
        return false;
    }
    if (copy == NULL) {
        char *directory = mem_copy_string(path);
        directory[parent_bytes(path)] = '\0';
        operation_make_directories(&to->disk, directory);
        mem_free(directory);
        copy = sim_inode_new(to);
        names_set(to, &to->current, path, copy);
        change_add(to, NULL, path, copy);
    }
    uint64_t left = offset < source->size ? source->size - offset : 0;
    if (size > left) size = left;
    uint8_t *content = mem_alloc(size + 1);
    sim_inode_read(source, false, offset, content, size);
    sim_inode_write(to, copy, offset, content, size);
    if (copy->size < offset + size) copy->size = offset + size;
    mem_free(content);
    return size < left;
}

void sim_disk_copy(struct sim_disk *to, const struct sim_disk *from, bool same_files)
{
    sim_disk_wipe(to);
    for (uint32_t i = 0; i < from->directory_count; i++) {
        operation_make_directories(&to->disk, from->directories[i]);
    }
    for (uint32_t i = 0; i < from->current.count; i++) {
        const char *path = from->current.names[i].path;
        sim_disk_copy_part(to, from, path, 0, UINT64_MAX);
        if (same_files) sim_disk_set_identity(to, path, sim_disk_identity(from, path));
    }
    sim_disk_sync_all(to);
}

struct sim_inode *sim_disk_find(const struct sim_disk *disk, const char *path)
{
    return names_find(&disk->current, path);
}

uint64_t sim_disk_identity(const struct sim_disk *disk, const char *path)
{
    return sim_disk_find(disk, path)->identity;
}

void sim_disk_set_identity(struct sim_disk *disk, const char *path, uint64_t identity)
{
    sim_disk_find(disk, path)->identity = identity;
}

uint64_t sim_disk_used_bytes(const struct sim_disk *disk)
{
    uint64_t used = 0;
    const struct sim_inode *inode;
    LIST_FOREACH (inode, &disk->inodes, in_disk) {
        if (inode->links > 0) used += (inode->size + SIM_PAGE_BYTES - 1) / SIM_PAGE_BYTES * SIM_PAGE_BYTES;
    }
    return used;
}

bool sim_disk_is_dirty(const struct sim_disk *disk)
{
    if (!TAILQ_EMPTY(&disk->changes)) return true;
    const struct sim_inode *inode;
    LIST_FOREACH (inode, &disk->inodes, in_disk) {
        if (!LIST_EMPTY(&inode->shadows) || inode->size != inode->durable_size) return true;
    }
    return false;
}

bool sim_disk_file_is_durable(const struct sim_disk *disk, const char *path)
{
    const struct sim_inode *inode = names_find(&disk->current, path);
    if (inode == NULL) return true;
    if (names_find(&disk->durable, path) != inode || inode->size != inode->durable_size) return false;
    const struct sim_shadow *shadow;
    LIST_FOREACH (shadow, &inode->shadows, in_list) {
        if (shadow->dirty != 0) return false;
    }
    return true;
}

size_t sim_disk_read_durable(const struct sim_disk *disk, const char *path, uint64_t offset, void *data, size_t size)
{
    const struct sim_inode *inode = names_find(&disk->durable, path);
    if (inode == NULL || offset >= inode->durable_size) return 0;
    if (size > inode->durable_size - offset) size = (size_t)(inode->durable_size - offset);
    for (size_t at = 0, part; at < size; at += part) {
        uint64_t number = (offset + at) / SIM_PAGE_BYTES;
        size_t in_page = (size_t)((offset + at) % SIM_PAGE_BYTES);
        part = SIM_PAGE_BYTES - in_page < size - at ? SIM_PAGE_BYTES - in_page : size - at;
        const struct sim_page *page = number < inode->page_count ? inode->pages[number] : NULL;
        if (page == NULL) {
            memset((uint8_t *)data + at, 0, part);
        } else {
            memcpy((uint8_t *)data + at, sim_page_durable(page) + in_page, part);
        }
    }
    return size;
}

void sim_disk_each_file(const struct sim_disk *disk, const char *prefix, void (*visit)(void *user, const char *path),
                        void *user)
{
    for (uint32_t i = 0; i < disk->current.count; i++) {
        const char *path = disk->current.names[i].path;
        if (strncmp(path, prefix, strlen(prefix)) == 0) visit(user, path);
    }
}

void sim_disk_sync_all(struct sim_disk *disk)
{
    struct sim_inode *inode;
    LIST_FOREACH (inode, &disk->inodes, in_disk) sim_inode_sync(disk, inode, 0, UINT64_MAX, false);
    changes_sync(disk, NULL, 0);
}

void sim_disk_free(struct sim_disk *disk)
{
    release_process_handles(disk);
    sim_disk_wipe(disk);
    mem_free(disk->directories);
    while (disk->free_pages != NULL) {
        struct sim_page *page = disk->free_pages;
        disk->free_pages = page->next_free;
        mem_free(page);
    }
    while (!LIST_EMPTY(&disk->free_shadows)) {
        struct sim_shadow *shadow = LIST_FIRST(&disk->free_shadows);
        LIST_REMOVE(shadow, in_list);
        mem_free(shadow);
    }
    while (disk->free_versions != NULL) {
        struct sim_version *version = disk->free_versions;
        disk->free_versions = version->next;
        mem_free(version);
    }
}

void sim_disk_counters_add(struct sim_disk_counters *sum, const struct sim_disk_counters *one)
{
    sum->operations += one->operations;
    sum->writes += one->writes;
    sum->syncs += one->syncs;
    sum->power_losses += one->power_losses;
    sum->sectors_lost += one->sectors_lost;
    sum->sectors_kept += one->sectors_kept;
    sum->sectors_older += one->sectors_older;
    sum->sectors_cut += one->sectors_cut;
    sum->directory_changes_lost += one->directory_changes_lost;
    sum->sizes_lost += one->sizes_lost;
    sum->failures += one->failures;
}
