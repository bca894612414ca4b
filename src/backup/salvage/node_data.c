#include "backup/salvage/node_data.h"

#include "node/data_dir.h"
#include "os/disk.h"

enum error node_data_read(const struct config *config, snapshot_chunk_consumer *consume, void *user,
                          const struct observer *observer, struct salvage_report *report,
                          char text[static ERROR_TEXT_BYTES])
{
    struct os_disk disk;
    os_disk_init(&disk);
    struct member_files files = data_dir_member_files(config, &disk.port);
    enum error error = salvage_read(&files, consume, user, observer, report, text);
    os_disk_destroy(&disk);
    return error;
}

enum error node_data_log_end(const struct config *config, struct log_end *out, struct configuration *members,
                             char text[static ERROR_TEXT_BYTES])
{
    if (data_dir_is_file_locked(config->lock_file))
        return error_format(text, ERR_LOCKED, "%.500s is in use by a node; stop it first", config->data_dir);

    struct os_disk disk;
    os_disk_init(&disk);
    struct member_files files = data_dir_member_files(config, &disk.port);
    enum error error = salvage_log_end(&files, out, members, text);
    os_disk_destroy(&disk);
    return error;
}
