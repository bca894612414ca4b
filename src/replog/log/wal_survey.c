#include "replog/log/wal_survey.h"

#include <sys/param.h>

static enum wal_content survey_header(struct wal_survey *survey, uint64_t log_id, struct wal_file file,
                                      const uint8_t *block)
{
    struct wal_segment_header header;
    enum error error = wal_segment_header_decode(block, &header);
    if (error == ERR_NO_FILE) return WAL_CONTENT_BLANK;
    if (error != ERR_OK) return wal_block_is_partial(file.number, block) ? WAL_CONTENT_TORN : WAL_CONTENT_FOREIGN;
    if (wal_segment_header_is_stale(&header, log_id, file)) return WAL_CONTENT_BLANK;

    bool is_own =
        header.log_id == log_id && header.file.number == file.number && header.file.created_as == file.created_as;
    if (!is_own && header.log_id == log_id) survey->misplaced_number = header.file.number;
    return is_own ? WAL_CONTENT_WRITTEN : WAL_CONTENT_FOREIGN;
}

static enum wal_content block_content(uint64_t log_id, struct wal_file file, uint32_t number, const uint8_t *block)
{
    static const enum wal_content contents[] = {[WAL_BLOCK_UNWRITTEN] = WAL_CONTENT_BLANK,
                                                [WAL_BLOCK_PARTIAL] = WAL_CONTENT_TORN,
                                                [WAL_BLOCK_CORRUPT] = WAL_CONTENT_FOREIGN,
                                                [WAL_BLOCK_GOOD] = WAL_CONTENT_WRITTEN};
    struct wal_block_header header;
    return contents[wal_block_verify(log_id, file, number, block, &header)];
}

void wal_survey_feed(struct wal_survey *survey, uint64_t log_id, struct wal_file file, const uint8_t *data, size_t size)
{
    for (size_t at = 0; at + WAL_BLOCK_BYTES <= size; at += WAL_BLOCK_BYTES) {
        uint32_t number = (uint32_t)((survey->size_bytes + at) / WAL_BLOCK_BYTES);
        enum wal_content content = number == 0 ? survey_header(survey, log_id, file, data + at)
                                               : block_content(log_id, file, number, data + at);
        if (number == 0) survey->has_header = content > WAL_CONTENT_TORN;
        if (content > survey->content) survey->content = content;
    }
    survey->size_bytes += size;
}

void wal_spares_add(struct wal_spares *spares, uint64_t number, const struct wal_survey *survey)
{
    spares->newest_number = MAX(spares->newest_number, number);
    spares->misplaced_number_max = MAX(spares->misplaced_number_max, survey->misplaced_number);

    bool is_blank = survey->content == WAL_CONTENT_BLANK && survey->size_bytes >= WAL_SEGMENT_BYTES_MIN;
    if (is_blank && (spares->oldest_blank_number == 0 || number < spares->oldest_blank_number))
        spares->oldest_blank_number = number;
}

uint64_t wal_spares_find_lost_segment(const struct wal_spares *spares, uint64_t last_used)
{
    if (last_used == 0) return 0;
    if (spares->misplaced_number_max > last_used) return spares->misplaced_number_max;

    bool has_expected_spare = spares->oldest_blank_number == last_used + 1;
    return !has_expected_spare && spares->newest_number > last_used + 1 ? spares->newest_number - 1 : 0;
}
