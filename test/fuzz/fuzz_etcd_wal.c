/* Reads any bytes as a log file of an etcd. Accepted entries must be numbered without gaps. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "etcd_files/etcd_wal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char text[ERROR_TEXT_BYTES];
    struct etcd_wal wal = {.entries = NULL};
    enum error error = etcd_wal_read(&wal, bytes_of(data, size), text);
    CHECK(error == ERR_OK || error == ERR_CORRUPT_FILE);
    for (size_t i = 1; i < wal.count; i++) CHECK(wal.entries[i].index == wal.entries[i - 1].index + 1);
    CHECK(etcd_wal_last(&wal).index >= wal.snapshot_index);
    etcd_wal_free(&wal);
    return 0;
}
