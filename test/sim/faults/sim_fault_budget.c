#include "test/sim/faults/sim_fault_budget.h"

#include "api/api.h"
#include "base/check.h"
#include "replog/files/raft_state.h"
#include "replog/log/wal_format.h"
#include "replog/snapshot/snapshot_format.h"
#include "test/sim/ports/sim_corruption.h"

#define LOOK_EVERY (200 * TIME_NS_PER_MS)
#define OPERATOR_NS_MAX (2 * TIME_NS_PER_S)
#define TRIES_MAX 20
/* An upper limit for how many operations that change nothing still succeed before one fails. Most happen during a
   start. */
#define LOOKS_AHEAD_MAX 60
#define FILES_MAX 256
#define LOG_DIRECTORY "/data/log/"
#define LOG_METADATA_FILE "/data/log/metadata"
#define STATE_FILE "/data/state"
#define SNAPSHOT_DIRECTORY "/data/snapshot/"
#define SNAPSHOT_METADATA_FILE "/data/snapshot/metadata"
#define SLOT_SECTORS (SLOT_BYTES / SIM_SECTOR_BYTES)

struct place {
    char path[SIM_KEEPER_PATH_BYTES];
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

static struct sim_disk *disk_of(struct sim_keeper *keeper, unsigned node)
{
    return &keeper->cluster->nodes[node].disk;
}

/* ---- what the device has ---- */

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

/* Returns the generation of a slot, or 0 if the slot is damaged. */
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

/* A search for a durable batch that begins after this place. */
struct later_search {
    const struct sim_disk *disk;
    uint64_t log_id;
    struct wal_file file;
    uint64_t sector;
    bool found;
};

static void look_for_later(void *user, const char *path)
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

/* The same, but in a later segment. */
static bool has_later_segment_batch(const struct sim_disk *disk, const struct place *place)
{
    struct raft_state state;
    struct later_search search = {.disk = disk, .sector = UINT64_MAX - 1};
    if (!device_state(disk, &state) || !wal_segment_name_parse(name_of(place->path), &search.file)) return false;
    search.log_id = state.log_id;
    sim_disk_each_file(disk, LOG_DIRECTORY, look_for_later, &search);
    return search.found;
}

static bool has_later_batch(const struct sim_disk *disk, const struct place *place)
{
    struct raft_state state;
    struct later_search search = {.disk = disk, .sector = place->sector};
    if (!device_state(disk, &state) || !wal_segment_name_parse(name_of(place->path), &search.file)) return false;
    search.log_id = state.log_id;
    sim_disk_each_file(disk, LOG_DIRECTORY, look_for_later, &search);
    return search.found;
}

/* ---- the rules ---- */

static bool is_absent(const struct sim_keeper *keeper, unsigned number)
{
    return keeper->cluster->nodes[number].absent;
}

static unsigned suspects(const struct sim_keeper *keeper)
{
    unsigned count = 0;
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) count += keeper->nodes[i].suspect;
    return count;
}

/* Returns how many members may be lost. */
static unsigned limit_of(const struct sim_keeper *keeper)
{
    return (keeper->cluster->voters - 1) / 2;
}

static bool is_well(const struct sim_keeper *keeper, unsigned number)
{
    struct replog_status status;
    return !keeper->nodes[number].suspect && sim_cluster_status(keeper->cluster, number, &status) &&
           !status.raft.recovering;
}

static bool has_joined(struct sim_keeper *keeper, unsigned number)
{
    struct sim_keeper_node *kept = &keeper->nodes[number];
    struct replog_status status;
    if (kept->joined || !sim_cluster_status(keeper->cluster, number, &status) || status.raft.recovering) {
        return kept->joined;
    }
    uint64_t starts = keeper->cluster->nodes[number].starts;
    if (kept->joining_start != starts) {
        kept->joining_start = starts;
        kept->joining_index = status.raft.durable_index;
    }
    kept->joined = status.raft.durable_index > kept->joining_index;
    return kept->joined;
}

static bool all_have_joined(struct sim_keeper *keeper)
{
    bool all = true;
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) all &= is_absent(keeper, i) || has_joined(keeper, i);
    return all;
}

/* Returns false while the node is listed twice: as the member that it was before its disk was emptied, and as the new
   one. The cluster would have to do without both. */
static bool is_only_one(const struct sim_keeper *keeper, unsigned number)
{
    const struct configuration *members = sim_cluster_members(keeper->cluster);
    const char *host = keeper->cluster->network->hosts[number].name; /* an entry with a token has no name yet */
    unsigned count = 0;
    for (uint32_t i = 0; members != NULL && i < members->count; i++)
        count += strcmp(members->items[i].peer_urls.items[0].host, host) == 0;
    return count <= 1;
}

/* Rule 1. */
static bool may_be_suspect(struct sim_keeper *keeper, unsigned node)
{
    if (!all_have_joined(keeper) || is_absent(keeper, node) || !is_only_one(keeper, node)) return false;
    if (keeper->rule == SIM_KEEPER_ANYBODY && keeper->cluster->voters > 1) return true;
    return keeper->nodes[node].suspect || suspects(keeper) < limit_of(keeper);
}

/* Returns the last index that is covered by the valid snapshot on the device, or 0 if there is no snapshot. */
static raft_index snapshot_index(const struct sim_disk *disk)
{
    uint8_t file[SLOT_COUNT * SLOT_BYTES];
    struct snapshot_metadata metadata;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES], path[SIM_KEEPER_PATH_BYTES], name[SNAPSHOT_NAME_BYTES];
    for (uint64_t sector = 0; sector < SLOT_COUNT * SLOT_SECTORS; sector++) {
        if (!sim_corruption_read(disk, SNAPSHOT_METADATA_FILE, sector, file + sector * SIM_SECTOR_BYTES)) return 0;
    }
    if (memcmp(file, file + SLOT_BYTES, SLOT_BYTES) != 0) return 0; /* a save is under way */
    struct bytes bytes = bytes_of(file, sizeof file);
    if (snapshot_metadata_decode(bytes, &metadata, &generation, corruption) != ERR_OK) return 0;
    snapshot_name(metadata.epoch, name);
    snprintf(path, sizeof path, "%s%s", SNAPSHOT_DIRECTORY, name);
    return sim_disk_file_is_durable(disk, path) && sim_corruption_sectors(disk, path) > 0 ? metadata.index : 0;
}

/* Returns the last entry that a start doesn't read: the snapshot's last one, or a witness's base. */
static raft_index covered_index(const struct sim_disk *disk)
{
    struct raft_state state;
    raft_index index = snapshot_index(disk);
    bool is_saved = slot_generation(disk, STATE_FILE, 0) == slot_generation(disk, STATE_FILE, 1);
    return is_saved && device_state(disk, &state) && state.base.index > index ? state.base.index : index;
}

/* Returns true if the log no longer uses the file. The file may become a spare without being checked again. */
static bool is_given_up(const struct sim_disk *disk, struct wal_file file)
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

static void look_for_successor(void *user, const char *path)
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
static bool is_harmless(const struct sim_keeper *keeper, unsigned node, const struct place *place)
{
    const struct sim_disk *disk = &keeper->cluster->nodes[node].disk;
    struct successor_search search = {.disk = disk};
    if (keeper->nodes[node].suspect || kind_of(place->path) != FILE_LOG) return false;
    /* A copy under way may have taken an older snapshot. Then it needs the sector, and has no peer to get it from. */
    if (disk->copied && keeper->cluster->node_count == 1) return false;
    struct wal_file file;
    if (!wal_segment_name_parse(name_of(place->path), &file) || is_given_up(disk, file)) return false;
    search.number = file.number;
    sim_disk_each_file(disk, LOG_DIRECTORY, look_for_successor, &search);
    return search.first_index != 0 && search.first_index <= covered_index(disk) + 1 &&
           has_later_segment_batch(disk, place);
}

/* Returns true if the member has been part of the cluster. */
static bool is_settled(struct sim_keeper *keeper, unsigned node)
{
    struct raft_state state;
    if (keeper->nodes[node].suspect) return true; /* it has, and its state may be lost since */
    return keeper->cluster->checker.commit > 0 && device_state(disk_of(keeper, node), &state) &&
           state.cluster_id != 0 && state.term > 0;
}

/* Returns true if a log sector with this content looks as if it was never written, or as if its write was
   interrupted. */
static bool looks_unwritten(const struct sim_disk *disk, const struct place *place, const uint8_t *content)
{
    struct raft_state state;
    struct wal_file file;
    struct wal_segment_header header;
    struct wal_block_header block;
    if (!device_state(disk, &state) || !wal_segment_name_parse(name_of(place->path), &file)) return true;
    if (wal_block_is_zero(content) || wal_block_is_partial(file.number, content)) return true;
    if (place->sector > 0) {
        return wal_block_verify(state.log_id, file, (uint32_t)place->sector, content, &block) == WAL_BLOCK_UNWRITTEN;
    }
    return wal_segment_header_decode(content, &header) == ERR_OK &&
           wal_segment_header_is_stale(&header, state.log_id, file);
}

/* Rule 2, for a log sector that would have this content. */
static bool leaves_evidence(const struct sim_disk *disk, const struct place *place, const uint8_t *content)
{
    if (kind_of(place->path) != FILE_LOG) return true;
    return !looks_unwritten(disk, place, content) || has_later_batch(disk, place);
}

/* Rule 3: returns true if this slot may be damaged or replaced by an older one. */
static bool other_slot_does(struct sim_disk *disk, const struct place *place)
{
    if (kind_of(place->path) != FILE_SLOTS) return true;
    unsigned slot = (unsigned)(place->sector / SLOT_SECTORS);
    for (uint64_t i = 0; i < SLOT_SECTORS; i++) {
        if (sim_corruption_is_unreadable(disk, place->path, (1 - slot) * SLOT_SECTORS + i)) return false;
    }
    uint64_t other = slot_generation(disk, place->path, 1 - slot);
    return other != 0 && other >= slot_generation(disk, place->path, slot);
}

static bool may_read_so(struct sim_disk *disk, const struct place *place, const uint8_t *content)
{
    return leaves_evidence(disk, place, content) && other_slot_does(disk, place);
}

static void now_suspect(struct sim_keeper *keeper, unsigned number)
{
    struct sim_cluster *cluster = keeper->cluster;
    keeper->nodes[number].suspect = true;
    keeper->nodes[number].starts = cluster->nodes[number].starts;
    cluster->nodes[number].corrupt = true;
    sim_checker_corrupt(&cluster->checker, number, 1, true);
    if (!sim_event_scheduled(&keeper->look)) {
        sim_world_schedule(cluster->world, &keeper->look, cluster->world->now + LOOK_EVERY);
    }
}

/* ---- where ---- */

struct file_list {
    char paths[FILES_MAX][SIM_KEEPER_PATH_BYTES];
    unsigned count;
    enum file_kind kind;
};

static void list_file(void *user, const char *path)
{
    struct file_list *list = user;
    if (kind_of(path) != list->kind || list->count == FILES_MAX || strlen(path) >= SIM_KEEPER_PATH_BYTES) return;
    strcpy(list->paths[list->count++], path);
}

unsigned sim_keeper_segments(const struct sim_keeper *keeper, unsigned node)
{
    const struct sim_disk *disk = &keeper->cluster->nodes[node].disk;
    struct file_list list = {.kind = FILE_LOG};
    sim_disk_each_file(disk, LOG_DIRECTORY, list_file, &list);
    unsigned count = 0;
    for (unsigned i = 0; i < list.count; i++) {
        struct wal_file file;
        count += wal_segment_name_parse(name_of(list.paths[i]), &file) && !is_given_up(disk, file) &&
                 sim_checker_segment_begun(disk, list.paths[i]);
    }
    return count;
}

static bool any_place_in(struct sim_keeper *keeper, unsigned node, enum file_kind kind, struct place *out)
{
    struct random *random = &keeper->random;
    const struct sim_disk *disk = disk_of(keeper, node);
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
    if (kind == FILE_SLOTS) out->sector = out->sector / SLOT_SECTORS * SLOT_SECTORS; /* the part that matters */
    return true;
}

static bool any_place(struct sim_keeper *keeper, unsigned node, struct place *out)
{
    static const enum file_kind kinds[] = {FILE_LOG, FILE_LOG, FILE_LOG, FILE_SLOTS, FILE_SNAPSHOT};
    return any_place_in(keeper, node, kinds[random_below(&keeper->random, ARRAY_COUNT(kinds))], out);
}

/* ---- at rest ---- */

static void flip_bit(struct random *random, uint8_t *content)
{
    uint8_t bit = (uint8_t)(1u << random_below(random, 8));
    content[random_below(random, SIM_SECTOR_BYTES)] ^= bit;
}

static void flip(struct random *random, uint8_t *content)
{
    unsigned bits = random_chance(random, 700) ? 1 : (unsigned)random_between(random, 2, 64);
    for (unsigned i = 0; i < bits; i++) flip_bit(random, content);
}

/* Records damage that is about to happen at this place. Does nothing and returns false if it isn't allowed. */
static bool account(struct sim_keeper *keeper, unsigned node, const struct place *place)
{
    if (is_harmless(keeper, node, place)) {
        keeper->harmless++;
        return true;
    }
    if (!may_be_suspect(keeper, node)) return false;
    now_suspect(keeper, node);
    if (strcmp(place->path, STATE_FILE) == 0) keeper->nodes[node].votes_lost = true;
    return true;
}

static void put(struct sim_keeper *keeper, unsigned node, const struct place *place, const uint8_t *content)
{
    struct sim_cluster *cluster = keeper->cluster;
    if (!account(keeper, node, place)) return;
    sim_corruption_write(disk_of(keeper, node), place->path, place->sector, content,
                         random_chance(&keeper->random, 500));
    sim_world_note(cluster->world, node, "disk: damage at %s, offset %llu", place->path,
                   (unsigned long long)place->sector * SIM_SECTOR_BYTES);
}

/* Damages one place, or a run of sectors from there. */
static bool corruption_at_rest(struct sim_keeper *keeper, unsigned node, enum sim_corruption kind)
{
    struct random *random = &keeper->random;
    struct sim_disk *disk = disk_of(keeper, node);
    struct place place, source;
    uint8_t content[SIM_SECTOR_BYTES];
    if (!any_place(keeper, node, &place)) return false;
    if (kind == SIM_CORRUPTION_MISPLACED && !any_place(keeper, node, &source)) return false;
    unsigned run = random_chance(random, 700) ? 1 : (unsigned)random_between(random, 2, 16);
    bool done = false;
    for (unsigned i = 0; i < run && sim_corruption_read(disk, place.path, place.sector, content); i++, place.sector++) {
        if (kind == SIM_CORRUPTION_FLIP) {
            flip(random, content);
        } else if (kind == SIM_CORRUPTION_ZERO) {
            memset(content, 0, sizeof content);
        } else if (kind == SIM_CORRUPTION_MISPLACED) {
            if (!sim_corruption_read(disk, source.path, source.sector++, content)) break;
        } else {
            memset(content, 0xff, sizeof content); /* an unreadable sector doesn't look unwritten */
        }
        if (!may_read_so(disk, &place, content)) continue;
        if (!is_harmless(keeper, node, &place) && !may_be_suspect(keeper, node)) continue;
        if (kind == SIM_CORRUPTION_UNREADABLE) {
            account(keeper, node, &place);
            sim_corruption_make_unreadable(disk, place.path, place.sector);
            sim_world_note(keeper->cluster->world, node, "disk: can't read %s, offset %llu", place.path,
                           (unsigned long long)place.sector * SIM_SECTOR_BYTES);
        } else {
            put(keeper, node, &place, content);
        }
        done = true;
    }
    return done;
}

static bool corruption_state(struct sim_keeper *keeper, unsigned node)
{
    uint8_t content[SIM_SECTOR_BYTES];
    struct place place = {.path = STATE_FILE};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        place.sector = slot * SLOT_SECTORS;
        if (!sim_corruption_read(disk_of(keeper, node), place.path, place.sector, content)) return false;
        /* Changes a byte that the slot's checksum covers, and never restores the old content. */
        content[random_below(&keeper->random, SLOT_HEADER_BYTES)] ^= 0xa5;
        put(keeper, node, &place, content);
    }
    return true;
}

bool sim_keeper_corruption(struct sim_keeper *keeper, unsigned node, enum sim_corruption kind)
{
    bool done = false, at_rest = kind < SIM_CORRUPTION_LOST;
    if (is_settled(keeper, node) && (at_rest || may_be_suspect(keeper, node))) {
        if (kind == SIM_CORRUPTION_LOST) {
            done = keeper->nodes[node].lose_armed = true;
        } else if (kind == SIM_CORRUPTION_MISREAD) {
            done = keeper->nodes[node].misread_armed = true;
        } else if (kind == SIM_CORRUPTION_LOOK) {
            struct sim_disk *disk = disk_of(keeper, node);
            disk->fail_look_at = disk->counters.looks + random_between(&keeper->random, 1, LOOKS_AHEAD_MAX);
            keeper->cluster->nodes[node].may_fail = true;
            now_suspect(keeper, node);
            keeper->nodes[node].votes_lost = done = true;
        } else if (kind == SIM_CORRUPTION_STATE) {
            done = corruption_state(keeper, node);
        } else {
            for (unsigned i = 0; i < TRIES_MAX && !done; i++) done = corruption_at_rest(keeper, node, kind);
        }
    }
    if (done) {
        keeper->counts[kind]++;
    } else {
        keeper->rejected++;
    }
    return done;
}

/* ---- with a write, or a read ---- */

/* Makes the sync lose a sector. The sector may be written elsewhere instead. */
static void syncing(void *user, unsigned node, const char *path)
{
    struct sim_keeper *keeper = user;
    struct random *random = &keeper->random;
    struct sim_disk *disk = disk_of(keeper, node);
    struct place place, elsewhere;
    enum file_kind kind = kind_of(path);
    if (!keeper->nodes[node].lose_armed || (kind != FILE_SLOTS && kind != FILE_SNAPSHOT)) return;
    if (!may_be_suspect(keeper, node) || strlen(path) >= sizeof place.path) return;
    strcpy(place.path, path);
    uint64_t sectors = sim_corruption_sectors(disk, path);
    uint64_t first = random_below(random, sectors == 0 ? 1 : sectors), chosen = UINT64_MAX;
    for (uint64_t i = 0; i < sectors && chosen == UINT64_MAX; i++) {
        uint64_t sector = (first + i) % sectors;
        if (sim_corruption_is_unsynced(disk, path, sector)) chosen = sector;
    }
    if (chosen == UINT64_MAX) return;
    place.sector = chosen;
    if (kind == FILE_SLOTS) {
        /* The write of the second slot must not be lost: if a crash then interrupted the next save's first write, only
           an old save would be left. */
        if (chosen >= SLOT_SECTORS || slot_generation(disk, path, 1) == 0) return;
    }
    now_suspect(keeper, node);
    keeper->nodes[node].lose_armed = false;
    if (strcmp(path, STATE_FILE) == 0) keeper->nodes[node].votes_lost = true;
    uint8_t content[SIM_SECTOR_BYTES];
    sim_corruption_read_cached(disk, path, chosen, content);
    sim_corruption_lose(disk, path, chosen);
    sim_world_note(keeper->cluster->world, node, "disk: the write of %s, offset %llu, gets lost", path,
                   (unsigned long long)chosen * SIM_SECTOR_BYTES);
    if (random_chance(random, 500) && any_place(keeper, node, &elsewhere) && may_read_so(disk, &elsewhere, content)) {
        put(keeper, node, &elsewhere, content);
    }
}

/* Replaces a sector of the bytes that were read by another one. */
static void reading(void *user, unsigned node, const char *path, uint64_t offset, uint8_t *data, size_t size)
{
    struct sim_keeper *keeper = user;
    struct sim_disk *disk = disk_of(keeper, node);
    struct place place, source;
    uint8_t content[SIM_SECTOR_BYTES];
    if (!keeper->nodes[node].misread_armed || size < SIM_SECTOR_BYTES || kind_of(path) == FILE_OTHER) return;
    if (strlen(path) >= sizeof place.path || !may_be_suspect(keeper, node)) return;
    if (!random_chance(&keeper->random, 300) || !any_place(keeper, node, &source)) return;
    strcpy(place.path, path);
    uint64_t within = random_below(&keeper->random, size / SIM_SECTOR_BYTES);
    place.sector = offset / SIM_SECTOR_BYTES + within;
    if (!sim_corruption_read(disk, source.path, source.sector, content) || !may_read_so(disk, &place, content)) return;
    now_suspect(keeper, node);
    keeper->nodes[node].misread_armed = false;
    if (strcmp(path, STATE_FILE) == 0) keeper->nodes[node].votes_lost = true;
    memcpy(data + within * SIM_SECTOR_BYTES, content, SIM_SECTOR_BYTES);
    sim_world_note(keeper->cluster->world, node, "disk: reads %s, offset %llu, in the place of %s, offset %llu",
                   source.path, (unsigned long long)source.sector * SIM_SECTOR_BYTES, path,
                   (unsigned long long)place.sector * SIM_SECTOR_BYTES);
}

static const struct sim_disk_hooks hooks = {.reading = reading, .syncing = syncing};

/* ---- operator ---- */

static void begin_anew(struct sim_keeper *keeper, unsigned number)
{
    struct sim_cluster *cluster = keeper->cluster;
    struct sim_node *node = &cluster->nodes[number];
    sim_disk_wipe(&node->disk);
    if (keeper->photo_of == number) keeper->photo_of = SIM_NODES_MAX;
    /* If the node had founded the cluster alone, it would found another one. So its operator starts it with --join. */
    if (cluster->config.member.members.count == 1 && cluster->node_count > 1) node->joins = true;
    if (node->joins) sim_checker_new_node(&cluster->checker, number);
}

void sim_keeper_new_node(struct sim_keeper *keeper, unsigned number)
{
    struct sim_node *node = &keeper->cluster->nodes[number];
    node->joins = true;
    begin_anew(keeper, number);
    keeper->nodes[number] = (struct sim_keeper_node){.had_nothing = true};
    node->absent = node->stay_down = node->corrupt = node->beyond_repair = false;
    node->has_token = node->locked_out = false;
}

bool sim_keeper_can_spare(const struct sim_keeper *keeper, unsigned number, unsigned voters)
{
    return suspects(keeper) - keeper->nodes[number].suspect <= (voters - 1) / 2;
}

void sim_keeper_forget(struct sim_keeper *keeper, unsigned number)
{
    keeper->nodes[number] = (struct sim_keeper_node){.suspect = false};
    keeper->cluster->nodes[number].absent = keeper->cluster->nodes[number].stay_down = true;
}

static void wipe(struct sim_keeper *keeper, unsigned number, time_ns down_for)
{
    struct sim_cluster *cluster = keeper->cluster;
    struct sim_node *node = &cluster->nodes[number];
    sim_cluster_crash(cluster, number, true, down_for);
    sim_world_note(cluster->world, number, "gets an empty disk");
    begin_anew(keeper, number);
    now_suspect(keeper, number);
    keeper->nodes[number].votes_lost = true;
    keeper->wipes++;
    if (!node->stay_down) {
        sim_world_schedule(cluster->world, &node->start, cluster->world->now + down_for);
    }
}

static bool all_others_are_well(const struct sim_keeper *keeper, unsigned number)
{
    if (!is_only_one(keeper, number)) return false;
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) {
        if (i != number && !is_absent(keeper, i) && !is_well(keeper, i)) return false;
    }
    return true;
}

bool sim_keeper_wipe(struct sim_keeper *keeper, unsigned number, time_ns down_for)
{
    if (!is_settled(keeper, number) || !may_be_suspect(keeper, number) || !all_others_are_well(keeper, number)) {
        keeper->rejected++;
        return false;
    }
    wipe(keeper, number, down_for);
    return true;
}

bool sim_keeper_replace(struct sim_keeper *keeper, unsigned number, time_ns down_for)
{
    bool joined = keeper->cluster->nodes[number].joins;
    keeper->cluster->nodes[number].joins = true;
    bool replaced = sim_keeper_wipe(keeper, number, down_for);
    if (!replaced) keeper->cluster->nodes[number].joins = joined;
    return replaced;
}

bool sim_keeper_reinstall(struct sim_keeper *keeper, unsigned number)
{
    struct sim_cluster *cluster = keeper->cluster;
    bool is_new = !keeper->nodes[number].suspect && !cluster->checker.nodes[number].known;
    bool is_lost = keeper->nodes[number].votes_lost && suspects(keeper) <= limit_of(keeper);
    if (keeper->ruined || !(is_new || is_lost || (keeper->ended && suspects(keeper) == keeper->nodes[number].suspect)))
        return false;

    cluster->nodes[number].joins = true;
    if (is_new) {
        sim_cluster_crash(cluster, number, true, 0);
        begin_anew(keeper, number);
    } else {
        wipe(keeper, number, 0);
    }
    return true;
}

/* Returns true if all other nodes durably know the newest life of this node, and that life isn't `incarnation`. */
static bool all_others_know(struct sim_keeper *keeper, unsigned number, uint64_t incarnation)
{
    struct raft_state own, other;
    if (!device_state(disk_of(keeper, number), &own) || own.incarnation == incarnation) return false;
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) {
        if (i == number || is_absent(keeper, i)) continue;
        if (!device_state(disk_of(keeper, i), &other)) return false;
        const struct incarnation_record *known = raft_state_peer_record(&other, own.member);
        if (known == NULL || known->incarnation != own.incarnation) return false;
    }
    return true;
}

static bool may_forget(struct sim_keeper *keeper, unsigned number)
{
    if (is_settled(keeper, number) && may_be_suspect(keeper, number) && all_others_are_well(keeper, number))
        return true;
    keeper->rejected++;
    return false;
}

static void has_forgotten(struct sim_keeper *keeper, unsigned number)
{
    now_suspect(keeper, number);
    keeper->nodes[number].votes_lost = true;
    keeper->nodes[number].life_forgotten = true;
}

bool sim_keeper_old_disk(struct sim_keeper *keeper, unsigned number, time_ns down_for)
{
    struct sim_cluster *cluster = keeper->cluster;
    struct sim_node *node = &cluster->nodes[number];
    struct raft_state photo;
    if (!may_forget(keeper, number)) return false;
    if (keeper->photo_of != number) {
        keeper->photo_of = number;
        sim_disk_copy(&keeper->photo, &node->disk, true);
        return false;
    }
    if (!device_state(&keeper->photo, &photo) || photo.cluster_id == 0) return false;
    bool known = all_others_know(keeper, number, photo.incarnation);
    if (!known && photo.stopped) return false; /* the old disk looks complete to the node */
    bool same_files = known && random_chance(&keeper->random, 500);
    sim_cluster_crash(cluster, number, true, down_for);
    sim_world_note(cluster->world, number, "gets its disk of an earlier time%s", same_files ? "" : ", copied");
    sim_disk_copy(&node->disk, &keeper->photo, same_files);
    has_forgotten(keeper, number);
    if (photo.stopped || same_files) sim_checker_old_disk(&cluster->checker, number);
    if (!node->stay_down) sim_world_schedule(cluster->world, &node->start, cluster->world->now + down_for);
    return true;
}

/* Nobody else has what a cluster of one has acknowledged. */
static void check_copy(struct sim_keeper *keeper, bool started)
{
    struct sim_cluster *cluster = keeper->cluster;
    const struct sim_node *copy = &cluster->nodes[cluster->node_count];
    if (!started) {
        if (!copy->disk.dead) sim_checker_violated(&cluster->checker, "a copy of the only node doesn't start");
        return;
    }
    const struct replog *log = server_replog(copy->server);
    raft_term term;
    uint32_t chain;
    struct replog_status status = replog_status(log);
    bool has = replog_entry_at(log, keeper->copied_index, &term, &chain) ? chain == keeper->copied_chain
                                                                         : status.raft.applied >= keeper->copied_index;
    if (!has) {
        sim_checker_violated(&cluster->checker, "a copy of the only node lacks entry %llu",
                             (unsigned long long)keeper->copied_index);
    }
}

static void run_copy(struct sim_copier *copier)
{
    struct sim_keeper *keeper = CONTAINER_OF(copier, struct sim_keeper, copier);
    struct sim_cluster *cluster = keeper->cluster;
    unsigned number = copier->node;
    struct raft_state state;
    if (cluster->node_count == 1) {
        check_copy(keeper, sim_cluster_run_copy(cluster, number, keeper->copy_duration));
        return;
    }
    if (!may_forget(keeper, number)) return;
    if (!device_state(disk_of(keeper, cluster->node_count), &state) || state.cluster_id == 0 || state.stopped) return;
    sim_cluster_run_copy(cluster, number, keeper->copy_duration);
    /* The original restarts at once, or when the copy has ended. */
    bool beside = random_chance(&keeper->random, 500);
    sim_cluster_crash(cluster, number, false, beside ? keeper->copy_duration / 50 : keeper->copy_duration);
    has_forgotten(keeper, number); /* the messages that the copy will send */
    sim_checker_copied(&cluster->checker, number, true);
}

bool sim_keeper_copy(struct sim_keeper *keeper, unsigned number, time_ns duration)
{
    struct sim_cluster *cluster = keeper->cluster;
    struct replog_status status;
    if (!sim_cluster_status(cluster, number, &status) || !sim_copier_begin(&keeper->copier, number)) return false;
    keeper->copy_duration = duration;
    keeper->copied_index = status.raft.applied;
    keeper->copied_chain = replog_applied_chain(server_replog(cluster->nodes[number].server));
    return true;
}

static void now_well(struct sim_keeper *keeper, unsigned number)
{
    struct sim_keeper_node *kept = &keeper->nodes[number];
    if (!kept->suspect) return;
    kept->life_forgotten = kept->suspect = kept->votes_lost = false;
    sim_checker_copied(&keeper->cluster->checker, number, false);
    keeper->cluster->nodes[number].corrupt = false;
    keeper->repaired++;
    sim_world_note(keeper->cluster->world, number, "is well again");
}

bool sim_keeper_trust(struct sim_keeper *keeper, unsigned number)
{
    struct replog_status status;
    if (!sim_cluster_status(keeper->cluster, number, &status) || status.raft.leader == 0) return false;
    if (api_vote_problem(&status) != NULL) return false;
    /* A node knows nothing of damage that came after its start. Only its next start finds that. */
    if (keeper->cluster->nodes[number].starts != keeper->nodes[number].starts) now_well(keeper, number);
    return true;
}

static void look_at(struct sim_keeper *keeper, unsigned number)
{
    struct sim_keeper_node *kept = &keeper->nodes[number];
    struct sim_node *node = &keeper->cluster->nodes[number];
    struct replog_status status;
    if (node->beyond_repair && node->state == SIM_NODE_DOWN && !keeper->ruined && keeper->cluster->voters >= 3 &&
        all_others_are_well(keeper, number)) {
        node->beyond_repair = false;
        wipe(keeper, number, (time_ns)random_below(&keeper->random, (uint64_t)OPERATOR_NS_MAX));
        return;
    }
    if (sim_cluster_is_copied(keeper->cluster, number)) return;
    if (!kept->suspect || node->starts == kept->starts || !sim_cluster_status(keeper->cluster, number, &status)) return;
    if (status.raft.recovering || kept->certain_start != node->starts) {
        kept->certain_start = status.raft.recovering ? 0 : node->starts;
        kept->certain_index = status.raft.durable_index;
        return;
    }
    if (status.raft.durable_index < keeper->cluster->checker.commit) return;
    /* Only the next batch records that the member is certain. If it crashed before, it would be recovering again. */
    if (status.raft.durable_index == kept->certain_index) return;
    /* Another member that was away may be the only one that knows of a life that the node's files don't contain. Then
       the node would start recovering again (docs/RECOVERY.md). */
    if (kept->life_forgotten && !all_others_know(keeper, number, 0)) return;
    const struct configuration *members = sim_cluster_members(keeper->cluster);
    const struct configured_member *member = configuration_find(members, status.self);
    if (member == NULL || member->role != MEMBER_VOTER || member->replaces != 0) return;
    now_well(keeper, number);
}

static void look_event(struct sim_event *event)
{
    struct sim_keeper *keeper = CONTAINER_OF(event, struct sim_keeper, look);
    bool joined = all_have_joined(keeper);
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) {
        if (!is_absent(keeper, i)) look_at(keeper, i);
    }
    if (suspects(keeper) == 0 && joined) return;
    sim_world_schedule(keeper->cluster->world, &keeper->look, keeper->cluster->world->now + LOOK_EVERY);
}

void sim_keeper_init(struct sim_keeper *keeper, struct sim_cluster *cluster)
{
    memset(keeper, 0, sizeof *keeper);
    keeper->cluster = cluster;
    keeper->look = (struct sim_event){.run = look_event, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(cluster->world, "keeper", 0, &keeper->random);
    sim_disk_init(&keeper->photo, cluster->world, SIM_NODES_MAX);
    keeper->photo_of = SIM_NODES_MAX;
    sim_copier_init(&keeper->copier, cluster, run_copy);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        cluster->nodes[i].disk.hooks = &hooks;
        cluster->nodes[i].disk.hooks_user = keeper;
    }
    sim_world_schedule(cluster->world, &keeper->look, cluster->world->now + LOOK_EVERY);
}

void sim_keeper_free(struct sim_keeper *keeper)
{
    sim_disk_free(&keeper->photo);
    sim_copier_free(&keeper->copier);
}

unsigned sim_keeper_spare(const struct sim_keeper *keeper)
{
    unsigned limit = limit_of(keeper), used = 0;
    /* The founding needs all members. */
    if (keeper->cluster->checker.commit == 0) return 0;
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) {
        if (is_absent(keeper, i)) continue;
        struct replog_status status;
        bool recovering = sim_cluster_status(keeper->cluster, i, &status) && status.raft.recovering;
        used += keeper->nodes[i].suspect;
        /* A member that lost its votes must hear from every other member, and so must a founder that came late. */
        if (keeper->nodes[i].votes_lost || (recovering && !keeper->nodes[i].suspect)) return 0;
    }
    return used < limit ? limit - used : 0;
}

/* ---- every copy ---- */

/* Returns true if the node is a founder that still waits for the others: it isn't a member yet, and hasn't lost its
   membership either. */
static bool has_nothing(const struct sim_disk *disk)
{
    struct raft_state state;
    if (sim_corruption_sectors(disk, STATE_FILE) == 0) return true;
    return device_state(disk, &state) && state.cluster_id == 0 && state.bootstrap_nonce != 0;
}

static void now_ruined(struct sim_keeper *keeper)
{
    keeper->ruined = true;
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) {
        /* A joiner that is still waiting doesn't read its files, so it can't know that they are corrupt. */
        const struct sim_node *node = &keeper->cluster->nodes[i];
        struct replog_status status;
        bool waits_to_join =
            node->joins && node->state == SIM_NODE_UP && !sim_cluster_status(keeper->cluster, i, &status);
        keeper->nodes[i].had_nothing = waits_to_join || has_nothing(disk_of(keeper, i));
    }
}

struct ruin {
    struct sim_keeper *keeper;
    unsigned node;
    unsigned per_mille;
    bool slots_too;
};

static void ruin_file(void *user, const char *path)
{
    struct ruin *ruin = user;
    struct random *random = &ruin->keeper->random;
    struct sim_disk *disk = disk_of(ruin->keeper, ruin->node);
    enum file_kind kind = kind_of(path);
    if (kind == FILE_OTHER || (kind == FILE_SLOTS && !ruin->slots_too)) return;
    uint64_t used = sim_corruption_used_sectors(disk, path);
    for (uint64_t sector = 0; sector < used; sector++) {
        uint8_t content[SIM_SECTOR_BYTES];
        if (!random_chance(random, ruin->per_mille) || !sim_corruption_read(disk, path, sector, content)) continue;
        flip_bit(random, content);
        sim_corruption_write(disk, path, sector, content, random_chance(random, 500));
    }
}

void sim_keeper_ruin(struct sim_keeper *keeper)
{
    static const unsigned chances[] = {3, 20, 200, 1000};
    struct random *random = &keeper->random;
    struct ruin ruin = {.keeper = keeper,
                        .per_mille = chances[random_below(random, ARRAY_COUNT(chances))],
                        .slots_too = random_chance(random, 400)};
    now_ruined(keeper);
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) {
        if (is_absent(keeper, i)) continue;
        ruin.node = i;
        now_suspect(keeper, i);
        keeper->cluster->nodes[i].complaint[0] = 0; /* earlier messages don't explain the new damage */
        sim_disk_each_file(disk_of(keeper, i), "/data/", ruin_file, &ruin);
        sim_world_note(keeper->cluster->world, i, "disk: damage in %u of 1000 sectors", ruin.per_mille);
        sim_cluster_crash(keeper->cluster, i, true, (time_ns)random_below(random, (uint64_t)OPERATOR_NS_MAX));
    }
}

const char *sim_keeper_complaint(const struct sim_keeper *keeper, unsigned node)
{
    const struct sim_node *said = &keeper->cluster->nodes[node];
    return said->complaint[0] == 0 && keeper->nodes[node].had_nothing ? said->waits_for : said->complaint;
}

void sim_keeper_end(struct sim_keeper *keeper)
{
    keeper->ended = true;
    if (suspects(keeper) > limit_of(keeper) && !keeper->ruined) now_ruined(keeper);
    for (unsigned i = 0; i < keeper->cluster->node_count; i++) {
        keeper->nodes[i].lose_armed = false;
        keeper->nodes[i].misread_armed = false;
    }
}
