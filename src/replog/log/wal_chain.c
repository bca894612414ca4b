#include "replog/log/wal_chain.h"

#include "base/check.h"
#include "base/mem.h"

void wal_chain_init(struct wal_chain *log_chain, struct log_position base)
{
    *log_chain = (struct wal_chain){.base = base, .anchor = base, .last = base};
}

void wal_chain_free(struct wal_chain *log_chain)
{
    mem_free(log_chain->links);
}

/* Returns the term and chain value of entry `index` in the verified log. `index` must be between anchor.index and
   last.index, inclusive. */
static struct log_position chain_position_at(const struct wal_chain *log_chain, raft_index index)
{
    CHECK(index >= log_chain->anchor.index && index <= log_chain->last.index);
    if (index == log_chain->anchor.index) return log_chain->anchor;
    const struct wal_chain_link *link =
        &log_chain->links[log_chain->links_begin + (index - log_chain->anchor.index - 1)];
    return (struct log_position){.index = index, .term = link->term, .chain = link->chain};
}

/* Truncates the verified log after `index`, which must be in [anchor, last]. */
static void chain_truncate_after(struct wal_chain *log_chain, raft_index index)
{
    log_chain->last = chain_position_at(log_chain, index);
    log_chain->links_end = log_chain->links_begin + (index - log_chain->anchor.index);
}

static void chain_append_entry(struct wal_chain *log_chain, const struct entry *entry)
{
    CHECK(entry_index(entry) == log_chain->last.index + 1);
    size_t count = log_chain->links_end - log_chain->links_begin;
    if (log_chain->links_end == log_chain->links_capacity && log_chain->links_begin > count) {
        memcpy(log_chain->links, log_chain->links + log_chain->links_begin, count * sizeof *log_chain->links);
        log_chain->links_begin = 0;
        log_chain->links_end = count;
    }
    MEM_GROW(log_chain->links, log_chain->links_end, log_chain->links_capacity);
    log_chain->links[log_chain->links_end++] =
        (struct wal_chain_link){.term = entry_term(entry), .chain = entry_chain(entry)};
    log_chain->last = (struct log_position){entry_index(entry), entry_term(entry), entry_chain(entry)};
}

static void raise_anchor(struct wal_chain *log_chain, raft_index commit)
{
    raft_index index = commit < log_chain->last.index ? commit : log_chain->last.index;
    if (index <= log_chain->anchor.index) return;
    struct log_position anchor = chain_position_at(log_chain, index);
    log_chain->links_begin += index - log_chain->anchor.index;
    log_chain->anchor = anchor;
}

static bool continues_side_branch(const struct wal_chain *log_chain, raft_index previous)
{
    return log_chain->branch == BRANCH_SUPERSEDED && log_chain->side.index == previous;
}

enum wal_chain_verdict wal_chain_check_header(struct wal_chain *log_chain, const struct wal_segment_header *header,
                                              const char **reason)
{
    struct log_position previous = {header->first_index - 1, header->previous_term, header->previous_chain};
    if (previous.index < log_chain->anchor.index) {
        log_chain->branch = BRANCH_BELOW_ANCHOR;
        log_chain->side = previous;
        return CHAIN_SIDE_BRANCH;
    }
    if (previous.index <= log_chain->last.index) {
        struct log_position ours = chain_position_at(log_chain, previous.index);
        if (ours.term == previous.term && ours.chain == previous.chain) {
            if (previous.index != log_chain->last.index) return CHAIN_TRUNCATES;
            log_chain->branch = BRANCH_VERIFIED;
            return CHAIN_APPENDS;
        }
    }
    if (continues_side_branch(log_chain, previous.index) && log_chain->side.term == previous.term &&
        log_chain->side.chain == previous.chain) {
        return CHAIN_SIDE_BRANCH;
    }
    *reason = previous.index > log_chain->last.index ? "preceding entries are missing"
                                                     : "its chain checksum doesn't match the preceding entry";
    return CHAIN_REJECTED;
}

static void advance_side_branch(struct wal_chain *log_chain, enum wal_chain_branch branch,
                                const struct wal_batch *batch)
{
    const struct entry *last = batch->entries[batch->entry_count - 1];
    log_chain->branch = branch;
    log_chain->side = (struct log_position){entry_index(last), entry_term(last), entry_chain(last)};
}

/* Appends the batch's entries, except the first `skip`, to the verified log, which must end directly before them. */
static void chain_append_batch(struct wal_chain *log_chain, const struct wal_batch *batch, uint32_t skip)
{
    for (uint32_t i = skip; i < batch->entry_count; i++) chain_append_entry(log_chain, batch->entries[i]);
    log_chain->branch = BRANCH_VERIFIED;
    raise_anchor(log_chain, batch->commit);
}

enum wal_chain_verdict wal_chain_apply_batch(struct wal_chain *log_chain, const struct wal_batch *batch,
                                             const char **reason)
{
    const struct entry *first = batch->entries[0];
    raft_index previous = batch->first_index - 1;
    struct log_position *anchor = &log_chain->anchor;

    if (previous >= anchor->index) {
        if (previous <= log_chain->last.index) {
            struct log_position ours = chain_position_at(log_chain, previous);
            if (entry_follows(first, ours.chain) && entry_term(first) >= ours.term) {
                bool truncates = previous < log_chain->last.index;
                chain_truncate_after(log_chain, previous);
                chain_append_batch(log_chain, batch, 0);
                return truncates ? CHAIN_TRUNCATES : CHAIN_APPENDS;
            }
        }
        if (continues_side_branch(log_chain, previous) && entry_follows(first, log_chain->side.chain)) {
            advance_side_branch(log_chain, BRANCH_SUPERSEDED, batch);
            return CHAIN_SIDE_BRANCH;
        }
        *reason = previous > log_chain->last.index ? "preceding entries are missing"
                                                   : "its chain checksum doesn't match the preceding entry";
        return CHAIN_REJECTED;
    }

    if (log_chain->branch != BRANCH_VERIFIED && log_chain->side.index == previous &&
        !entry_follows(first, log_chain->side.chain)) {
        *reason = "its chain checksum doesn't match the preceding entry";
        return CHAIN_REJECTED;
    }
    if (batch->last_index < anchor->index) {
        advance_side_branch(log_chain, BRANCH_BELOW_ANCHOR, batch);
        return CHAIN_SIDE_BRANCH;
    }
    const struct entry *ours = batch->entries[anchor->index - batch->first_index];
    if (entry_term(ours) == anchor->term && entry_chain(ours) == anchor->chain) {
        bool truncates = anchor->index < log_chain->last.index;
        if (truncates && batch->last_index == anchor->index) {
            /* The batch ends exactly at the anchor (the last committed entry), so it doesn't replace the verified
               entries after the anchor. */
            advance_side_branch(log_chain, BRANCH_BELOW_ANCHOR, batch);
            return CHAIN_SIDE_BRANCH;
        }
        chain_truncate_after(log_chain, anchor->index);
        chain_append_batch(log_chain, batch, (uint32_t)(anchor->index - batch->first_index) + 1);
        return truncates ? CHAIN_TRUNCATES : CHAIN_APPENDS;
    }
    if (log_chain->last.index == log_chain->base.index && entry_term(ours) != anchor->term) {
        advance_side_branch(log_chain, BRANCH_SUPERSEDED, batch);
        return CHAIN_SIDE_BRANCH;
    }
    *reason = log_chain->last.index == log_chain->base.index ? "it conflicts with the snapshot"
                                                             : "it conflicts with committed entries";
    return CHAIN_REJECTED;
}
