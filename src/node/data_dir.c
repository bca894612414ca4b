#include "node/data_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/disk.h"
#include "replog/files/disk_tools.h"
#include "replog/recovery/own_files.h"

#define ETCD_GUARD_FILE "coracle.wal"
#define RESTORE_MARKER_FILE "unfinished"

bool data_dir_is_own_name(const char *name)
{
    static const char *const names[] = {"state.lock", "state.audit", ETCD_GUARD_FILE, RESTORE_MARKER_FILE,
                                        ROLLBACK_MARKER_FILE};
    return own_files_include(name) || text_find(name, names, ARRAY_COUNT(names)) < ARRAY_COUNT(names);
}

static enum error create_parent_directory(struct disk *disk, const char *file)
{
    char *directory = path_directory(file);
    enum error error = disk_make_directories(disk, directory);
    mem_free(directory);
    return error;
}

/* Returns the WAL directory that etcd would use with the same settings: --wal-dir if it is set, or else
   DATA/member/wal. The caller owns the path. */
static char *etcd_wal_directory(const struct config *config)
{
    if (!config_is_default(config, &config->log_entry_path)) return mem_copy_string(config->log_directory);
    return path_join(config->member_directory, "wal");
}

static enum error create_marker_file(struct disk *disk, const char *directory, const char *path, const char *text)
{
    struct disk_file *file;
    enum error error = disk_make_directories(disk, directory);
    if (error == ERR_OK) error = disk_open(disk, path, DISK_WRITE | DISK_CREATE, &file);
    if (error != ERR_OK) return error;
    error = disk_write(disk, file, 0, text, strlen(text));
    if (error == ERR_OK) error = disk_sync(disk, file);
    disk_close(disk, file);
    return error == ERR_OK ? disk_sync_directory(disk, directory) : error;
}

static enum error create_etcd_guard_file(const struct config *config, struct disk *disk)
{
    static const char text[] = "These are the data of Coracle. An etcd can't read them.\n";
    char *directory = etcd_wal_directory(config), *path = path_join(directory, ETCD_GUARD_FILE);
    enum error error = access(path, F_OK) == 0 ? ERR_OK : create_marker_file(disk, directory, path, text);
    mem_free(path);
    mem_free(directory);
    return error == ERR_NO_SPACE ? ERR_OK : error; /* a full disk must not keep a node from starting */
}

enum error data_dir_create(const struct config *config, struct disk *disk)
{
    enum error error = disk_make_directories(disk, config->log_directory);
    if (error == ERR_OK) error = disk_make_directories(disk, config->snapshot_directory);
    if (error == ERR_OK) error = create_parent_directory(disk, config->log_metadata_file);
    if (error == ERR_OK) error = create_parent_directory(disk, config->raft_state_file);
    return error == ERR_OK ? create_etcd_guard_file(config, disk) : error;
}

static char *restore_marker_path(const struct config *config)
{
    return path_join(config->snapshot_directory, RESTORE_MARKER_FILE);
}

enum error data_dir_begin_restore(const struct config *config, struct disk *disk)
{
    static const char text[] =
        "A restore into this directory is in progress. If no restore is running, it has failed.\n";
    char *path = restore_marker_path(config);
    enum error error = create_marker_file(disk, config->snapshot_directory, path, text);
    mem_free(path);
    return error;
}

enum error data_dir_finish_restore(const struct config *config, struct disk *disk)
{
    char *path = restore_marker_path(config);
    enum error error = disk_remove(disk, path);
    if (error == ERR_OK) error = disk_sync_directory(disk, config->snapshot_directory);
    mem_free(path);
    return error;
}

enum error data_dir_read_state(struct disk *disk, const char *path, struct raft_state *out)
{
    uint8_t *file = mem_alloc(SLOT_COUNT * SLOT_BYTES);
    size_t size = 0;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    enum error error = disk_read_file(disk, path, 0, file, SLOT_COUNT * SLOT_BYTES, &size);
    if (error == ERR_OK) error = raft_state_decode(bytes_of(file, size), out, &generation, corruption);
    mem_free(file);
    return error;
}

struct member_files data_dir_member_files(const struct config *config, struct disk *disk)
{
    return (struct member_files){.disk = disk,
                                 .raft_state_file = config->raft_state_file,
                                 .log_directory = config->log_directory,
                                 .log_metadata_file = config->log_metadata_file,
                                 .snapshot_directory = config->snapshot_directory};
}

/* A restore writes the Raft state file last. So if that file exists, the restore has completed, even if its marker file is
   still there. */
static bool find_partial_restore(const struct member_files *files, char text[static ERROR_TEXT_BYTES])
{
    char *marker = path_join(files->snapshot_directory, RESTORE_MARKER_FILE);
    struct stat status;
    bool found = stat(marker, &status) == 0 && !S_ISDIR(status.st_mode) && access(files->raft_state_file, F_OK) != 0;
    if (found) {
        disk_text_format(
            text, "a restore into this data directory did not complete; repeat it, or remove %s to start without data",
            marker);
    }
    mem_free(marker);
    return found;
}

static enum start_files classify_files(struct member_files files, char text[static ERROR_TEXT_BYTES])
{
    if (find_partial_restore(&files, text)) return FILES_PARTIAL_RESTORE;

    struct os_disk disk;
    os_disk_init(&disk);
    files.disk = &disk.port;
    struct raft_state *state = mem_alloc_zero(sizeof *state);
    struct identity_verdict verdict;
    enum error error = inspect_identity_only(&files, state, &verdict, text);
    enum start_files found = error == ERR_OK ? start_files_of(&verdict, state) : FILES_UNREADABLE;
    mem_free(state);
    os_disk_destroy(&disk);
    return found;
}

enum start_files data_dir_files(const struct config *config)
{
    char text[ERROR_TEXT_BYTES];
    return classify_files(data_dir_member_files(config, NULL), text);
}

enum start_files data_dir_default_files(const char *data_dir)
{
    char *member = config_data_directory(data_dir), *state = path_join(member, "state"),
         *log = path_join(member, "log"), *metadata = path_join(log, "metadata"),
         *snapshots = path_join(member, "snapshot");
    char text[ERROR_TEXT_BYTES];
    enum start_files found = classify_files((struct member_files){.raft_state_file = state,
                                                                  .log_directory = log,
                                                                  .log_metadata_file = metadata,
                                                                  .snapshot_directory = snapshots},
                                            text);
    char *const paths[] = {member, state, log, metadata, snapshots};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) mem_free(paths[i]);
    return found;
}

const char *data_dir_find_in_memory(const struct config *config)
{
    const char *const paths[] = {config->log_directory, config->snapshot_directory, config->raft_state_file,
                                 config->log_metadata_file};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        if (os_disk_is_in_memory(paths[i])) return paths[i];
    }
    return NULL;
}

enum start_decision data_dir_decide(const struct config *config, const struct configuration *listed,
                                    enum start_request request, char text[static ERROR_TEXT_BYTES])
{
    struct start_facts facts = {.files = classify_files(data_dir_member_files(config, NULL), text),
                                .request = request,
                                .is_pod = config->cluster_mode == CLUSTER_MODE_K8S,
                                .is_in_memory = data_dir_find_in_memory(config) != NULL};
    if (listed != NULL) facts.settings = start_settings_of(listed, config->cluster_config_path != NULL);
    return start_decide(&facts);
}

/* etcd names a WAL file after two numbers, as in "0000000000000000-0000000000000000.wal". */
static void note_etcd_wal_file(void *user, const char *name)
{
    static const char digits[] = "0123456789abcdef";
    const size_t digit_count = 16;
    if (strspn(name, digits) != digit_count || name[digit_count] != '-') return;
    const char *second = name + digit_count + 1;
    if (strspn(second, digits) == digit_count && strcmp(second + digit_count, ".wal") == 0) *(bool *)user = true;
}

static bool has_etcd_wal(const char *directory)
{
    bool found = false;
    struct os_disk disk;
    os_disk_init(&disk);
    disk_list(&disk.port, directory, note_etcd_wal_file, &found);
    os_disk_destroy(&disk);
    return found;
}

bool data_dir_belongs_to_etcd(const struct config *config)
{
    /* If Coracle's data exists, ignore any etcd files. An etcd that is started here by mistake leaves an empty database
       behind, before it finds coracle.wal and exits. */
    if (access(config->raft_state_file, F_OK) == 0 || access(config->log_metadata_file, F_OK) == 0) return false;
    char *database = path_join(config->member_directory, "snap/db"), *wal = etcd_wal_directory(config);
    bool found = access(database, F_OK) == 0 || has_etcd_wal(wal);
    mem_free(wal);
    mem_free(database);
    return found;
}

bool data_dir_is_file_locked(const char *path)
{
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool is_locked = fd >= 0 && os_disk_is_locked(fd);
    if (fd >= 0) close(fd);
    return is_locked;
}

static int mark_directory(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    /* On a file system without locks, the node runs without the mark. */
    if (fd >= 0) fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK});
    return fd;
}

struct data_dir_marks data_dir_mark(const struct config *config)
{
    return (struct data_dir_marks){{mark_directory(config->log_directory), mark_directory(config->snapshot_directory)}};
}

void data_dir_unmark(struct data_dir_marks marks)
{
    for (size_t i = 0; i < ARRAY_COUNT(marks.fds); i++) {
        if (marks.fds[i] >= 0) close(marks.fds[i]);
    }
}

static bool is_directory_marked(const char *path)
{
    struct flock probe = {.l_type = F_WRLCK};
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool is_marked = fd >= 0 && fcntl(fd, F_OFD_GETLK, &probe) == 0 && probe.l_type != F_UNLCK;
    if (fd >= 0) close(fd);
    return is_marked;
}

const char *data_dir_find_marked(const struct config *config)
{
    if (is_directory_marked(config->log_directory)) return config->log_directory;
    return is_directory_marked(config->snapshot_directory) ? config->snapshot_directory : NULL;
}
