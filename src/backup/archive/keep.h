/*
 * keep.h - what an archive keeps (--keep), and which files may therefore be removed. Pure.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_KEEP_H
#define CORACLE_BACKUP_ARCHIVE_KEEP_H

#include "backup/archive/change_file.h"

#define KEEP_SPANS_MAX 4u

/* A time such as "4w": four times a week. */
struct keep_span {
    uint64_t count, unit_ms;
};

/* Every moment of the first span is kept. For each further span, one full copy of each of its units is kept. */
struct keep {
    struct keep_span spans[KEEP_SPANS_MAX];
    uint32_t span_count;
};

/* Reads a list such as "7d,4w", with the units s, m, h, d and w. Returns false for anything else. */
bool keep_read(const char *text, struct keep *out);

/* Takes the copies that aren't needed any more from the head's list, and raises head->oldest. The newest copy always
   stays, and there is room for another one. After a leap of the clock, the copies don't age until a second one is made. */
void keep_apply(const struct keep *keep, uint64_t copy_interval_ms, struct change_head *head);

/*
 * Returns true if the file may be removed once a file with this head is in the archive. That stays true whatever is
 * written later, so an archiver that was paused removes nothing of worth. For this, a copy must not be listed after one
 * with a higher first_file.
 */
bool keep_is_obsolete(const struct change_head *head, const char *name);

#endif
