/*
 * archive.h - reads the files of an archive, and checks them. change_file.h says what is in them.
 *
 * A call that fails writes a sentence to archive->text. ERR_DAMAGED means that a file was cut, changed or removed, and
 * the sentence names the file. All other errors are those of the target.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVE_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVE_H

#include "backup/archive/change_file.h"
#include "backup/observer.h"
#include "base/calendar.h"
#include "base/options.h"
#include "replog/snapshot/snapshot.h"

/* If the archiver didn't hear from the cluster for some time before a moment, changes of that time may be missing. Up
   to the first limit, the moment counts as exact. Up to the second one, as in an election, it comes with a warning. */
#define ARCHIVE_EXACT_MS 2000u
#define ARCHIVE_UNSEEN_MS_MAX 10000u

/* Readers don't name each of more damaged files. A forged number could make them look for a trillion. */
#define ARCHIVE_DAMAGE_MAX 1000u

#define ARCHIVE_KEY_ROW(key_file)                                                                                      \
    OPT_TEXT("key-file", (key_file), "PATH", "The key with which the archive is encrypted.")

struct archive {
    const char *place; /* borrowed */
    const struct observer *observer;
    struct target *target;
    /* Set by archive_find_newest: the highest number that a file is known to have had, and the newest file that is whole.
       Both numbers are 0 if the archive is empty. */
    uint64_t last_number;
    struct change_head newest;
    /* Set by archive_read. The records point into `content`. */
    struct change_head head;
    struct bytes records;
    struct buffer content;
    char missing[TARGET_NAME_BYTES]; /* the file of the last ERR_DAMAGED if it is missing; otherwise "" */
    char text[ERROR_TEXT_BYTES];
};

/* Returns true if `place` is in S3, or is a directory with files of an archive. */
bool archive_is_at(const char *place);

/* Uses no network. Returns NULL with the reason in `text`. */
struct archive *archive_open(const char *place, const struct target_options *options,
                             char text[static ERROR_TEXT_BYTES]);
/* Also finds the newest file. `key_file` and `observer` may be NULL; `place` and `observer` are borrowed. Returns NULL
   with the reason in `text`, also if the archive is empty. */
struct archive *archive_open_to_read(const char *place, const char *key_file, const struct observer *observer,
                                     char text[static ERROR_TEXT_BYTES]);
/* Accepts NULL. */
void archive_close(struct archive *archive);

/* ERR_DAMAGED if there are files, but none of the newest ones is whole. */
enum error archive_find_newest(struct archive *archive);
/* Reads a file of changes. If `previous` isn't NULL, the file must follow the one with that checksum. */
enum error archive_read(struct archive *archive, uint64_t number, const uint8_t *previous);
/* After ERR_DAMAGED: returns true if that is no damage, since an archiver has removed the file by --keep meanwhile. This lists the target, so don't ask for each of many files. */
bool archive_has_expired(const struct archive *archive);

/* A file without a name, in $TMPDIR or /var/tmp, so that no crash leaves it behind. */
struct scratch_file {
    int fd;
    char path[32]; /* opens the file again, in this process */
};
enum error scratch_file_open(struct scratch_file *file, char text[static ERROR_TEXT_BYTES]);
/* Computes the size and the checksum of the file. Returns false if it can't be read. */
bool scratch_file_sum_up(const struct scratch_file *file, struct archive_copy *out);

/* Fetches a full copy, and passes its chunks to `take`, unless that is NULL. If `take` returns false, the copy counts as
   damaged. */
enum error archive_read_copy(struct archive *archive, const struct archive_copy *copy, snapshot_taker *take,
                             void *user);

/* Returns the time since 1970. */
uint64_t archive_now_ms(void);
/* Writes the second of a time for people. Returns `out`. */
const char *archive_time(uint64_t time_ms, char out[static CALENDAR_TEXT_BYTES]);

#endif
