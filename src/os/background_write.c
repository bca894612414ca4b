#define _GNU_SOURCE 1
#include "os/background_write.h"

#include <errno.h>
#include <liburing.h>
#include <sys/uio.h>

#include "base/check.h"
#include "base/mem.h"

struct background_write {
    struct os_loop *loop;
    void (*completed)(void *user, int64_t result);
    void *user;
    struct io_uring ring;
    uv_poll_t ring_poll; /* readable when the write has completed */
    bool active;
    bool submit_failed; /* the failed request may still be in the ring, so submit no more */
};

static void complete_background_write(struct background_write *write, struct io_uring_cqe *completion)
{
    int result = completion->res;
    io_uring_cqe_seen(&write->ring, completion);
    write->active = false;
    write->completed(write->user, result);
}

static void ring_ready(uv_poll_t *poll, int status, int events)
{
    (void)status, (void)events;
    struct background_write *write = poll->data;
    struct io_uring_cqe *completion;
    if (io_uring_peek_cqe(&write->ring, &completion) != 0) return;
    os_loop_note_event(write->loop);
    complete_background_write(write, completion);
}

struct background_write *background_write_new(struct os_loop *loop, void (*completed)(void *user, int64_t result),
                                              void *user)
{
    struct background_write *write = mem_alloc_zero(sizeof *write);
    if (io_uring_queue_init(1, &write->ring, 0) != 0) {
        mem_free(write);
        return NULL;
    }
    write->loop = loop;
    write->completed = completed;
    write->user = user;
    write->ring_poll.data = write;
    CHECK(uv_poll_init(os_loop_uv(loop), &write->ring_poll, write->ring.ring_fd) == 0);
    CHECK(uv_poll_start(&write->ring_poll, UV_READABLE, ring_ready) == 0);
    return write;
}

static void ring_poll_closed(uv_handle_t *handle)
{
    struct background_write *write = handle->data;
    io_uring_queue_exit(&write->ring);
    mem_free(write);
}

void background_write_free(struct background_write *write)
{
    if (write == NULL) return;
    CHECK(!write->active);
    uv_close((uv_handle_t *)&write->ring_poll, ring_poll_closed);
}

bool background_write_begin(struct background_write *write, int fd, uint64_t offset, const void *data, size_t size)
{
    CHECK(!write->active && size <= INT32_MAX);
    if (write->submit_failed) return false;
    struct io_uring_sqe *request = io_uring_get_sqe(&write->ring);
    CHECK(request != NULL);
    io_uring_prep_write(request, fd, data, (unsigned)size, offset);
    request->rw_flags = RWF_DSYNC;
    /* Without this flag, the kernel would start the write on this thread, where some file systems block on their
       journal. */
    io_uring_sqe_set_flags(request, IOSQE_ASYNC);
    write->active = io_uring_submit(&write->ring) == 1;
    write->submit_failed = !write->active;
    return write->active;
}

void background_write_finish(struct background_write *write)
{
    if (!write->active) return;
    struct io_uring_cqe *completion;
    int result;
    do {
        result = io_uring_wait_cqe(&write->ring, &completion);
    } while (result == -EINTR);
    CHECK(result == 0);
    complete_background_write(write, completion);
}
