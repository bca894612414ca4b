#include "replog/log/log_start.h"

#include "base/mem.h"
#include "replog/log/log_batch.h"

bool wal_header_allows_scan_start(uint64_t log_id, struct wal_file file, struct log_position base, const uint8_t *block,
                                  struct wal_segment_header *out)
{
    if (wal_segment_header_decode(block, out) != ERR_OK) return false;
    if (out->log_id != log_id || out->file.number != file.number || out->file.created_as != file.created_as)
        return false;
    if (out->uncertain) return false;
    if (out->first_index != base.index + 1) return out->first_index <= base.index;
    return out->previous_term == base.term && out->previous_chain == base.chain;
}

bool wal_first_batch_matches_header(const struct wal_segment_header *header, const uint8_t *data, size_t size)
{
    struct wal_batch_location location = {.log_id = header->log_id,
                                          .file = header->file,
                                          .offset = WAL_SEGMENT_HEADER_BYTES,
                                          .batch_number = header->first_batch_number};
    struct wal_batch batch = {0};
    uint64_t bad_offset;
    if (wal_batch_decode(&location, data, size, &batch.entries, &batch.entry_count, &bad_offset) != ERR_OK)
        return false;
    const struct entry *first = batch.entries[0];
    bool continues = entry_index(first) == header->first_index && entry_term(first) >= header->previous_term &&
                     entry_follows(first, header->previous_chain);
    wal_batch_free(&batch);
    return continues;
}
