#include "test/sim/faults/sim_fault_budget.h"

#include "api/api.h"
#include "base/check.h"
#include "replog/files/raft_state.h"
#include "replog/log/wal_format.h"
#include "replog/snapshot/snapshot_format.h"
#include "test/sim/ports/sim_corruption.h"

#define POLL_INTERVAL (200 * TIME_NS_PER_MS)
#define OPERATOR_NS_MAX (2 * TIME_NS_PER_S)
#define TRIES_MAX 20
/* The maximum number of read-only operations before the injected failure. Most of them happen at startup. */
#define READS_AHEAD_MAX 60
#define FILES_MAX 256
#define LOG_DIRECTORY "/data/log/"
#define LOG_METADATA_FILE "/data/log/metadata"
#define STATE_FILE "/data/state"
#define SNAPSHOT_DIRECTORY "/data/snapshot/"
#define SNAPSHOT_METADATA_FILE "/data/snapshot/metadata"
#define SLOT_SECTORS (SLOT_BYTES / SIM_SECTOR_BYTES)

struct location {
    char path[SIM_BUDGET_PATH_BYTES];
    uint64_t sector;
};

enum file_kind { FILE_OTHER, FILE_LOG, FILE_SLOTS, FILE_SNAPSHOT };

const char *sim_corruption_text(enum sim_corruption kind)
{
#define TEXT(name, text) text,
    static const char *const texts[] = {SIM_CORRUPTIONS(TEXT)};
#undef TEXT
    return texts[kind];
}

static const char *name_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
}

static enum file_kind kind_of(const char *path)
{
    struct wal_file file;
    if (strcmp(path, STATE_FILE) == 0 || strcmp(path, LOG_METADATA_FILE) == 0 ||
        strcmp(path, SNAPSHOT_METADATA_FILE) == 0) {
        return FILE_SLOTS;
    }
    if (strstr(path, ".damaged-") != NULL) return FILE_OTHER;
    if (strncmp(path, LOG_DIRECTORY, strlen(LOG_DIRECTORY)) == 0) {
        return wal_segment_name_parse(name_of(path), &file) ? FILE_LOG : FILE_OTHER;
    }
    return strncmp(path, SNAPSHOT_DIRECTORY, strlen(SNAPSHOT_DIRECTORY)) == 0 ? FILE_SNAPSHOT : FILE_OTHER;
}

static struct sim_disk *disk_of(struct sim_fault_budget *budget, unsigned node)
{
    return &budget->cluster->nodes[node].disk;
}

/* ---- reading the device ---- */

static bool device_state(const struct sim_disk *disk, struct raft_state *out)
{
    uint8_t file[SLOT_COUNT * SLOT_BYTES];
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    for (uint64_t sector = 0; sector < SLOT_COUNT * SLOT_SECTORS; sector++) {
        if (!sim_corruption_read(disk, STATE_FILE, sector, file + sector * SIM_SECTOR_BYTES)) return false;
    }
    return raft_state_decode(bytes_of(file, sizeof file), out, &generation, corruption) == ERR_OK;
}

/* Returns the generation of a slot, or 0 if the slot is corrupt. */
static uint64_t slot_generation(const struct sim_disk *disk, const char *path, unsigned slot)
{
    static const uint32_t kinds[][2] = {{RAFT_STATE_MAGIC, RAFT_STATE_VERSION},
                                        {WAL_METADATA_MAGIC, WAL_METADATA_VERSION},
                                        {SNAPSHOT_METADATA_MAGIC, SNAPSHOT_METADATA_VERSION}};
    uint8_t bytes[SLOT_BYTES];
    for (uint64_t i = 0; i < SLOT_SECTORS; i++) {
        if (!sim_corruption_read(disk, path, slot * SLOT_SECTORS + i, bytes + i * SIM_SECTOR_BYTES)) return 0;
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
static bool has_later_segment_batch(const struct sim_disk *disk, const struct location *location)
{
    struct raft_state state;
    struct later_search search = {.disk = disk, .sector = UINT64_MAX - 1};
    if (!device_state(disk, &state) || !wal_segment_name_parse(name_of(location->path), &search.file)) return false;
    search.log_id = state.log_id;
    sim_disk_each_file(disk, LOG_DIRECTORY, find_later_batch, &search);
    return search.found;
}

static bool has_later_batch(const struct sim_disk *disk, const struct location *location)
{
    struct raft_state state;
    struct later_search search = {.disk = disk, .sector = location->sector};
    if (!device_state(disk, &state) || !wal_segment_name_parse(name_of(location->path), &search.file)) return false;
    search.log_id = state.log_id;
    sim_disk_each_file(disk, LOG_DIRECTORY, find_later_batch, &search);
    return search.found;
}

/* ---- the rules ---- */

static bool is_absent(const struct sim_fault_budget *budget, unsigned number)
{
    return budget->cluster->nodes[number].absent;
}

static unsigned suspects(const struct sim_fault_budget *budget)
{
    unsigned count = 0;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) count += budget->nodes[i].suspect;
    return count;
}

/* Returns how many members may be lost. */
static unsigned limit_of(const struct sim_fault_budget *budget)
{
    return (budget->cluster->voters - 1) / 2;
}

static bool is_healthy(const struct sim_fault_budget *budget, unsigned number)
{
    struct replog_status status;
    return !budget->nodes[number].suspect && sim_cluster_status(budget->cluster, number, &status) &&
           !status.raft.recovering;
}

static bool has_joined(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_budget_node *tracked = &budget->nodes[number];
    struct replog_status status;
    if (tracked->joined || !sim_cluster_status(budget->cluster, number, &status) || status.raft.recovering) {
        return tracked->joined;
    }
    uint64_t starts = budget->cluster->nodes[number].starts;
    if (tracked->joining_start != starts) {
        tracked->joining_start = starts;
        tracked->joining_index = status.raft.durable_index;
    }
    tracked->joined = status.raft.durable_index > tracked->joining_index;
    return tracked->joined;
}

static bool all_have_joined(struct sim_fault_budget *budget)
{
    bool all = true;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) all &= is_absent(budget, i) || has_joined(budget, i);
    return all;
}

/* Returns false while the configuration lists the node twice: as the member that it was before its disk was wiped, and
   as the new one. Corrupting it then would cost two members. */
static bool is_listed_once(const struct sim_fault_budget *budget, unsigned number)
{
    const struct configuration *members = sim_cluster_members(budget->cluster);
    const char *host = budget->cluster->network->hosts[number].name; /* a join token's entry has no name yet */
    unsigned count = 0;
    for (uint32_t i = 0; members != NULL && i < members->count; i++)
        count += strcmp(members->items[i].peer_urls.items[0].host, host) == 0;
    return count <= 1;
}

/* Rule 1. */
static bool may_be_suspect(struct sim_fault_budget *budget, unsigned node)
{
    if (!all_have_joined(budget) || is_absent(budget, node) || !is_listed_once(budget, node)) return false;
    if (budget->rule == SIM_BUDGET_UNLIMITED && budget->cluster->voters > 1) return true;
    return budget->nodes[node].suspect || suspects(budget) < limit_of(budget);
}

/* Returns the last index that is covered by the valid snapshot on the device, or 0 if there is no snapshot. */
static raft_index snapshot_index(const struct sim_disk *disk)
{
    uint8_t file[SLOT_COUNT * SLOT_BYTES];
    struct snapshot_metadata metadata;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES], path[SIM_BUDGET_PATH_BYTES], name[SNAPSHOT_NAME_BYTES];
    for (uint64_t sector = 0; sector < SLOT_COUNT * SLOT_SECTORS; sector++) {
        if (!sim_corruption_read(disk, SNAPSHOT_METADATA_FILE, sector, file + sector * SIM_SECTOR_BYTES)) return 0;
    }
    if (memcmp(file, file + SLOT_BYTES, SLOT_BYTES) != 0) return 0; /* a save is in flight */
    struct bytes bytes = bytes_of(file, sizeof file);
    if (snapshot_metadata_decode(bytes, &metadata, &generation, corruption) != ERR_OK) return 0;
    snapshot_name(metadata.epoch, name);
    snprintf(path, sizeof path, "%s%s", SNAPSHOT_DIRECTORY, name);
    return sim_disk_file_is_durable(disk, path) && sim_corruption_sectors(disk, path) > 0 ? metadata.index : 0;
}

/* Returns the last index that recovery skips: the snapshot's index, or a witness's base. */
static raft_index covered_index(const struct sim_disk *disk)
{
    struct raft_state state;
    raft_index index = snapshot_index(disk);
    bool is_saved = slot_generation(disk, STATE_FILE, 0) == slot_generation(disk, STATE_FILE, 1);
    return is_saved && device_state(disk, &state) && state.base.index > index ? state.base.index : index;
}

/* Returns true if the log no longer uses the file. The file may become a spare without being checked again. */
static bool is_retired(const struct sim_disk *disk, struct wal_file file)
{
    uint8_t slots[SLOT_COUNT * SLOT_BYTES];
    struct wal_metadata metadata;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES];
    for (uint64_t sector = 0; sector < SLOT_COUNT * SLOT_SECTORS; sector++) {
        if (!sim_corruption_read(disk, LOG_METADATA_FILE, sector, slots + sector * SIM_SECTOR_BYTES)) return true;
    }
    return wal_metadata_decode(bytes_of(slots, sizeof slots), &metadata, &generation, corruption) != ERR_OK ||
           file.number < metadata.first_segment;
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

/* Returns true if only lagging peers need this sector. */
static bool is_harmless(const struct sim_fault_budget *budget, unsigned node, const struct location *location)
{
    const struct sim_disk *disk = &budget->cluster->nodes[node].disk;
    struct successor_search search = {.disk = disk};
    if (budget->nodes[node].suspect || kind_of(location->path) != FILE_LOG) return false;
    /* A copy in progress may contain an older snapshot. It then needs the sector, and has no peer to fetch it from. */
    if (disk->copied && budget->cluster->node_count == 1) return false;
    struct wal_file file;
    if (!wal_segment_name_parse(name_of(location->path), &file) || is_retired(disk, file)) return false;
    search.number = file.number;
    sim_disk_each_file(disk, LOG_DIRECTORY, find_successor, &search);
    return search.first_index != 0 && search.first_index <= covered_index(disk) + 1 &&
           has_later_segment_batch(disk, location);
}

/* Returns true if the member has been part of the cluster. */
static bool has_been_member(struct sim_fault_budget *budget, unsigned node)
{
    struct raft_state state;
    if (budget->nodes[node].suspect) return true; /* it has, but may have lost its state since */
    return budget->cluster->checker.commit > 0 && device_state(disk_of(budget, node), &state) &&
           state.cluster_id != 0 && state.term > 0;
}

/* Returns true if a log sector with this content looks as if it was never written, or as if its write was
   interrupted. */
static bool looks_unwritten(const struct sim_disk *disk, const struct location *location, const uint8_t *content)
{
    struct raft_state state;
    struct wal_file file;
    struct wal_segment_header header;
    struct wal_block_header block;
    if (!device_state(disk, &state) || !wal_segment_name_parse(name_of(location->path), &file)) return true;
    if (wal_block_is_zero(content) || wal_block_is_partial(file.number, content)) return true;
    if (location->sector > 0) {
        return wal_block_verify(state.log_id, file, (uint32_t)location->sector, content, &block) == WAL_BLOCK_UNWRITTEN;
    }
    return wal_segment_header_decode(content, &header) == ERR_OK &&
           wal_segment_header_is_stale(&header, state.log_id, file);
}

/* Rule 2, for a log sector that would have this content. */
static bool leaves_evidence(const struct sim_disk *disk, const struct location *location, const uint8_t *content)
{
    if (kind_of(location->path) != FILE_LOG) return true;
    return !looks_unwritten(disk, location, content) || has_later_batch(disk, location);
}

/* Rule 3: returns true if this slot may be corrupted or replaced by an older one. */
static bool other_slot_suffices(struct sim_disk *disk, const struct location *location)
{
    if (kind_of(location->path) != FILE_SLOTS) return true;
    unsigned slot = (unsigned)(location->sector / SLOT_SECTORS);
    for (uint64_t i = 0; i < SLOT_SECTORS; i++) {
        if (sim_corruption_is_unreadable(disk, location->path, (1 - slot) * SLOT_SECTORS + i)) return false;
    }
    uint64_t other = slot_generation(disk, location->path, 1 - slot);
    return other != 0 && other >= slot_generation(disk, location->path, slot);
}

static bool is_content_allowed(struct sim_disk *disk, const struct location *location, const uint8_t *content)
{
    return leaves_evidence(disk, location, content) && other_slot_suffices(disk, location);
}

static void set_suspect(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_cluster *cluster = budget->cluster;
    budget->nodes[number].suspect = true;
    budget->nodes[number].only_wiped = false;
    budget->nodes[number].starts = cluster->nodes[number].starts;
    cluster->nodes[number].corrupt = true;
    sim_checker_corrupt(&cluster->checker, number, 1, true);
    if (!sim_event_scheduled(&budget->poll)) {
        sim_world_schedule(cluster->world, &budget->poll, cluster->world->now + POLL_INTERVAL);
    }
}

/* ---- choosing a location ---- */

struct file_list {
    char paths[FILES_MAX][SIM_BUDGET_PATH_BYTES];
    unsigned count;
    enum file_kind kind;
};

static void list_file(void *user, const char *path)
{
    struct file_list *list = user;
    if (kind_of(path) != list->kind || list->count == FILES_MAX || strlen(path) >= SIM_BUDGET_PATH_BYTES) return;
    strcpy(list->paths[list->count++], path);
}

unsigned sim_budget_segment_count(const struct sim_fault_budget *budget, unsigned node)
{
    const struct sim_disk *disk = &budget->cluster->nodes[node].disk;
    struct file_list list = {.kind = FILE_LOG};
    sim_disk_each_file(disk, LOG_DIRECTORY, list_file, &list);
    unsigned count = 0;
    for (unsigned i = 0; i < list.count; i++) {
        struct wal_file file;
        count += wal_segment_name_parse(name_of(list.paths[i]), &file) && !is_retired(disk, file) &&
                 sim_checker_segment_begun(disk, list.paths[i]);
    }
    return count;
}

static bool pick_location_in(struct sim_fault_budget *budget, unsigned node, enum file_kind kind, struct location *out)
{
    struct random *random = &budget->random;
    const struct sim_disk *disk = disk_of(budget, node);
    struct file_list list = {.kind = kind};
    sim_disk_each_file(disk, "/data/", list_file, &list);
    if (list.count == 0) return false;
    /* In half of the cases, the newest file: names sort by number. */
    unsigned choice = random_chance(random, 500) ? list.count - 1 : (unsigned)random_below(random, list.count);
    strcpy(out->path, list.paths[choice]);
    uint64_t used = sim_corruption_used_sectors(disk, out->path), all = sim_corruption_sectors(disk, out->path);
    if (all == 0) return false;
    if (used == 0 || random_chance(random, 50)) {
        out->sector = random_below(random, all);
    } else if (random_chance(random, 500)) {
        out->sector = used - 1 - random_below(random, used < 24 ? used : 24);
    } else {
        out->sector = random_below(random, used);
    }
    /* The slot's first sector holds the data. */
    if (kind == FILE_SLOTS) out->sector = out->sector / SLOT_SECTORS * SLOT_SECTORS;
    return true;
}

static bool pick_location(struct sim_fault_budget *budget, unsigned node, struct location *out)
{
    static const enum file_kind kinds[] = {FILE_LOG, FILE_LOG, FILE_LOG, FILE_SLOTS, FILE_SNAPSHOT};
    return pick_location_in(budget, node, kinds[random_below(&budget->random, ARRAY_COUNT(kinds))], out);
}

/* ---- corruption at rest ---- */

static void flip_bit(struct random *random, uint8_t *content)
{
    uint8_t bit = (uint8_t)(1u << random_below(random, 8));
    content[random_below(random, SIM_SECTOR_BYTES)] ^= bit;
}

static void flip_bits(struct random *random, uint8_t *content)
{
    unsigned bits = random_chance(random, 700) ? 1 : (unsigned)random_between(random, 2, 64);
    for (unsigned i = 0; i < bits; i++) flip_bit(random, content);
}

/* Charges the budget for corrupting this location. Returns false, and changes nothing, if that isn't allowed. */
static bool charge_budget(struct sim_fault_budget *budget, unsigned node, const struct location *location)
{
    if (is_harmless(budget, node, location)) {
        budget->harmless++;
        return true;
    }
    if (!may_be_suspect(budget, node)) return false;
    set_suspect(budget, node);
    if (strcmp(location->path, STATE_FILE) == 0) budget->nodes[node].votes_lost = true;
    return true;
}

static void corrupt_sector(struct sim_fault_budget *budget, unsigned node, const struct location *location,
                           const uint8_t *content)
{
    struct sim_cluster *cluster = budget->cluster;
    if (!charge_budget(budget, node, location)) return;
    sim_corruption_write(disk_of(budget, node), location->path, location->sector, content,
                         random_chance(&budget->random, 500));
    sim_world_note(cluster->world, node, "disk: corruption at %s, offset %llu", location->path,
                   (unsigned long long)location->sector * SIM_SECTOR_BYTES);
}

/* Corrupts one sector, or a run of consecutive sectors. */
static bool corrupt_at_rest(struct sim_fault_budget *budget, unsigned node, enum sim_corruption kind)
{
    struct random *random = &budget->random;
    struct sim_disk *disk = disk_of(budget, node);
    struct location location, source;
    uint8_t content[SIM_SECTOR_BYTES];
    if (!pick_location(budget, node, &location)) return false;
    if (kind == SIM_CORRUPTION_MISPLACED && !pick_location(budget, node, &source)) return false;
    unsigned run = random_chance(random, 700) ? 1 : (unsigned)random_between(random, 2, 16);
    bool done = false;
    for (unsigned i = 0; i < run && sim_corruption_read(disk, location.path, location.sector, content);
         i++, location.sector++) {
        if (kind == SIM_CORRUPTION_FLIP) {
            flip_bits(random, content);
        } else if (kind == SIM_CORRUPTION_ZERO) {
            memset(content, 0, sizeof content);
        } else if (kind == SIM_CORRUPTION_MISPLACED) {
            if (!sim_corruption_read(disk, source.path, source.sector++, content)) break;
        } else {
            memset(content, 0xff, sizeof content); /* an unreadable sector doesn't look unwritten */
        }
        if (!is_content_allowed(disk, &location, content)) continue;
        if (!is_harmless(budget, node, &location) && !may_be_suspect(budget, node)) continue;
        if (kind == SIM_CORRUPTION_UNREADABLE) {
            charge_budget(budget, node, &location);
            sim_corruption_make_unreadable(disk, location.path, location.sector);
            sim_world_note(budget->cluster->world, node, "disk: can't read %s, offset %llu", location.path,
                           (unsigned long long)location.sector * SIM_SECTOR_BYTES);
        } else {
            corrupt_sector(budget, node, &location, content);
        }
        done = true;
    }
    return done;
}

static bool corrupt_raft_state(struct sim_fault_budget *budget, unsigned node)
{
    uint8_t content[SIM_SECTOR_BYTES];
    struct location location = {.path = STATE_FILE};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        location.sector = slot * SLOT_SECTORS;
        if (!sim_corruption_read(disk_of(budget, node), location.path, location.sector, content)) return false;
        /* Changes a byte that the slot's checksum covers, and never restores the old content. */
        content[random_below(&budget->random, SLOT_HEADER_BYTES)] ^= 0xa5;
        corrupt_sector(budget, node, &location, content);
    }
    return true;
}

bool sim_budget_corrupt(struct sim_fault_budget *budget, unsigned node, enum sim_corruption kind)
{
    bool done = false, at_rest = kind < SIM_CORRUPTION_LOST;
    if (has_been_member(budget, node) && (at_rest || may_be_suspect(budget, node))) {
        if (kind == SIM_CORRUPTION_LOST) {
            done = budget->nodes[node].lose_armed = true;
        } else if (kind == SIM_CORRUPTION_MISREAD) {
            done = budget->nodes[node].misread_armed = true;
        } else if (kind == SIM_CORRUPTION_READ_ERROR) {
            struct sim_disk *disk = disk_of(budget, node);
            disk->fail_read_at = disk->counters.reads + random_between(&budget->random, 1, READS_AHEAD_MAX);
            budget->cluster->nodes[node].may_fail = true;
            set_suspect(budget, node);
            budget->nodes[node].votes_lost = done = true;
        } else if (kind == SIM_CORRUPTION_STATE) {
            done = corrupt_raft_state(budget, node);
        } else {
            for (unsigned i = 0; i < TRIES_MAX && !done; i++) done = corrupt_at_rest(budget, node, kind);
        }
    }
    if (done) {
        budget->counts[kind]++;
        budget->cluster->nodes[node].was_corrupted = true;
    } else {
        budget->rejected++;
    }
    return done;
}

/* ---- corruption during a write or a read ---- */

/* Makes the sync lose a sector. The sector may be written elsewhere instead. */
static void syncing(void *user, unsigned node, const char *path)
{
    struct sim_fault_budget *budget = user;
    struct random *random = &budget->random;
    struct sim_disk *disk = disk_of(budget, node);
    struct location location, elsewhere;
    enum file_kind kind = kind_of(path);
    if (!budget->nodes[node].lose_armed || (kind != FILE_SLOTS && kind != FILE_SNAPSHOT)) return;
    if (!may_be_suspect(budget, node) || strlen(path) >= sizeof location.path) return;
    strcpy(location.path, path);
    uint64_t sectors = sim_corruption_sectors(disk, path);
    uint64_t first = random_below(random, sectors == 0 ? 1 : sectors), chosen = UINT64_MAX;
    for (uint64_t i = 0; i < sectors && chosen == UINT64_MAX; i++) {
        uint64_t sector = (first + i) % sectors;
        if (sim_corruption_is_unsynced(disk, path, sector)) chosen = sector;
    }
    if (chosen == UINT64_MAX) return;
    location.sector = chosen;
    if (kind == FILE_SLOTS) {
        /* The write of the second slot must not be lost: if a crash then interrupted the next save's first write, only
           an old save would be left. */
        if (chosen >= SLOT_SECTORS || slot_generation(disk, path, 1) == 0) return;
    }
    set_suspect(budget, node);
    budget->nodes[node].lose_armed = false;
    if (strcmp(path, STATE_FILE) == 0) budget->nodes[node].votes_lost = true;
    uint8_t content[SIM_SECTOR_BYTES];
    sim_corruption_read_cached(disk, path, chosen, content);
    sim_corruption_lose(disk, path, chosen);
    sim_world_note(budget->cluster->world, node, "disk: the write of %s, offset %llu, gets lost", path,
                   (unsigned long long)chosen * SIM_SECTOR_BYTES);
    if (random_chance(random, 500) && pick_location(budget, node, &elsewhere) &&
        is_content_allowed(disk, &elsewhere, content)) {
        corrupt_sector(budget, node, &elsewhere, content);
    }
}

/* Replaces a sector of the bytes that were read by another one. */
static void reading(void *user, unsigned node, const char *path, uint64_t offset, uint8_t *data, size_t size)
{
    struct sim_fault_budget *budget = user;
    struct sim_disk *disk = disk_of(budget, node);
    struct location location, source;
    uint8_t content[SIM_SECTOR_BYTES];
    if (!budget->nodes[node].misread_armed || size < SIM_SECTOR_BYTES || kind_of(path) == FILE_OTHER) return;
    if (strlen(path) >= sizeof location.path || !may_be_suspect(budget, node)) return;
    if (!random_chance(&budget->random, 300) || !pick_location(budget, node, &source)) return;
    strcpy(location.path, path);
    uint64_t within = random_below(&budget->random, size / SIM_SECTOR_BYTES);
    location.sector = offset / SIM_SECTOR_BYTES + within;
    if (!sim_corruption_read(disk, source.path, source.sector, content) ||
        !is_content_allowed(disk, &location, content))
        return;
    /* Zeros may be what a corrupt sector used to contain. The read would then hide the corruption for one start. */
    if (budget->cluster->checker.nodes[node].corrupt && wal_block_is_zero(content)) return;
    set_suspect(budget, node);
    budget->nodes[node].misread_armed = false;
    if (strcmp(path, STATE_FILE) == 0) budget->nodes[node].votes_lost = true;
    memcpy(data + within * SIM_SECTOR_BYTES, content, SIM_SECTOR_BYTES);
    sim_world_note(budget->cluster->world, node, "disk: reads %s, offset %llu, instead of %s, offset %llu", source.path,
                   (unsigned long long)source.sector * SIM_SECTOR_BYTES, path,
                   (unsigned long long)location.sector * SIM_SECTOR_BYTES);
}

static const struct sim_disk_hooks hooks = {.reading = reading, .syncing = syncing};

/* ---- operator ---- */

static void reset_disk(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_cluster *cluster = budget->cluster;
    struct sim_node *node = &cluster->nodes[number];
    sim_disk_wipe(&node->disk);
    if (budget->saved_disk_node == number) budget->saved_disk_node = SIM_NODES_MAX;
    /* A sole initial member would bootstrap a second cluster, so the operator starts it with --join. */
    if (cluster->config.member.members.count == 1 && cluster->node_count > 1) node->joins = true;
    if (node->joins) sim_checker_new_node(&cluster->checker, number);
}

void sim_budget_new_node(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_node *node = &budget->cluster->nodes[number];
    node->joins = true;
    reset_disk(budget, number);
    budget->nodes[number] = (struct sim_budget_node){.was_empty = true};
    node->absent = node->stay_down = node->corrupt = node->beyond_repair = false;
    node->has_token = node->locked_out = false;
}

bool sim_budget_can_spare(const struct sim_fault_budget *budget, unsigned number, unsigned voters)
{
    return suspects(budget) - budget->nodes[number].suspect <= (voters - 1) / 2;
}

void sim_budget_forget(struct sim_fault_budget *budget, unsigned number)
{
    budget->nodes[number] = (struct sim_budget_node){.suspect = false};
    budget->cluster->nodes[number].absent = budget->cluster->nodes[number].stay_down = true;
}

static void wipe_node(struct sim_fault_budget *budget, unsigned number, time_ns down_for)
{
    struct sim_cluster *cluster = budget->cluster;
    struct sim_node *node = &cluster->nodes[number];
    sim_cluster_crash(cluster, number, true, down_for);
    sim_world_note(cluster->world, number, "disk wiped");
    reset_disk(budget, number);
    set_suspect(budget, number);
    budget->nodes[number].votes_lost = budget->nodes[number].only_wiped = true;
    budget->wipes++;
    if (!node->stay_down) {
        sim_world_schedule(cluster->world, &node->start, cluster->world->now + down_for);
    }
}

static bool others_are_healthy(const struct sim_fault_budget *budget, unsigned number)
{
    if (!is_listed_once(budget, number)) return false;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        if (i != number && !is_absent(budget, i) && !is_healthy(budget, i)) return false;
    }
    return true;
}

bool sim_budget_wipe(struct sim_fault_budget *budget, unsigned number, time_ns down_for)
{
    if (!has_been_member(budget, number) || !may_be_suspect(budget, number) || !others_are_healthy(budget, number)) {
        budget->rejected++;
        return false;
    }
    wipe_node(budget, number, down_for);
    return true;
}

bool sim_budget_replace(struct sim_fault_budget *budget, unsigned number, time_ns down_for)
{
    bool joined = budget->cluster->nodes[number].joins;
    budget->cluster->nodes[number].joins = true;
    bool replaced = sim_budget_wipe(budget, number, down_for);
    if (!replaced) budget->cluster->nodes[number].joins = joined;
    return replaced;
}

bool sim_budget_reinstall(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_cluster *cluster = budget->cluster;
    bool is_new = !budget->nodes[number].suspect && !cluster->checker.nodes[number].known;
    bool is_lost = budget->nodes[number].votes_lost && suspects(budget) <= limit_of(budget);
    if (budget->all_corrupt ||
        !(is_new || is_lost || (budget->ended && suspects(budget) == budget->nodes[number].suspect)))
        return false;

    cluster->nodes[number].joins = true;
    if (is_new) {
        sim_cluster_crash(cluster, number, true, 0);
        reset_disk(budget, number);
    } else {
        wipe_node(budget, number, 0);
    }
    return true;
}

/* Returns true if all other nodes have persisted this node's latest incarnation, and it isn't `incarnation`. */
static bool others_know_incarnation(struct sim_fault_budget *budget, unsigned number, uint64_t incarnation)
{
    struct raft_state own, other;
    if (!device_state(disk_of(budget, number), &own) || own.incarnation == incarnation) return false;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        if (i == number || is_absent(budget, i)) continue;
        if (!device_state(disk_of(budget, i), &other)) return false;
        const struct incarnation_record *known = raft_state_peer_record(&other, own.member);
        if (known == NULL || known->incarnation != own.incarnation) return false;
    }
    return true;
}

static bool may_lose_state(struct sim_fault_budget *budget, unsigned number)
{
    if (has_been_member(budget, number) && may_be_suspect(budget, number) && others_are_healthy(budget, number))
        return true;
    budget->rejected++;
    return false;
}

static void set_state_lost(struct sim_fault_budget *budget, unsigned number)
{
    set_suspect(budget, number);
    budget->nodes[number].votes_lost = true;
    budget->nodes[number].incarnation_lost = true;
}

bool sim_budget_roll_back_disk(struct sim_fault_budget *budget, unsigned number, time_ns down_for)
{
    struct sim_cluster *cluster = budget->cluster;
    struct sim_node *node = &cluster->nodes[number];
    struct raft_state saved_disk;
    if (!may_lose_state(budget, number)) return false;
    if (budget->saved_disk_node != number) {
        budget->saved_disk_node = number;
        sim_disk_copy(&budget->saved_disk, &node->disk, true);
        return false;
    }
    if (!device_state(&budget->saved_disk, &saved_disk) || saved_disk.cluster_id == 0) return false;
    bool known = others_know_incarnation(budget, number, saved_disk.incarnation);
    if (!known && saved_disk.stopped) return false; /* the node couldn't detect the rollback */
    bool same_files = known && random_chance(&budget->random, 500);
    sim_cluster_crash(cluster, number, true, down_for);
    sim_world_note(cluster->world, number, "disk rolled back%s", same_files ? "" : ", copied");
    sim_disk_copy(&node->disk, &budget->saved_disk, same_files);
    set_state_lost(budget, number);
    if (saved_disk.stopped || same_files) sim_checker_stale_disk(&cluster->checker, number);
    if (!node->stay_down) sim_world_schedule(cluster->world, &node->start, cluster->world->now + down_for);
    return true;
}

/* A single-node cluster has no other replica, so the copy itself must be complete. */
static void check_copy(struct sim_fault_budget *budget, bool started)
{
    struct sim_cluster *cluster = budget->cluster;
    const struct sim_node *copy = &cluster->nodes[cluster->node_count];
    if (!started) {
        /* A copy that began before the bootstrap may pair a raft state without a cluster with a later log. */
        if (!copy->disk.dead && budget->copied_index > 0)
            sim_checker_violated(&cluster->checker, "a copy of the only node failed to start");
        return;
    }
    const struct replog *log = server_replog(copy->server);
    raft_term term;
    uint32_t chain;
    struct replog_status status = replog_status(log);
    bool has = replog_entry_at(log, budget->copied_index, &term, &chain) ? chain == budget->copied_chain
                                                                         : status.raft.applied >= budget->copied_index;
    if (!has) {
        sim_checker_violated(&cluster->checker, "a copy of the only node lacks entry %llu",
                             (unsigned long long)budget->copied_index);
    }
}

static void run_copy(struct sim_live_copy *live_copy)
{
    struct sim_fault_budget *budget = CONTAINER_OF(live_copy, struct sim_fault_budget, live_copy);
    struct sim_cluster *cluster = budget->cluster;
    unsigned number = live_copy->node;
    struct raft_state state;
    if (cluster->node_count == 1) {
        check_copy(budget, sim_cluster_run_copy(cluster, number, budget->copy_duration));
        return;
    }
    if (!may_lose_state(budget, number)) return;
    if (!device_state(disk_of(budget, cluster->node_count), &state) || state.cluster_id == 0 || state.stopped) return;
    sim_cluster_run_copy(cluster, number, budget->copy_duration);
    /* The original restarts at once, or when the clone has exited. */
    bool beside = random_chance(&budget->random, 500);
    sim_cluster_crash(cluster, number, false, beside ? budget->copy_duration / 50 : budget->copy_duration);
    set_state_lost(budget, number); /* it won't know what the clone sends in its name */
    sim_checker_copied(&cluster->checker, number, true);
}

bool sim_budget_clone(struct sim_fault_budget *budget, unsigned number, time_ns duration)
{
    struct sim_cluster *cluster = budget->cluster;
    struct replog_status status;
    if (!sim_cluster_status(cluster, number, &status) || !sim_live_copy_begin(&budget->live_copy, number)) return false;
    budget->copy_duration = duration;
    budget->copied_index = status.raft.applied;
    budget->copied_chain = replog_applied_chain(server_replog(cluster->nodes[number].server));
    return true;
}

static void set_healthy(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_budget_node *tracked = &budget->nodes[number];
    if (!tracked->suspect) return;
    tracked->incarnation_lost = tracked->suspect = tracked->votes_lost = false;
    sim_checker_copied(&budget->cluster->checker, number, false);
    budget->cluster->nodes[number].corrupt = false;
    budget->repaired++;
    sim_world_note(budget->cluster->world, number, "is healthy again");
}

bool sim_budget_trust_readiness(struct sim_fault_budget *budget, unsigned number)
{
    struct replog_status status;
    if (!sim_cluster_status(budget->cluster, number, &status) || status.raft.leader == 0) return false;
    if (api_vote_problem(&status) != NULL) return false;
    /* Readiness says nothing about corruption: a node detects it only at startup, and persists the end of its recovery
       only with the next batch. */
    if (budget->nodes[number].only_wiped) set_healthy(budget, number);
    return true;
}

static void poll_node(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_budget_node *tracked = &budget->nodes[number];
    struct sim_node *node = &budget->cluster->nodes[number];
    struct replog_status status;
    if (node->beyond_repair && node->state == SIM_NODE_DOWN && !budget->all_corrupt && budget->cluster->voters >= 3 &&
        others_are_healthy(budget, number)) {
        node->beyond_repair = false;
        wipe_node(budget, number, (time_ns)random_below(&budget->random, (uint64_t)OPERATOR_NS_MAX));
        return;
    }
    if (sim_cluster_is_copied(budget->cluster, number)) return;
    if (!tracked->suspect || node->starts == tracked->starts || !sim_cluster_status(budget->cluster, number, &status))
        return;
    if (status.raft.recovering || tracked->recovered_start != node->starts) {
        tracked->recovered_start = status.raft.recovering ? 0 : node->starts;
        tracked->recovered_index = status.raft.durable_index;
        return;
    }
    if (status.raft.durable_index < budget->cluster->checker.commit) return;
    /* The end of recovery is persisted with the next batch. A crash before that would resume recovery. */
    if (status.raft.durable_index == tracked->recovered_index) return;
    /* A member that was down may be the only one that knows of an incarnation missing from the node's files. The node
       would then reenter recovery (docs/design/recovery.md). */
    if (tracked->incarnation_lost && !others_know_incarnation(budget, number, 0)) return;
    const struct configuration *members = sim_cluster_members(budget->cluster);
    const struct configured_member *member = configuration_find(members, status.self);
    if (member == NULL || member->role != MEMBER_VOTER || member->replaces != 0) return;
    set_healthy(budget, number);
}

static void on_poll(struct sim_event *event)
{
    struct sim_fault_budget *budget = CONTAINER_OF(event, struct sim_fault_budget, poll);
    bool joined = all_have_joined(budget);
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        if (!is_absent(budget, i)) poll_node(budget, i);
    }
    if (suspects(budget) == 0 && joined) return;
    sim_world_schedule(budget->cluster->world, &budget->poll, budget->cluster->world->now + POLL_INTERVAL);
}

void sim_budget_init(struct sim_fault_budget *budget, struct sim_cluster *cluster)
{
    memset(budget, 0, sizeof *budget);
    budget->cluster = cluster;
    budget->poll = (struct sim_event){.run = on_poll, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(cluster->world, "keeper", 0, &budget->random);
    sim_disk_init(&budget->saved_disk, cluster->world, SIM_NODES_MAX);
    budget->saved_disk_node = SIM_NODES_MAX;
    sim_live_copy_init(&budget->live_copy, cluster, run_copy);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        cluster->nodes[i].disk.hooks = &hooks;
        cluster->nodes[i].disk.hooks_user = budget;
    }
    sim_world_schedule(cluster->world, &budget->poll, cluster->world->now + POLL_INTERVAL);
}

void sim_budget_free(struct sim_fault_budget *budget)
{
    sim_disk_free(&budget->saved_disk);
    sim_live_copy_free(&budget->live_copy);
}

unsigned sim_budget_remaining(const struct sim_fault_budget *budget)
{
    unsigned limit = limit_of(budget), used = 0;
    /* Bootstrap needs all initial members. */
    if (budget->cluster->checker.commit == 0) return 0;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        if (is_absent(budget, i)) continue;
        struct replog_status status;
        bool recovering = sim_cluster_status(budget->cluster, i, &status) && status.raft.recovering;
        bool awaits_bootstrap = !budget->cluster->nodes[i].joins && !budget->cluster->checker.nodes[i].known;
        used += budget->nodes[i].suspect;
        /* A member that lost its vote must hear from every other member, and so must a late initial member. */
        if (budget->nodes[i].votes_lost || awaits_bootstrap || (recovering && !budget->nodes[i].suspect)) return 0;
    }
    return used < limit ? limit - used : 0;
}

/* ---- corrupting all replicas ---- */

/* Returns true if the node has no state yet, waits for the bootstrap, or waits to rejoin after losing its identity. */
static bool is_in_no_cluster(const struct sim_disk *disk)
{
    struct raft_state state;
    if (sim_corruption_sectors(disk, STATE_FILE) == 0) return true;
    return device_state(disk, &state) && state.cluster_id == 0;
}

static void set_all_corrupt(struct sim_fault_budget *budget)
{
    budget->all_corrupt = true;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        /* A joiner that is still waiting doesn't read its files, so it can't know that they are corrupt. */
        const struct sim_node *node = &budget->cluster->nodes[i];
        struct replog_status status;
        bool waits_to_join =
            node->joins && node->state == SIM_NODE_UP && !sim_cluster_status(budget->cluster, i, &status);
        budget->nodes[i].was_empty = waits_to_join || is_in_no_cluster(disk_of(budget, i));
    }
}

struct corruption_plan {
    struct sim_fault_budget *budget;
    unsigned node;
    unsigned per_mille;
    bool slots_too;
};

static void corrupt_file(void *user, const char *path)
{
    struct corruption_plan *plan = user;
    struct random *random = &plan->budget->random;
    struct sim_disk *disk = disk_of(plan->budget, plan->node);
    enum file_kind kind = kind_of(path);
    if (kind == FILE_OTHER || (kind == FILE_SLOTS && !plan->slots_too)) return;
    uint64_t used = sim_corruption_used_sectors(disk, path);
    for (uint64_t sector = 0; sector < used; sector++) {
        uint8_t content[SIM_SECTOR_BYTES];
        if (!random_chance(random, plan->per_mille) || !sim_corruption_read(disk, path, sector, content)) continue;
        flip_bit(random, content);
        sim_corruption_write(disk, path, sector, content, random_chance(random, 500));
    }
}

void sim_budget_corrupt_all(struct sim_fault_budget *budget)
{
    static const unsigned chances[] = {3, 20, 200, 1000};
    struct random *random = &budget->random;
    struct corruption_plan plan = {.budget = budget,
                                   .per_mille = chances[random_below(random, ARRAY_COUNT(chances))],
                                   .slots_too = random_chance(random, 400)};
    set_all_corrupt(budget);
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        if (is_absent(budget, i)) continue;
        plan.node = i;
        set_suspect(budget, i);
        budget->cluster->nodes[i].corruption_log[0] = 0; /* earlier messages don't explain the new corruption */
        sim_disk_each_file(disk_of(budget, i), "/data/", corrupt_file, &plan);
        sim_world_note(budget->cluster->world, i, "disk: corruption in %u of 1000 sectors", plan.per_mille);
        sim_cluster_crash(budget->cluster, i, true, (time_ns)random_below(random, (uint64_t)OPERATOR_NS_MAX));
    }
}

const char *sim_budget_halt_reason(const struct sim_fault_budget *budget, unsigned node)
{
    const struct sim_node *host = &budget->cluster->nodes[node];
    bool was_empty = budget->nodes[node].was_empty || budget->nodes[node].only_wiped;
    return host->corruption_log[0] == 0 && was_empty ? host->waiting_log : host->corruption_log;
}

void sim_budget_end(struct sim_fault_budget *budget)
{
    budget->ended = true;
    if (suspects(budget) > limit_of(budget) && !budget->all_corrupt) set_all_corrupt(budget);
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        budget->nodes[i].lose_armed = false;
        budget->nodes[i].misread_armed = false;
    }
}
