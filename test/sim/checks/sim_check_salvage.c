#include "test/sim/checks/sim_check_salvage.h"

#include <inttypes.h>

#include "backup/salvage/salvage.h"
#include "base/mem.h"
#include "base/probe.h"

/* The result of a salvage, loaded as a restored member would. */
struct salvaged {
    struct snapshot_header header;
    struct offline_log log;
    enum error load_error;
};

static bool load_chunk(void *user, const struct snapshot_header *header, const struct snapshot_chunk *chunk)
{
    struct salvaged *salvaged = user;
    if (chunk->type == SNAPSHOT_CHUNK_HEADER) {
        salvaged->header = *header;
        offline_log_open(&salvaged->log, &salvaged->header);
        salvaged->load_error = replog_load_begin(salvaged->log.replog, header);
    } else if (chunk->type == SNAPSHOT_CHUNK_END) {
        salvaged->load_error = replog_load_finish(salvaged->log.replog);
    } else {
        salvaged->load_error = replog_load_chunk(salvaged->log.replog, chunk->type, chunk->payload);
    }
    return salvaged->load_error == ERR_OK;
}

/* Reports a log that is called complete, but doesn't reach the entries that the member has acknowledged. */
static void check_end(const struct sim_stopped_node *node, const char *what, raft_term term, raft_index index)
{
    struct sim_checker *checker = node->checker;
    struct log_position acknowledged = sim_checker_acknowledged(checker, node->number);
    if (index >= acknowledged.index && term >= acknowledged.term) return;
    sim_checker_violated(checker,
                         "node-%u has acknowledged entry %" PRIu64 " of term %" PRIu64
                         ", but %s ends with entry %" PRIu64 " of term %" PRIu64 ", and reports no loss",
                         node->number + 1, acknowledged.index, acknowledged.term, what, index, term);
}

static bool has_only_crashed(const struct sim_stopped_node *node)
{
    const struct sim_checked_node *checked = &node->checker->nodes[node->number];
    return checked->durable_last > 0 && !checked->corrupt && !checked->was_recovering;
}

static void check_backup(const struct sim_stopped_node *node, const struct member_files *files, bool is_known)
{
    struct sim_checker *checker = node->checker;
    struct salvaged *salvaged = mem_alloc_zero(sizeof *salvaged);
    const struct snapshot_header *header = &salvaged->header;
    struct salvage_report report;
    char text[ERROR_TEXT_BYTES];
    enum error error = salvage_read(files, load_chunk, salvaged, NULL, &report, text);
    bool is_complete = error == ERR_OK && report.missing.size == 0;
    if (error == ERR_OK && !is_complete) PROBE(SALVAGE_REPORTS_LOSS);

    if (salvaged->load_error != ERR_OK) {
        sim_checker_violated(checker, "the salvage of node-%u can't be loaded: %s", node->number + 1,
                             error_text(salvaged->load_error));
    } else if (is_known && is_complete && !report.is_live_copy) {
        PROBE(SALVAGE_IS_COMPLETE);
        check_end(node, "its salvage", header->term, header->index);
        struct log_position last = {header->index, header->term, header->chain};
        /* The hash depends on the limits of the content scrub. A run draws them, and only a snapshot stores them. */
        if (!sim_checker_knows_state(checker, last, report.snapshot_index > 0 ? header->apply_hash : 0)) {
            sim_checker_violated(checker, "the salvage of node-%u has a state at entry %" PRIu64 " that no member had",
                                 node->number + 1, header->index);
        }
    } else if (is_known && !is_complete && has_only_crashed(node) && checker->nodes[node->number].base_index == 0) {
        sim_checker_failed(checker, SIM_FAILURE_OUTAGE,
                           "the salvage of node-%u reports a loss after a mere crash: %s%s", node->number + 1, text,
                           buffer_string(&report.missing));
    }
    if (salvaged->log.replog != NULL) replog_load_abort(salvaged->log.replog);
    offline_log_close(&salvaged->log);
    mem_free(salvaged);
    buffer_free(&report.missing);
}

static void check_log_end(const struct sim_stopped_node *node, const struct member_files *files)
{
    struct log_end end;
    char text[ERROR_TEXT_BYTES];
    enum error error = salvage_log_end(files, &end, NULL, text);
    if (error == ERR_OK) {
        check_end(node, "its log", end.term, end.index);
    } else if (error != ERR_NOT_READY && has_only_crashed(node)) {
        sim_checker_failed(node->checker, SIM_FAILURE_OUTAGE,
                           "the end of node-%u's log is unknown after a mere crash: %s", node->number + 1, text);
    }
}

void sim_check_salvage(const struct sim_stopped_node *node)
{
    struct sim_checker *checker = node->checker;
    struct sim_disk *disk = node->disk;
    const struct member_config *config = node->config;
    struct member_files files = {.disk = &disk->disk,
                                 .raft_state_file = config->raft_state_file,
                                 .log_directory = config->log_directory,
                                 .log_metadata_file = config->log_metadata_file,
                                 .snapshot_directory = config->snapshot_directory};
    struct sim_disk before = *disk;
    disk->hooks = NULL;
    disk->fail_read_at = 0;

    /* No file shows that a whole disk was rolled back. And the checker follows only one side of a fork. */
    bool is_known = !checker->nodes[node->number].stale_undetected && !checker->only_observes && !node->is_left_behind;
    check_backup(node, &files, is_known);
    if (is_known) check_log_end(node, &files);
    if (disk->counters.operations != before.counters.operations)
        sim_checker_violated(checker, "the salvage of node-%u has changed its files", node->number + 1);

    disk->hooks = before.hooks;
    disk->fail_read_at = before.fail_read_at;
    disk->counters = before.counters;
}
