#include "test/sim/faults/sim_fault_budget.h"

#include "api/api.h"
#include "base/check.h"
#include "replog/log/wal_format.h"
#include "test/sim/checks/sim_jumps.h"
#include "test/sim/faults/sim_files.h"
#include "test/sim/ports/sim_corruption.h"
#include "test/sim/ports/sim_keys.h"

#define RECOVERY_DELAY_NS_MAX (2 * TIME_NS_PER_S)
#define POLL_INTERVAL (200 * TIME_NS_PER_MS)
#define OPERATOR_NS_MAX (2 * TIME_NS_PER_S)
#define TRIES_MAX 20
/* The maximum number of read-only operations before the injected failure. Most of them happen at startup. */
#define READS_AHEAD_MAX 60
#define FILES_MAX 256
const char *sim_corruption_text(enum sim_corruption kind)
{
#define TEXT(name, text) text,
    static const char *const texts[] = {SIM_CORRUPTIONS(TEXT)};
#undef TEXT
    return texts[kind];
}

static struct sim_disk *disk_of(struct sim_fault_budget *budget, unsigned node)
{
    return &budget->cluster->nodes[node].disk;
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

static bool is_unavailable(const struct sim_budget_node *tracked)
{
    return tracked->suspect || tracked->was_copied || tracked->has_moved;
}

static unsigned unavailable(const struct sim_fault_budget *budget)
{
    unsigned count = 0;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) count += is_unavailable(&budget->nodes[i]);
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
    return !is_unavailable(&budget->nodes[number]) && sim_cluster_status(budget->cluster, number, &status) &&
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
    const char *host = budget->cluster->nodes[number].settings.peer_host; /* a join token's entry has no name yet */
    unsigned count = 0;
    for (uint32_t i = 0; members != NULL && i < members->count; i++)
        count += strcmp(members->items[i].peer_urls.items[0].host, host) == 0;
    return count <= 1;
}

/* Returns true if the configuration doesn't have the node's new name or address yet. If the node lost its identity now,
   its successor couldn't say which member it replaces. */
static bool is_being_relocated(const struct sim_fault_budget *budget, unsigned number)
{
    const struct sim_settings *settings = &budget->cluster->nodes[number].settings;
    const struct configured_member *entry = sim_cluster_entry(budget->cluster, number);
    if (entry == NULL || !configured_member_has_started(entry)) return false;
    return !sim_settings_match_address(settings, entry) || strcmp(entry->node_id, settings->name) != 0;
}

enum sim_member_condition sim_budget_condition(struct sim_fault_budget *budget, unsigned number)
{
    if (budget->nodes[number].suspect) return SIM_MEMBER_SUSPECT;
    if (budget->nodes[number].was_copied || !has_joined(budget, number)) return SIM_MEMBER_UNSURE;
    return budget->nodes[number].has_moved ? SIM_MEMBER_MOVED : SIM_MEMBER_INTACT;
}

/* Returns true if the cluster lists the node's address, and the node has saved that. Until then it claims its old one. */
static bool knows_own_address(struct sim_fault_budget *budget, unsigned number)
{
    struct raft_state state;
    return sim_cluster_lists_address(budget->cluster, number) &&
           sim_files_read_state(disk_of(budget, number), &state) &&
           sim_settings_match_address(&budget->cluster->nodes[number].settings,
                                      configuration_find(&state.members, state.member));
}

bool sim_budget_can_lose(const struct sim_fault_budget *budget, unsigned count)
{
    return unavailable(budget) + count <= limit_of(budget);
}

/* Rule 1. */
static bool may_be_suspect(struct sim_fault_budget *budget, unsigned node)
{
    if (!all_have_joined(budget) || is_absent(budget, node) || !is_listed_once(budget, node)) return false;
    if (is_being_relocated(budget, node)) return false;
    if (budget->rule == SIM_BUDGET_UNLIMITED && budget->cluster->voters > 1)
        return unavailable(budget) == suspects(budget);
    return budget->nodes[node].suspect || sim_budget_can_lose(budget, 1);
}

/* Returns true if only lagging peers need this sector. */
static bool is_harmless(const struct sim_fault_budget *budget, unsigned node, const struct sim_location *location)
{
    const struct sim_disk *disk = &budget->cluster->nodes[node].disk;
    /* A copy in progress may contain an older snapshot. It then needs the sector, and has no peer to fetch it from. */
    if (disk->copied && budget->cluster->node_count == 1) return false;
    if (budget->nodes[node].suspect) return false;
    /* A start verifies the spare. A running node might make it the current segment, with its corrupt block. */
    if (budget->cluster->nodes[node].state == SIM_NODE_DOWN && sim_files_is_spare(disk, location->path)) return true;
    return sim_files_sector_is_covered(disk, location);
}

/* Returns true if the member has been part of the cluster. */
static bool has_been_member(struct sim_fault_budget *budget, unsigned node)
{
    struct raft_state state;
    if (budget->nodes[node].suspect) return true; /* it has, but may have lost its state since */
    return budget->cluster->checker.commit > 0 && sim_files_read_state(disk_of(budget, node), &state) &&
           state.cluster_id != 0 && state.term > 0;
}

static bool is_content_allowed(struct sim_disk *disk, const struct sim_location *location, const uint8_t *content)
{
    struct sim_fault_budget *budget = disk->hooks_user;
    if (sim_files_leaves_evidence(disk, location, content) && sim_files_other_slot_suffices(disk, location))
        return true;
    sim_cluster_exempt(budget->cluster, SIM_EXEMPT_HIDDEN_LOSS);
    return false;
}

static void schedule_poll(struct sim_fault_budget *budget)
{
    struct sim_world *world = budget->cluster->world;
    if (!sim_event_scheduled(&budget->poll)) sim_world_schedule(world, &budget->poll, world->now + POLL_INTERVAL);
}

static void set_suspect_unharmed(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_cluster *cluster = budget->cluster;
    budget->nodes[number].suspect = true;
    budget->nodes[number].only_wiped = false;
    budget->nodes[number].starts = cluster->nodes[number].starts;
    cluster->nodes[number].corrupt = true;
    sim_checker_corrupt(&cluster->checker, number, 1, true);
    schedule_poll(budget);
}

static void set_suspect(struct sim_fault_budget *budget, unsigned number)
{
    set_suspect_unharmed(budget, number);
    budget->nodes[number].is_harmed = true;
}

bool sim_budget_has_all_data(const struct sim_fault_budget *budget, unsigned number)
{
    const struct sim_node *node = &budget->cluster->nodes[number];
    const struct sim_checker *checker = &budget->cluster->checker;
    const struct sim_checked_node *checked = &checker->nodes[number];
    if (node->stay_down || node->witness || budget->nodes[number].is_harmed) return false;
    return configuration_is_voter(&checker->newest_members, checked->self) &&
           checked->last.durable_index >= checker->commit;
}

/* ---- choosing a location ---- */

struct file_list {
    char paths[FILES_MAX][SIM_PATH_BYTES];
    unsigned count;
    enum sim_file_kind kind;
};

static void list_file(void *user, const char *path)
{
    struct file_list *list = user;
    if (sim_files_kind(path) != list->kind || list->count == FILES_MAX || strlen(path) >= SIM_PATH_BYTES) return;
    strcpy(list->paths[list->count++], path);
}

unsigned sim_budget_segment_count(const struct sim_fault_budget *budget, unsigned node)
{
    const struct sim_disk *disk = &budget->cluster->nodes[node].disk;
    struct file_list list = {.kind = SIM_FILE_LOG};
    sim_disk_each_file(disk, SIM_LOG_DIRECTORY, list_file, &list);
    unsigned count = 0;
    for (unsigned i = 0; i < list.count; i++) count += sim_files_segment_is_in_use(disk, list.paths[i]);
    return count;
}

static bool pick_location_in(struct sim_fault_budget *budget, unsigned node, enum sim_file_kind kind,
                             struct sim_location *out)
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
    if (kind == SIM_FILE_SLOTS) out->sector = out->sector / SIM_SLOT_SECTORS * SIM_SLOT_SECTORS;
    return true;
}

static bool pick_location(struct sim_fault_budget *budget, unsigned node, struct sim_location *out)
{
    static const enum sim_file_kind kinds[] = {SIM_FILE_LOG, SIM_FILE_LOG, SIM_FILE_LOG, SIM_FILE_SLOTS,
                                               SIM_FILE_SNAPSHOT};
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
static bool charge_budget(struct sim_fault_budget *budget, unsigned node, const struct sim_location *location)
{
    if (is_harmless(budget, node, location)) {
        budget->harmless++;
        return true;
    }
    if (!may_be_suspect(budget, node)) return false;
    set_suspect(budget, node);
    if (strcmp(location->path, SIM_STATE_FILE) == 0) budget->nodes[node].votes_lost = true;
    return true;
}

static void corrupt_sector(struct sim_fault_budget *budget, unsigned node, const struct sim_location *location,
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
    struct sim_location location, source;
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
    struct sim_location location = {.path = SIM_STATE_FILE};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        location.sector = slot * SIM_SLOT_SECTORS;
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

bool sim_budget_delete_file(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_node *node = &budget->cluster->nodes[number];
    if (node->state != SIM_NODE_UP || node->stopping || budget->nodes[number].suspect) return false;
    if (!has_been_member(budget, number)) return false;
    enum sim_file_kind kind = random_chance(&budget->random, 750) ? SIM_FILE_LOG : SIM_FILE_SNAPSHOT;
    struct sim_location location;
    if (!pick_location_in(budget, number, kind, &location)) return false;

    /* Any number of nodes may lose their spare, and none may report a missing file because of that. */
    if (sim_files_is_spare(&node->disk, location.path)) {
        sim_world_note(budget->cluster->world, number, "disk: the spare %s is deleted", location.path);
        sim_disk_unlink(&node->disk, location.path);
        return true;
    }
    if (!may_be_suspect(budget, number)) return false;

    set_suspect(budget, number);
    node->was_corrupted = true;
    sim_world_note(budget->cluster->world, number, "disk: %s is deleted", location.path);
    sim_disk_unlink(&node->disk, location.path);
    text_format(node->deleted_path, sizeof node->deleted_path, "%s", location.path);
    return true;
}

/* ---- corruption during a write or a read ---- */

/* Makes the sync lose a sector. The sector may be written elsewhere instead. */
static void syncing(void *user, unsigned node, const char *path)
{
    struct sim_fault_budget *budget = user;
    struct random *random = &budget->random;
    struct sim_disk *disk = disk_of(budget, node);
    struct sim_location location, elsewhere;
    enum sim_file_kind kind = sim_files_kind(path);
    if (!budget->nodes[node].lose_armed || (kind != SIM_FILE_SLOTS && kind != SIM_FILE_SNAPSHOT)) return;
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
    if (kind == SIM_FILE_SLOTS) {
        /* The write of the second slot must not be lost: if a crash then interrupted the next save's first write, only
           an old save would be left. */
        if (chosen >= SIM_SLOT_SECTORS || sim_files_slot_generation(disk, path, 1) == 0) return;
    }
    set_suspect(budget, node);
    budget->nodes[node].lose_armed = false;
    if (strcmp(path, SIM_STATE_FILE) == 0) budget->nodes[node].votes_lost = true;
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
    struct sim_location location, source;
    uint8_t content[SIM_SECTOR_BYTES];
    if (!budget->nodes[node].misread_armed || size < SIM_SECTOR_BYTES || sim_files_kind(path) == SIM_FILE_OTHER) return;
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
    if (strcmp(path, SIM_STATE_FILE) == 0) budget->nodes[node].votes_lost = true;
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
    node->seen = (struct sim_seen_fork){0};
    node->is_left_behind = false;
    if (budget->saved_disk_node == number) budget->saved_disk_node = SIM_NODES_MAX;
    /* A sole initial member would bootstrap a second cluster, so the operator starts it with --join. */
    if (cluster->config.member.members.count == 1 && cluster->node_count > 1) node->joins = true;
    /* The names of the initial members are their IDs, so a node with another name can only be a new member. */
    if (strcmp(node->settings.name, sim_settings_initial(number).name) != 0) node->joins = true;
    if (node->settings.list != SIM_LIST_INSTALLED) node->joins = true;
    node->settings.list = SIM_LIST_INSTALLED;
    if (node->joins) sim_checker_new_node(&cluster->checker, number);
}

void sim_budget_new_node(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_node *node = &budget->cluster->nodes[number];
    node->joins = true;
    reset_disk(budget, number);
    budget->nodes[number] = (struct sim_budget_node){.was_empty = true};
    node->absent = node->stay_down = node->corrupt = node->beyond_repair = false;
    node->has_token = false;
}

bool sim_budget_can_spare(const struct sim_fault_budget *budget, unsigned number, unsigned voters)
{
    return unavailable(budget) - is_unavailable(&budget->nodes[number]) <= (voters - 1) / 2;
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

/* Gives a wiped node its old segments, as if they were on a volume of their own. It then joins with an uncertain WAL. */
static void put_back_segments(struct sim_fault_budget *budget, unsigned number, const struct sim_disk *old)
{
    struct file_list list = {.kind = SIM_FILE_LOG};
    sim_disk_each_file(old, SIM_LOG_DIRECTORY, list_file, &list);
    for (unsigned i = 0; i < list.count; i++)
        sim_disk_copy_part(disk_of(budget, number), old, list.paths[i], 0, UINT64_MAX);
    sim_disk_sync_all(disk_of(budget, number));
    sim_world_note(budget->cluster->world, number, "disk: the old segments are left");
    budget->cluster->nodes[number].was_corrupted = true;
    budget->nodes[number].has_old_log = true;
}

void sim_budget_on_iteration(struct sim_fault_budget *budget, unsigned number)
{
    struct replog_status status;
    if (!budget->nodes[number].has_old_log || !sim_cluster_status(budget->cluster, number, &status)) return;
    if (status.raft.leader_commit == 0 || status.raft.last_index < status.raft.leader_commit) return;

    budget->nodes[number].has_old_log = false;
    sim_world_note(budget->cluster->world, number, "disk: background jobs are delayed");
    budget->cluster->nodes[number].queue.normal_held_until =
        budget->cluster->world->now + sim_up_to(&budget->random, RECOVERY_DELAY_NS_MAX);
}

bool sim_budget_replace(struct sim_fault_budget *budget, unsigned number, time_ns down_for)
{
    struct sim_disk old;
    sim_disk_init(&old, budget->cluster->world, SIM_NODES_MAX);
    bool keeps_log = random_chance(&budget->random, 500);
    if (keeps_log) sim_disk_copy(&old, disk_of(budget, number), false);

    bool joined = budget->cluster->nodes[number].joins;
    budget->cluster->nodes[number].joins = true;
    bool replaced = sim_budget_wipe(budget, number, down_for);
    if (!replaced) budget->cluster->nodes[number].joins = joined;
    if (replaced && keeps_log) put_back_segments(budget, number, &old);
    sim_disk_free(&old);
    return replaced;
}

/* Returns true if the configuration pins the key on the node's disk. */
static bool has_key(struct sim_fault_budget *budget, unsigned number)
{
    const struct configured_member *entry = sim_cluster_entry(budget->cluster, number);
    struct raft_state state;
    if (entry == NULL || !sim_files_read_state(disk_of(budget, number), &state)) return false;
    struct public_key key = sim_keys.public_of(&state.key);
    return public_key_equal(&entry->key, &key);
}

bool sim_budget_reinstall(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_cluster *cluster = budget->cluster;
    bool is_new = !budget->nodes[number].suspect && !cluster->checker.nodes[number].known;
    bool is_lost = budget->nodes[number].votes_lost && suspects(budget) <= limit_of(budget);
    bool can_spare = budget->ended && suspects(budget) == budget->nodes[number].suspect;
    bool missed_replacement = can_spare && sim_cluster_missed_replacement(cluster, number);
    if (budget->all_corrupt || !(is_new || is_lost || missed_replacement || (can_spare && !has_key(budget, number))))
        return false;

    if (!is_new)
        sim_cluster_exempt(cluster, missed_replacement ? SIM_EXEMPT_MISSED_REPLACEMENT : SIM_EXEMPT_UNUSABLE_DIRECTORY);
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
    if (!sim_files_read_state(disk_of(budget, number), &own) || own.incarnation == incarnation) return false;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        if (i == number || is_absent(budget, i)) continue;
        if (!sim_files_read_state(disk_of(budget, i), &other)) return false;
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

/* Leaves the last file of this kind in `out`, not counting a spare. Changes nothing if there is none. */
static void find_last_file(const struct sim_disk *disk, enum sim_file_kind kind, char out[static SIM_PATH_BYTES])
{
    struct file_list list = {.kind = kind};
    sim_disk_each_file(disk, "/data/", list_file, &list);
    for (unsigned i = 0; i < list.count; i++) {
        if (kind != SIM_FILE_LOG || sim_files_segment_is_in_use(disk, list.paths[i])) strcpy(out, list.paths[i]);
    }
}

bool sim_budget_lose_file(struct sim_fault_budget *budget, unsigned number)
{
    if (!is_healthy(budget, number) || !sim_budget_can_lose(budget, 1) || !may_lose_state(budget, number)) return false;

    sim_cluster_crash(budget->cluster, number, true, 0);
    char path[SIM_PATH_BYTES] = SIM_LOG_DIRECTORY "metadata";
    uint64_t choice = random_below(&budget->random, 3);
    if (choice > 0) find_last_file(disk_of(budget, number), choice == 1 ? SIM_FILE_LOG : SIM_FILE_SNAPSHOT, path);

    sim_world_note(budget->cluster->world, number, "disk: %s is lost", path);
    sim_disk_unlink(disk_of(budget, number), path);
    sim_disk_sync_all(disk_of(budget, number));
    set_suspect(budget, number);
    budget->cluster->nodes[number].was_corrupted = true;
    return true;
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
    if (!sim_files_read_state(&budget->saved_disk, &saved_disk) || saved_disk.cluster_id == 0) return false;
    bool known = others_know_incarnation(budget, number, saved_disk.incarnation);
    if (!known && saved_disk.stopped) {
        sim_cluster_exempt(cluster, SIM_EXEMPT_HIDDEN_LOSS);
        return false;
    }
    bool same_files = known && random_chance(&budget->random, 500);
    sim_cluster_crash(cluster, number, true, down_for);
    sim_world_note(cluster->world, number, "disk rolled back%s", same_files ? "" : ", copied");
    sim_disk_copy(&node->disk, &budget->saved_disk, same_files);
    set_state_lost(budget, number);
    if (saved_disk.stopped || same_files) sim_checker_stale_disk(&cluster->checker, number);
    if (!node->stay_down) sim_world_schedule(cluster->world, &node->start, cluster->world->now + down_for);
    return true;
}

void sim_budget_copy_all(struct sim_fault_budget *budget, bool power_loss, time_ns down_for)
{
    struct sim_cluster *cluster = budget->cluster;
    if (unavailable(budget) > 0 || !all_have_joined(budget) || cluster->checker.commit == 0) return;
    /* A copy of a sole voter doesn't start if its settings list other members. */
    if (cluster->voters == 1 && cluster->node_count > 1) return;

    budget->saved_disk_node = SIM_NODES_MAX;
    sim_jumps_expect(cluster);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (node->absent) continue;
        sim_cluster_crash(cluster, i, power_loss, down_for);
        sim_world_note(cluster->world, i, "directory copied to new storage");
        sim_disk_copy(&budget->saved_disk, &node->disk, false);
        sim_disk_copy(&node->disk, &budget->saved_disk, false);
        sim_checker_corrupt(&cluster->checker, i, 0, false); /* it may enter recovery, but must have everything */
        budget->nodes[i].was_copied = true;
        budget->nodes[i].starts = node->starts;
    }
    schedule_poll(budget);
}

void sim_budget_moved(struct sim_fault_budget *budget, unsigned number)
{
    budget->nodes[number].has_moved = true;
    schedule_poll(budget);
}

static void set_healthy(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_budget_node *tracked = &budget->nodes[number];
    if (!tracked->suspect && !tracked->was_copied) return;
    tracked->is_harmed = false;
    tracked->incarnation_lost = tracked->suspect = tracked->votes_lost = tracked->was_copied = false;
    budget->cluster->nodes[number].corrupt = budget->cluster->nodes[number].beyond_repair = false;
    budget->repaired++;
    sim_world_note(budget->cluster->world, number, "is healthy again");
}

bool sim_budget_trust_readiness(struct sim_fault_budget *budget, unsigned number)
{
    struct replog_status status;
    if (!sim_cluster_status(budget->cluster, number, &status) || status.raft.leader == 0) return false;
    if (api_vote_problem(&status) != NULL) return false;
    /* Readiness says nothing about corruption: a node may detect it only at its next start. */
    if (budget->nodes[number].only_wiped) set_healthy(budget, number);
    return true;
}

/* Returns true if the node has lost its identity, and its settings list only members that have been removed. It must
   report that it waits for them, since that is where the operator reads the advice to use --join. */
static bool awaits_removed_members(const struct sim_fault_budget *budget, unsigned number)
{
    const struct sim_cluster *cluster = budget->cluster;
    if (!budget->nodes[number].votes_lost || cluster->nodes[number].joins) return false;
    for (unsigned i = 0; i < cluster->config.member.members.count; i++) {
        if (i != number && !is_absent(budget, i)) return false;
    }
    enum obstacle_reason reason = sim_node_obstacle(&cluster->nodes[number]).reason;
    return reason == OBSTACLE_BOOTSTRAPPING || reason == OBSTACLE_STATE_LOST;
}

static void poll_node(struct sim_fault_budget *budget, unsigned number)
{
    struct sim_budget_node *tracked = &budget->nodes[number];
    struct sim_node *node = &budget->cluster->nodes[number];
    struct replog_status status;
    if (node->beyond_repair && node->state == SIM_NODE_DOWN && !budget->all_corrupt && budget->cluster->voters >= 3 &&
        others_are_healthy(budget, number) && !budget->cluster->operators_wait) {
        sim_cluster_exempt(budget->cluster, SIM_EXEMPT_UNUSABLE_DIRECTORY);
        node->beyond_repair = false;
        wipe_node(budget, number, (time_ns)random_below(&budget->random, (uint64_t)OPERATOR_NS_MAX));
        return;
    }
    if (!budget->all_corrupt && !budget->cluster->operators_wait && awaits_removed_members(budget, number)) {
        sim_cluster_exempt(budget->cluster, SIM_EXEMPT_MISSED_REPLACEMENT);
        node->joins = true;
        wipe_node(budget, number, 0);
        return;
    }
    /* 'Files were deleted' in the troubleshooting guide. The operator takes a few seconds. */
    bool lacks_files = sim_cluster_status(budget->cluster, number, &status) && status.lacks_files;
    if (lacks_files && !node->stopping && !budget->cluster->operators_wait && random_chance(&budget->random, 100)) {
        sim_cluster_stop(budget->cluster, number, 0);
        return;
    }
    if (tracked->has_moved && knows_own_address(budget, number)) tracked->has_moved = false;
    if (!tracked->suspect && !tracked->was_copied) return;
    if (node->starts == tracked->starts || !sim_cluster_status(budget->cluster, number, &status)) return;
    if (status.recovering || status.raft.durable_index < budget->cluster->checker.commit) return;
    /* A member that was down may be the only one that knows of an incarnation missing from the node's files. The node
       would then reenter recovery (docs/design/recovery.md). */
    if (tracked->incarnation_lost && !others_know_incarnation(budget, number, 0)) return;
    const struct configuration *members = sim_cluster_members(budget->cluster);
    const struct configured_member *member = configuration_find(members, status.self);
    if (tracked->suspect && (member == NULL || member->role != MEMBER_VOTER || member->replaces != 0)) return;
    set_healthy(budget, number);
}

static void on_poll(struct sim_event *event)
{
    struct sim_fault_budget *budget = CONTAINER_OF(event, struct sim_fault_budget, poll);
    bool joined = all_have_joined(budget);
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        /* After a fork, the run itself empties and starts the old members, one by one. */
        if (!is_absent(budget, i) && !budget->cluster->nodes[i].is_left_behind) poll_node(budget, i);
    }
    if (unavailable(budget) > 0 || !joined) schedule_poll(budget);
}

void sim_budget_init(struct sim_fault_budget *budget, struct sim_cluster *cluster)
{
    memset(budget, 0, sizeof *budget);
    budget->cluster = cluster;
    budget->poll = (struct sim_event){.run = on_poll, .kind = SIM_EVENT_NEMESIS, .process = SIM_NO_PROCESS};
    sim_world_random(cluster->world, "keeper", 0, &budget->random);
    sim_disk_init(&budget->saved_disk, cluster->world, SIM_NODES_MAX);
    budget->saved_disk_node = SIM_NODES_MAX;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        cluster->nodes[i].disk.hooks = &hooks;
        cluster->nodes[i].disk.hooks_user = budget;
    }
    sim_world_schedule(cluster->world, &budget->poll, cluster->world->now + POLL_INTERVAL);
}

void sim_budget_free(struct sim_fault_budget *budget)
{
    sim_disk_free(&budget->saved_disk);
}

unsigned sim_budget_remaining(const struct sim_fault_budget *budget)
{
    unsigned limit = limit_of(budget), used = 0;
    /* Bootstrap needs all initial members. */
    if (budget->cluster->checker.commit == 0) return 0;
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        if (is_absent(budget, i)) continue;
        struct replog_status status;
        struct raft_state state;
        bool recovering = sim_cluster_status(budget->cluster, i, &status)
                              ? status.raft.recovering
                              : sim_files_read_state(&budget->cluster->nodes[i].disk, &state) && state.recovering;
        bool awaits_bootstrap = !budget->cluster->nodes[i].joins && !budget->cluster->checker.nodes[i].known;
        used += is_unavailable(&budget->nodes[i]);
        /* A member that lost its vote must hear from every other member, and so must a late initial member. */
        bool is_unsure = budget->nodes[i].was_copied || awaits_bootstrap || (recovering && !budget->nodes[i].suspect);
        if (budget->nodes[i].votes_lost || is_unsure) {
            sim_cluster_exempt(budget->cluster, SIM_EXEMPT_UNKNOWN_VOTES);
            return 0;
        }
    }
    return used < limit ? limit - used : 0;
}

/* ---- corrupting all replicas ---- */

/* Returns true if the node has no state yet, waits for the bootstrap, or waits to rejoin after losing its identity. */
static bool is_in_no_cluster(const struct sim_disk *disk)
{
    struct raft_state state;
    if (sim_corruption_sectors(disk, SIM_STATE_FILE) == 0) return true;
    return sim_files_read_state(disk, &state) && state.cluster_id == 0;
}

static void set_all_corrupt(struct sim_fault_budget *budget)
{
    budget->all_corrupt = true;
    sim_cluster_exempt(budget->cluster, SIM_EXEMPT_LOST_MAJORITY);
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        /* A joiner that is still waiting doesn't read its files, so it can't know that they are corrupt. */
        const struct sim_node *node = &budget->cluster->nodes[i];
        struct replog_status status;
        bool waits_to_join =
            node->joins && node->state == SIM_NODE_UP && !sim_cluster_status(budget->cluster, i, &status);

        /* A node that has missed the bootstrap counts as wiped, and may not have caught up yet. So does one whose disk
           was rolled back or copied. It may halt with intact files, and then must name an obstacle instead. */
        struct raft_state state;
        bool is_recovering = sim_files_read_state(disk_of(budget, i), &state) && state.recovering;
        budget->nodes[i].was_recovering = is_recovering || sim_files_are_unused_live_copy(disk_of(budget, i));
        bool is_wiped = is_recovering && state.no_vote_before_term > 0;
        budget->nodes[i].was_empty = waits_to_join || is_wiped || is_in_no_cluster(disk_of(budget, i));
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
    enum sim_file_kind kind = sim_files_kind(path);
    if (kind == SIM_FILE_OTHER || (kind == SIM_FILE_SLOTS && !plan->slots_too)) return;
    bool is_needed = kind != SIM_FILE_LOG || sim_files_segment_is_in_use(disk, path);
    uint64_t used = sim_corruption_used_sectors(disk, path);
    for (uint64_t sector = 0; sector < used; sector++) {
        uint8_t content[SIM_SECTOR_BYTES];
        if (!random_chance(random, plan->per_mille) || !sim_corruption_read(disk, path, sector, content)) continue;
        plan->budget->nodes[plan->node].is_harmed |= is_needed;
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
        set_suspect_unharmed(budget, i);
        budget->cluster->nodes[i].corruption_log[0] = 0; /* earlier messages don't explain the new corruption */
        sim_disk_each_file(disk_of(budget, i), "/data/", corrupt_file, &plan);
        sim_world_note(budget->cluster->world, i, "disk: corruption in %u of 1000 sectors", plan.per_mille);
        sim_cluster_crash(budget->cluster, i, true, (time_ns)random_below(random, (uint64_t)OPERATOR_NS_MAX));
    }
}

void sim_budget_lose_majority(struct sim_fault_budget *budget)
{
    struct sim_cluster *cluster = budget->cluster;
    const struct configuration *members = sim_cluster_members(cluster);
    if (cluster->voters < 2 || unavailable(budget) > 0 || !all_have_joined(budget) || members == NULL) return;

    member_set left = MEMBERS_ALL;
    unsigned first = (unsigned)random_below(&budget->random, cluster->node_count);
    for (unsigned i = 0; i < cluster->node_count && configuration_is_quorum(members, left); i++) {
        unsigned number = (first + i) % cluster->node_count;
        struct sim_node *node = &cluster->nodes[number];
        if (!configuration_is_voter(members, cluster->checker.nodes[number].self)) continue;
        left &= ~configuration_set_of(members, cluster->checker.nodes[number].self);

        /* The machine is gone, or comes back empty. Empty initial members could bootstrap a second cluster if the
           survivors have all joined later. */
        node->stay_down = random_chance(&budget->random, 500);
        node->joins |=
            cluster->node_count > cluster->config.member.members.count || random_chance(&budget->random, 500);
        wipe_node(budget, number, (time_ns)random_below(&budget->random, (uint64_t)OPERATOR_NS_MAX));
    }
    set_all_corrupt(budget);
}

const char *sim_budget_halt_reason(const struct sim_fault_budget *budget, unsigned node)
{
    const struct sim_node *host = &budget->cluster->nodes[node];
    bool was_empty = budget->nodes[node].was_empty || budget->nodes[node].only_wiped;
    bool was_repaired = budget->nodes[node].was_recovering && host->only_catches_up;
    enum obstacle_reason reason = sim_node_obstacle(host).reason;
    bool waits = host->corruption_log[0] == 0 && (was_empty || was_repaired) && reason != OBSTACLE_NONE;
    return waits ? obstacle_sentence(reason) : host->corruption_log;
}

void sim_budget_end(struct sim_fault_budget *budget)
{
    budget->ended = true;
    if (suspects(budget) > limit_of(budget) && !budget->all_corrupt) set_all_corrupt(budget);
    sim_budget_disarm(budget);
}

void sim_budget_reset(struct sim_fault_budget *budget)
{
    memset(budget->nodes, 0, sizeof budget->nodes);
    budget->ended = budget->all_corrupt = false;
    budget->rule = SIM_BUDGET_MINORITY;
    budget->saved_disk_node = SIM_NODES_MAX;
    schedule_poll(budget);
}

void sim_budget_disarm(struct sim_fault_budget *budget)
{
    for (unsigned i = 0; i < budget->cluster->node_count; i++) {
        budget->nodes[i].lose_armed = false;
        budget->nodes[i].misread_armed = false;
    }
}
