#include "backup/archive/scratch_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/crc32c.h"

const char *scratch_directory(void)
{
    const char *directory = getenv("TMPDIR");
    return directory != NULL && directory[0] != '\0' ? directory : "/var/tmp";
}

static enum error fail_in_scratch_directory(char *text, const char *cause)
{
    return error_format(text, ERR_IO,
                        "can't write a temporary file in %.200s: %.300s; set TMPDIR to a directory with enough free "
                        "space for a base backup",
                        scratch_directory(), cause);
}

enum error scratch_file_open(struct scratch_file *file, char text[static ERROR_TEXT_BYTES])
{
    char name[4096];
    snprintf(name, sizeof name, "%s/coracle-copy-XXXXXX", scratch_directory());
    *file = (struct scratch_file){.writer.fd = mkostemp(name, O_CLOEXEC)};
    if (file->writer.fd < 0) return fail_in_scratch_directory(text, strerror(errno));

    unlink(name);
    snprintf(file->path, sizeof file->path, "/proc/self/fd/%d", file->writer.fd);
    if (access(file->path, R_OK | W_OK) == 0) return ERR_OK;
    error_format(text, ERR_IO, "%s: %s; base backups need /proc to be mounted", file->path, strerror(errno));
    scratch_file_close(file);
    return ERR_IO;
}

void scratch_file_close(struct scratch_file *file)
{
    close(file->writer.fd);
    file->writer.fd = -1;
}

enum error scratch_file_expect(struct scratch_file *file, uint64_t size_bytes, char text[static ERROR_TEXT_BYTES])
{
    char cause[ERROR_TEXT_BYTES];
    file->writer.expected_bytes = size_bytes;
    return space_writer_check(&file->writer, cause) == ERR_OK ? ERR_OK : fail_in_scratch_directory(text, cause);
}

enum error scratch_file_append(struct scratch_file *file, struct bytes data, char text[static ERROR_TEXT_BYTES])
{
    char cause[ERROR_TEXT_BYTES];
    file->crc = crc32c(file->crc, data.data, data.size);
    return space_writer_write(&file->writer, data, cause) == ERR_OK ? ERR_OK : fail_in_scratch_directory(text, cause);
}
