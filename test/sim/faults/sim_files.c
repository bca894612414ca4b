#include "test/sim/faults/sim_files.h"

#include "replog/files/snapshot_format.h"
#include "replog/log/wal_format.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/ports/sim_corruption.h"

#define LOG_METADATA_FILE "/data/log/metadata"
#define SNAPSHOT_DIRECTORY "/data/snapshot/"
#define SNAPSHOT_METADATA_FILE "/data/snapshot/metadata"

static const char *name_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
}

enum sim_file_kind sim_files_kind(const char *path)
{
    struct wal_file file;
    if (strcmp(path, SIM_STATE_FILE) == 0 || strcmp(path, LOG_METADATA_FILE) == 0 ||
        strcmp(path, SNAPSHOT_METADATA_FILE) == 0) {
        return SIM_FILE_SLOTS;
    }
    if (strstr(path, ".damaged-") != NULL) return SIM_FILE_OTHER;
    if (strncmp(path, SIM_LOG_DIRECTORY, strlen(SIM_LOG_DIRECTORY)) == 0) {
        return wal_segment_name_parse(name_of(path), &file) ? SIM_FILE_LOG : SIM_FILE_OTHER;
    }
    return strncmp(path, SNAPSHOT_DIRECTORY, strlen(SNAPSHOT_DIRECTORY)) == 0 ? SIM_FILE_SNAPSHOT : SIM_FILE_OTHER;
}

bool sim_files_read_state(const struct sim_disk *disk, struct raft_state *out)
{
    uint8_t file[SLOT_COUNT * SLOT_BYTES];
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    for (uint64_t sector = 0; sector < SLOT_COUNT * SIM_SLOT_SECTORS; sector++) {
        if (!sim_corruption_read(disk, SIM_STATE_FILE, sector, file + sector * SIM_SECTOR_BYTES)) return false;
    }
    return raft_state_decode(bytes_of(file, sizeof file), out, &generation, corruption) == ERR_OK;
}

bool sim_files_are_unused_live_copy(const struct sim_disk *disk)
{
    struct raft_state state;
    return sim_files_read_state(disk, &state) && state.cluster_id != 0 && !state.stopped && state.file_identity != 0 &&
           state.file_identity != sim_disk_identity(disk, SIM_STATE_FILE);
}

uint64_t sim_files_slot_generation(const struct sim_disk *disk, const char *path, unsigned slot)
{
    static const uint32_t kinds[][2] = {{RAFT_STATE_MAGIC, RAFT_STATE_VERSION},
                                        {WAL_METADATA_MAGIC, WAL_METADATA_VERSION},
                                        {SNAPSHOT_METADATA_MAGIC, SNAPSHOT_METADATA_VERSION}};
    uint8_t bytes[SLOT_BYTES];
    for (uint64_t i = 0; i < SIM_SLOT_SECTORS; i++) {
        if (!sim_corruption_read(disk, path, slot * SIM_SLOT_SECTORS + i, bytes + i * SIM_SECTOR_BYTES)) return 0;
    }
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        struct slot_content content;
        char corruption[SLOT_CORRUPTION_BYTES];
        if (slot_choose(kinds[i][0], kinds[i][1], bytes_of(bytes, sizeof bytes), &content, corruption) == ERR_OK) {
            return content.generation;
        }
    }
    return 0;
}

/* A search for a durable batch that begins after the given sector. */
struct later_search {
    const struct sim_disk *disk;
    uint64_t log_id;
    struct wal_file file;
    uint64_t sector;
    bool found;
};

static void find_later_batch(void *user, const char *path)
{
    struct later_search *search = user;
    struct wal_file file;
    if (search->found || !wal_segment_name_parse(name_of(path), &file) || file.number < search->file.number) return;
    uint64_t sectors = sim_corruption_used_sectors(search->disk, path);
    uint64_t first =
        file.number == search->file.number ? search->sector + 1 : WAL_SEGMENT_HEADER_BYTES / WAL_BLOCK_BYTES;
    for (uint64_t sector = first; sector < sectors && !search->found; sector++) {
        uint8_t block[WAL_BLOCK_BYTES];
        struct wal_block_header header;
        sim_corruption_read(search->disk, path, sector, block);
        if (block[0] == 0 && wal_block_is_zero(block)) continue;
        enum wal_block_state state = wal_block_verify(search->log_id, file, (uint32_t)sector, block, &header);
        search->found = state == WAL_BLOCK_GOOD && header.number == 0;
    }
}

/* Returns true if a later segment contains a durable batch. */
static bool has_later_segment_batch(const struct sim_disk *disk, const struct sim_location *location)
{
    struct raft_state state;
    struct later_search search = {.disk = disk, .sector = UINT64_MAX - 1};
    if (!sim_files_read_state(disk, &state) || !wal_segment_name_parse(name_of(location->path), &search.file))
        return false;
    search.log_id = state.log_id;
    sim_disk_each_file(disk, SIM_LOG_DIRECTORY, find_later_batch, &search);
    return search.found;
}

static bool has_later_batch(const struct sim_disk *disk, const struct sim_location *location)
{
    struct raft_state state;
    struct later_search search = {.disk = disk, .sector = location->sector};
    if (!sim_files_read_state(disk, &state) || !wal_segment_name_parse(name_of(location->path), &search.file))
        return false;
    search.log_id = state.log_id;
    sim_disk_each_file(disk, SIM_LOG_DIRECTORY, find_later_batch, &search);
    return search.found;
}

/* Returns the last index that is covered by the valid snapshot on the device, or 0 if there is no snapshot.
   Sets `path` if the metadata names a file. */
static raft_index snapshot_index(const struct sim_disk *disk, char path[static SIM_PATH_BYTES])
{
    uint8_t file[SLOT_COUNT * SLOT_BYTES];
    struct snapshot_metadata metadata;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES], name[SNAPSHOT_NAME_BYTES];
    for (uint64_t sector = 0; sector < SLOT_COUNT * SIM_SLOT_SECTORS; sector++) {
        if (!sim_corruption_read(disk, SNAPSHOT_METADATA_FILE, sector, file + sector * SIM_SECTOR_BYTES)) return 0;
    }
    if (memcmp(file, file + SLOT_BYTES, SLOT_BYTES) != 0) return 0; /* a save is in flight */
    struct bytes bytes = bytes_of(file, sizeof file);
    if (snapshot_metadata_decode(bytes, &metadata, &generation, corruption) != ERR_OK) return 0;
    snapshot_name(metadata.epoch, name);
    snprintf(path, SIM_PATH_BYTES, "%s%s", SNAPSHOT_DIRECTORY, name);
    return sim_disk_file_is_durable(disk, path) && sim_corruption_sectors(disk, path) > 0 ? metadata.index : 0;
}

/* Returns the last index that recovery skips: the snapshot's index, or a witness's base. */
static raft_index covered_index(const struct sim_disk *disk)
{
    struct raft_state state;
    char path[SIM_PATH_BYTES];
    raft_index index = snapshot_index(disk, path);
    bool is_saved =
        sim_files_slot_generation(disk, SIM_STATE_FILE, 0) == sim_files_slot_generation(disk, SIM_STATE_FILE, 1);
    return is_saved && sim_files_read_state(disk, &state) && state.base.index > index ? state.base.index : index;
}

static bool read_log_metadata(const struct sim_disk *disk, struct wal_metadata *out)
{
    uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    for (uint64_t sector = 0; sector < SLOT_COUNT * SIM_SLOT_SECTORS; sector++) {
        if (!sim_corruption_read(disk, LOG_METADATA_FILE, sector, slots + sector * SIM_SECTOR_BYTES)) return false;
    }
    return wal_metadata_decode(bytes_of(slots, sizeof slots), out, &generation, corruption) == ERR_OK;
}

/* Returns true if the log no longer uses the file. The file may become a spare without being checked again. */
static bool is_retired(const struct sim_disk *disk, struct wal_file file)
{
    struct wal_metadata metadata;
    return !read_log_metadata(disk, &metadata) || file.number < metadata.first_segment;
}

struct successor_search {
    const struct sim_disk *disk;
    uint64_t number; /* of the previous segment */
    bool found;
    raft_index first_index;
};

static void find_successor(void *user, const char *path)
{
    struct successor_search *search = user;
    struct wal_segment_header header;
    uint8_t block[WAL_BLOCK_BYTES];
    struct wal_file file;
    if (search->found || !wal_segment_name_parse(name_of(path), &file) || file.number <= search->number) return;
    search->found = true;
    if (!sim_corruption_read(search->disk, path, 0, block)) return;
    if (wal_segment_header_decode(block, &header) != ERR_OK || header.file.number != file.number) return;
    if (!header.uncertain) search->first_index = header.first_index;
}

bool sim_files_sector_is_covered(const struct sim_disk *disk, const struct sim_location *location)
{
    struct successor_search search = {.disk = disk};
    struct wal_file file;
    if (sim_files_kind(location->path) != SIM_FILE_LOG) return false;
    if (!wal_segment_name_parse(name_of(location->path), &file) || is_retired(disk, file)) return false;
    search.number = file.number;
    sim_disk_each_file(disk, SIM_LOG_DIRECTORY, find_successor, &search);
    return search.first_index != 0 && search.first_index <= covered_index(disk) + 1 &&
           has_later_segment_batch(disk, location);
}

bool sim_files_is_missing(const struct sim_disk *disk, const char *path)
{
    struct wal_file file;
    if (sim_disk_find(disk, path) != NULL) return false;

    struct sim_location location = {0};
    snprintf(location.path, sizeof location.path, "%s", path);
    if (sim_files_sector_is_covered(disk, &location)) return false;

    struct wal_metadata metadata;
    if (wal_segment_name_parse(name_of(path), &file))
        return read_log_metadata(disk, &metadata) && file.number >= metadata.first_segment &&
               file.number <= metadata.last_segment;
    char current[SIM_PATH_BYTES] = "";
    snapshot_index(disk, current);
    return strcmp(path, current) == 0;
}

bool sim_files_is_spare(const struct sim_disk *disk, const char *path)
{
    struct wal_file file;
    struct wal_metadata metadata;
    return wal_segment_name_parse(name_of(path), &file) && read_log_metadata(disk, &metadata) &&
           file.number > metadata.last_segment && !sim_checker_segment_begun(disk, path);
}

bool sim_files_segment_is_in_use(const struct sim_disk *disk, const char *path)
{
    struct wal_file file;
    return wal_segment_name_parse(name_of(path), &file) && !is_retired(disk, file) &&
           sim_checker_segment_begun(disk, path);
}

/* Returns true if a log sector with this content looks as if it was never written, or as if its write was
   interrupted. */
static bool looks_unwritten(const struct sim_disk *disk, const struct sim_location *location, const uint8_t *content)
{
    struct raft_state state;
    struct wal_file file;
    struct wal_segment_header header;
    struct wal_block_header block;
    if (!sim_files_read_state(disk, &state) || !wal_segment_name_parse(name_of(location->path), &file)) return true;
    if (wal_block_is_zero(content) || wal_block_is_partial(file.number, content)) return true;
    if (location->sector > 0) {
        return wal_block_verify(state.log_id, file, (uint32_t)location->sector, content, &block) == WAL_BLOCK_UNWRITTEN;
    }
    return wal_segment_header_decode(content, &header) == ERR_OK &&
           wal_segment_header_is_stale(&header, state.log_id, file);
}

bool sim_files_leaves_evidence(const struct sim_disk *disk, const struct sim_location *location, const uint8_t *content)
{
    if (sim_files_kind(location->path) != SIM_FILE_LOG) return true;
    return !looks_unwritten(disk, location, content) || has_later_batch(disk, location);
}

bool sim_files_other_slot_suffices(struct sim_disk *disk, const struct sim_location *location)
{
    if (sim_files_kind(location->path) != SIM_FILE_SLOTS) return true;
    unsigned slot = (unsigned)(location->sector / SIM_SLOT_SECTORS);
    for (uint64_t i = 0; i < SIM_SLOT_SECTORS; i++) {
        if (sim_corruption_is_unreadable(disk, location->path, (1 - slot) * SIM_SLOT_SECTORS + i)) return false;
    }
    uint64_t other = sim_files_slot_generation(disk, location->path, 1 - slot);
    return other != 0 && other >= sim_files_slot_generation(disk, location->path, slot);
}
