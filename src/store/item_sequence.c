#include "store/item_sequence.h"

/* Validates an item on its own, without regard to its neighbors. */
static bool item_is_valid(const struct item_sequence *sequence, const struct snapshot_item *item)
{
    if (item->mod_revision < 2 || item->mod_revision > sequence->revision) return false;
    if (item->is_deletion) return item->mod_revision >= sequence->compacted_revision;
    if (item->version < 1 || item->create_revision < 2) return false;
    return item->version == 1 ? item->create_revision == item->mod_revision
                              : item->create_revision <= item->mod_revision;
}

static bool item_is_previous_version(const struct item_sequence *sequence, const struct snapshot_item *older)
{
    const struct store_record_numbers *newer = &sequence->last;
    bool is_older = older->mod_revision != newer->mod_revision ? older->mod_revision < newer->mod_revision
                                                               : older->sub_revision < newer->sub_revision;
    /* Compaction removes a version that was written before the compacted revision, and superseded at or before it. */
    bool is_retained =
        newer->mod_revision > sequence->compacted_revision || older->mod_revision >= sequence->compacted_revision;
    if (!is_older || !is_retained) return false;

    bool newer_is_deletion = newer->version == 0;
    if (newer_is_deletion) return !older->is_deletion;
    if (older->is_deletion) return newer->version == 1;
    return newer->version - 1 == older->version && newer->create_revision == older->create_revision;
}

static bool item_is_next_key(const struct item_sequence *sequence, struct bytes last_key,
                             const struct snapshot_item *item)
{
    /* The comparison also rejects an empty key. */
    return item_sequence_may_end(sequence) && item->key.size <= STORE_KEY_BYTES_MAX &&
           bytes_compare(last_key, item->key) < 0;
}

bool item_sequence_add(struct item_sequence *sequence, struct bytes last_key, const struct snapshot_item *item)
{
    if (!item_is_valid(sequence, item)) return false;
    if (!(item->same_key ? item_is_previous_version(sequence, item) : item_is_next_key(sequence, last_key, item)))
        return false;

    sequence->last = (struct store_record_numbers){.create_revision = item->create_revision,
                                                   .mod_revision = item->mod_revision,
                                                   .version = item->version,
                                                   .lease = item->lease,
                                                   .sub_revision = item->sub_revision};
    return true;
}

bool item_sequence_may_end(const struct item_sequence *sequence)
{
    /* Either the key has no previous version, or that version has been compacted. */
    return sequence->last.version == 1 || sequence->last.mod_revision <= sequence->compacted_revision;
}
