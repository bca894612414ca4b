#include "replog/log/wal_survey.h"

#include <sys/param.h>

/* ---- the content of one file ---- */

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

/* ---- segments in use ---- */

/* Sums up the files that follow the segments in use. */
struct wal_spares {
    uint64_t newest_number, oldest_blank_number, misplaced_number_max;
};

static void wal_spares_add(struct wal_spares *spares, uint64_t number, const struct wal_survey *survey)
{
    spares->newest_number = MAX(spares->newest_number, number);
    spares->misplaced_number_max = MAX(spares->misplaced_number_max, survey->misplaced_number);

    bool is_blank = survey->content == WAL_CONTENT_BLANK && survey->size_bytes >= WAL_SEGMENT_BYTES_MIN;
    if (is_blank && (spares->oldest_blank_number == 0 || number < spares->oldest_blank_number))
        spares->oldest_blank_number = number;
}

/*
 * Returns the number of a segment after `last_used` that the spares show to have been in use, or 0. The metadata is then
 * outdated, and that segment is lost or misplaced. There are two kinds of evidence: a header of such a segment, and a
 * later file while the expected spare is gone. A spare is created only once its predecessor is in use.
 */
static uint64_t wal_spares_find_lost_segment(const struct wal_spares *spares, uint64_t last_used)
{
    if (last_used == 0) return 0;
    if (spares->misplaced_number_max > last_used) return spares->misplaced_number_max;

    bool has_expected_spare = spares->oldest_blank_number == last_used + 1;
    return !has_expected_spare && spares->newest_number > last_used + 1 ? spares->newest_number - 1 : 0;
}

/* A live copy's metadata may be newer than its segments. It can then list files that didn't exist yet when copying
   began, and one that was still the spare when it was copied. */
static enum error unlist_segments_newer_than_copy(const struct wal_listing *listing, struct wal_segments_in_use *in_use)
{
    uint32_t newest = listing->file_count - 1;
    struct wal_survey survey;
    enum error error = listing->survey(listing->user, newest, &survey);
    if (error != ERR_OK) return error;

    bool was_spare = !survey.has_header;
    if (was_spare) in_use->file_count--;
    in_use->last_listed = MIN(in_use->last_listed, listing->number_of(listing->user, newest) - was_spare);
    return ERR_OK;
}

static bool was_listed_early(const struct wal_metadata *metadata, uint64_t number, const struct wal_survey *survey)
{
    if (survey->has_header || survey->size_bytes < WAL_SEGMENT_BYTES_MIN) return false;
    if (number == metadata->last_segment) return true;

    /* An earlier file was no spare, but a crash may have torn its first write. */
    return survey->content == WAL_CONTENT_TORN || survey->content == WAL_CONTENT_WRITTEN;
}

/*
 * Release 0.8 listed a spare as soon as it was preallocated, and wrote a segment's header together with its first
 * batch. So the newest files in its metadata (may_list_spare) may have no header although nothing was lost. This takes
 * them off the list. It can't tell them from a segment that was overwritten with zeros, and neither could 0.8.
 *
 * Once no supported data directory has such metadata, this can go, and so can the scan's rules for segments without a
 * header.
 */
static enum error unlist_spares_of_release_0_8(const struct wal_listing *listing, struct wal_segments_in_use *in_use)
{
    for (uint32_t i = in_use->file_count; i-- > 0;) {
        uint64_t number = listing->number_of(listing->user, i);
        if (number != in_use->last_listed) continue;

        struct wal_survey survey;
        enum error error = listing->survey(listing->user, i, &survey);
        if (error != ERR_OK || !was_listed_early(listing->metadata, number, &survey)) return error;
        in_use->last_listed = number > listing->metadata->first_segment ? number - 1 : 0;
    }
    return ERR_OK;
}

/* Moves files from `in_use` to `spares`, newest first, until it reaches one that is listed or was written to. */
static enum error set_spares_aside(const struct wal_listing *listing, struct wal_segments_in_use *in_use,
                                   struct wal_spares *spares)
{
    for (; in_use->file_count > 0; in_use->file_count--) {
        uint64_t number = listing->number_of(listing->user, in_use->file_count - 1);
        if (number <= in_use->last_listed) break;

        struct wal_survey survey;
        enum error error = listing->survey(listing->user, in_use->file_count - 1, &survey);
        if (error != ERR_OK) return error;
        if (survey.content == WAL_CONTENT_WRITTEN) break;
        /* Without the metadata, any file with data may be a segment that is corrupt, or of another format version. */
        if (listing->is_metadata_lost && survey.content != WAL_CONTENT_BLANK) break;
        wal_spares_add(spares, number, &survey);
    }
    return ERR_OK;
}

/* Somebody may have put back outdated metadata, and harmed a segment that it doesn't list yet. */
static void list_lost_segment(const struct wal_listing *listing, const struct wal_spares *spares,
                              struct wal_segments_in_use *in_use)
{
    uint64_t last_file = in_use->file_count > 0 ? listing->number_of(listing->user, in_use->file_count - 1) : 0;
    uint64_t lost = wal_spares_find_lost_segment(spares, MAX(in_use->last_listed, last_file));
    if (lost == 0) return;

    in_use->last_listed = lost;
    while (in_use->file_count < listing->file_count && listing->number_of(listing->user, in_use->file_count) <= lost)
        in_use->file_count++;
}

enum error wal_find_segments_in_use(const struct wal_listing *listing, struct wal_segments_in_use *out)
{
    const struct wal_metadata *metadata = listing->metadata;
    *out = (struct wal_segments_in_use){.file_count = listing->file_count, .last_listed = metadata->last_segment};

    struct wal_spares spares = {0};
    enum error error = ERR_OK;
    if (listing->is_live_copy && listing->file_count > 0) error = unlist_segments_newer_than_copy(listing, out);
    if (error == ERR_OK && metadata->may_list_spare) error = unlist_spares_of_release_0_8(listing, out);
    if (error == ERR_OK) error = set_spares_aside(listing, out, &spares);
    if (error != ERR_OK) return error;

    /* A live copy may lack any new file, and a crash of release 0.8 may have left two unused ones. */
    bool has_one_spare_at_most = !listing->is_live_copy && !metadata->may_list_spare;
    if (has_one_spare_at_most && !listing->is_metadata_lost) list_lost_segment(listing, &spares, out);
    return ERR_OK;
}
