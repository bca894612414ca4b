#include "backup/archive/keep.h"

#include <stdlib.h>

#define COUNT_DIGITS_MAX 6u

bool keep_read(const char *text, struct keep *out)
{
    static const char units[] = "smhdw";
    static const uint64_t unit_s[] = {1, 60, 3600, 86400, 7 * 86400};
    for (out->span_count = 0; out->span_count < KEEP_SPANS_MAX;) {
        size_t digits = strspn(text, "0123456789");
        const char *unit = memchr(units, text[digits], sizeof units - 1);
        uint64_t count = strtoull(text, NULL, 10);
        if (digits == 0 || digits > COUNT_DIGITS_MAX || unit == NULL || count == 0) return false;
        out->spans[out->span_count++] = (struct keep_span){.count = count, .unit_ms = unit_s[unit - units] * 1000};
        text += digits + 1;
        if (text[0] != ',') return text[0] == '\0';
        text++;
    }
    return false;
}

/* Returns true if the copy is the first one of a day, a week or so that is still kept. */
static bool stands_for_unit(const struct keep *keep, const struct archive_copy *copy, const struct archive_copy *before,
                            uint64_t now_ms)
{
    for (uint32_t i = 1; i < keep->span_count; i++) {
        const struct keep_span *span = &keep->spans[i];
        bool is_first = before == NULL || before->made_ms / span->unit_ms != copy->made_ms / span->unit_ms;
        if (is_first && copy->made_ms + span->count * span->unit_ms > now_ms) return true;
    }
    return false;
}

/* Removes the copy that follows an older one of its line most closely. Its moments stay, but without its users. */
static void make_room(struct change_head *head)
{
    struct archive_copy *copies = head->copies;
    uint32_t chosen = 0;
    uint64_t closest_ms = UINT64_MAX;
    for (uint32_t i = 1; i + 1 < head->copy_count; i++) {
        bool is_covered = copies[i - 1].line == copies[i].line && copies[i - 1].first_file >= head->oldest;
        if (!is_covered || copies[i].made_ms - copies[i - 1].made_ms >= closest_ms) continue;
        closest_ms = copies[i].made_ms - copies[i - 1].made_ms;
        chosen = i;
    }
    head->copy_count--;
    memmove(copies + chosen, copies + chosen + 1, (head->copy_count - chosen) * sizeof *copies);
}

void keep_apply(const struct keep *keep, uint64_t copy_interval_ms, struct change_head *head)
{
    struct archive_copy *copies = head->copies;
    uint64_t now_ms = head->position.cut_ms, span_ms = keep->spans[0].count * keep->spans[0].unit_ms;
    if (head->copy_count > 0) {
        /* The last copy but one is at most two intervals old, unless the archiver was away or the clock is wrong. */
        uint64_t believed_ms = copies[head->copy_count > 1 ? head->copy_count - 2 : 0].listed_ms + 2 * copy_interval_ms;
        if (believed_ms < now_ms) now_ms = believed_ms;
    }
    uint32_t kept = 0;
    for (uint32_t i = 0; i < head->copy_count; i++) {
        /* The first moment that is kept needs the newest copy before it. */
        bool is_old = copies[i].listed_ms + span_ms <= now_ms;
        if (is_old && copies[i].first_file > head->oldest) head->oldest = copies[i].first_file;
    }
    for (uint32_t i = 0; i < head->copy_count; i++) {
        bool is_needed = copies[i].first_file >= head->oldest || i + 1 == head->copy_count;
        if (is_needed || stands_for_unit(keep, &copies[i], kept > 0 ? &copies[kept - 1] : NULL, now_ms)) {
            copies[kept++] = copies[i];
        }
    }
    head->copy_count = kept;
    if (kept == ARCHIVE_COPIES_MAX) make_room(head);
}

bool keep_is_obsolete(const struct change_head *head, const char *name)
{
    uint64_t changes = archive_name_number(ARCHIVE_CHANGES, name), end = archive_name_number(ARCHIVE_END, name);
    uint64_t copy = archive_name_number(ARCHIVE_COPY, name);
    if (changes != 0 || end != 0) return changes + end < head->oldest;
    if (copy == 0 || head->copy_count == 0 || copy >= head->copies[head->copy_count - 1].first_file) return false;
    for (uint32_t i = 0; i < head->copy_count; i++) {
        char listed[TARGET_NAME_BYTES];
        if (strcmp(archive_copy_name(&head->copies[i], listed), name) == 0) return false;
    }
    return true;
}
