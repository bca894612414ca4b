/*
 * read_ahead.c - read-ahead with Linux native AIO.
 */
#include "os/read_ahead.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "port/disk.h"

/* The maximum read-ahead depth. The depth starts at one block, and grows by one with each sequential read. */
#define READ_AHEAD_BLOCKS_MAX 4u

struct read_ahead_block {
    struct iocb request;
    bool done;
    int64_t length; /* bytes that were read; -1 if reading failed */
    uint8_t *buffer;
    size_t buffer_bytes;
};

struct read_ahead {
    aio_context_t context;
    /* A ring of `count` consecutive file blocks, starting at blocks[first], that are in flight or complete. */
    struct read_ahead_block blocks[READ_AHEAD_BLOCKS_MAX];
    uint32_t first, count;
    uint32_t wanted;
};

struct read_ahead *read_ahead_new(void)
{
    aio_context_t context = 0;
    if (syscall(SYS_io_setup, READ_AHEAD_BLOCKS_MAX, &context) != 0) return NULL;
    /* A sandbox may allow some calls of AIO and deny others. Find out before a read is in flight. */
    if (syscall(SYS_io_getevents, context, 0, 1, &(struct io_event){0}, &(struct timespec){0}) < 0) {
        syscall(SYS_io_destroy, context);
        return NULL;
    }
    struct read_ahead *ahead = mem_alloc_zero(sizeof *ahead);
    ahead->context = context;
    return ahead;
}

static struct read_ahead_block *block_at(struct read_ahead *ahead, uint32_t number)
{
    return &ahead->blocks[(ahead->first + number) % READ_AHEAD_BLOCKS_MAX];
}

static bool block_matches(const struct read_ahead_block *block, int fd, uint64_t offset, size_t size)
{
    const struct iocb *request = &block->request;
    return request->aio_fildes == (uint32_t)fd && request->aio_offset == (int64_t)offset && request->aio_nbytes == size;
}

static bool submit_aio_read(struct read_ahead *ahead, int fd, uint64_t offset, size_t size)
{
    struct read_ahead_block *block = block_at(ahead, ahead->count);
    if (block->buffer_bytes < size) {
        mem_free(block->buffer);
        block->buffer = mem_alloc_aligned(DISK_ALIGNMENT, size);
        block->buffer_bytes = size;
    }
    block->done = false;
    block->request = (struct iocb){.aio_data = (uintptr_t)block,
                                   .aio_lio_opcode = IOCB_CMD_PREAD,
                                   .aio_fildes = (uint32_t)fd,
                                   .aio_buf = (uintptr_t)block->buffer,
                                   .aio_nbytes = size,
                                   .aio_offset = (int64_t)offset};
    struct iocb *requests[] = {&block->request};
    if (syscall(SYS_io_submit, ahead->context, 1, requests) != 1) return false;
    ahead->count++;
    return true;
}

/* Waits until the first block in the ring has been read. Reads may complete out of order. */
static void wait_for_first_block(struct read_ahead *ahead)
{
    CHECK(ahead->count > 0);
    while (!block_at(ahead, 0)->done) {
        struct io_event events[READ_AHEAD_BLOCKS_MAX];
        long count = syscall(SYS_io_getevents, ahead->context, 1, READ_AHEAD_BLOCKS_MAX, events, NULL);
        CHECK(count > 0 || (count < 0 && errno == EINTR));
        for (long i = 0; i < count; i++) {
            struct read_ahead_block *block = (struct read_ahead_block *)(uintptr_t)events[i].data;
            block->done = true;
            block->length = events[i].res < 0 ? -1 : events[i].res;
        }
    }
}

static void remove_first_block(struct read_ahead *ahead)
{
    ahead->first = (ahead->first + 1) % READ_AHEAD_BLOCKS_MAX;
    ahead->count--;
}

int64_t read_ahead_take(struct read_ahead *ahead, int fd, uint64_t offset, void *data, size_t size)
{
    if (ahead->count == 0 || !block_matches(block_at(ahead, 0), fd, offset, size)) return -1;
    wait_for_first_block(ahead);
    const struct read_ahead_block *block = block_at(ahead, 0);
    if (block->length > 0) memcpy(data, block->buffer, (size_t)block->length);
    remove_first_block(ahead);
    return block->length;
}

void read_ahead_drop(struct read_ahead *ahead)
{
    while (ahead->count > 0) {
        wait_for_first_block(ahead);
        remove_first_block(ahead);
    }
    ahead->wanted = 0;
}

void read_ahead_end(struct read_ahead *ahead)
{
    read_ahead_drop(ahead);
    for (uint32_t i = 0; i < READ_AHEAD_BLOCKS_MAX; i++) {
        mem_free(ahead->blocks[i].buffer);
        ahead->blocks[i].buffer = NULL;
        ahead->blocks[i].buffer_bytes = 0;
    }
}

void read_ahead_free(struct read_ahead *ahead)
{
    if (ahead == NULL) return;
    read_ahead_end(ahead);
    syscall(SYS_io_destroy, ahead->context);
    mem_free(ahead);
}

void read_ahead_begin(struct read_ahead *ahead, int fd, uint64_t offset, size_t size)
{
    if (ahead->count > 0 && !block_matches(block_at(ahead, 0), fd, offset, size)) read_ahead_drop(ahead);
    if (size < READ_AHEAD_BYTES_MIN || size > READ_AHEAD_BYTES_MAX) return;
    if (ahead->wanted < READ_AHEAD_BLOCKS_MAX) ahead->wanted++;
    while (ahead->count < ahead->wanted && submit_aio_read(ahead, fd, offset + ahead->count * size, size)) continue;
}
