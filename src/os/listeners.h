/*
 * ---- listening sockets ----
 *
 * If the process runs out of descriptors or memory, all listeners of a loop pause for LISTENER_PAUSE_MS. Otherwise a
 * pending connection would make the loop spin.
 */
#ifndef CORACLE_OS_LISTENERS_H
#define CORACLE_OS_LISTENERS_H

#include "base/error.h"
#include "base/logger.h"
#include "os/loop.h"

#define LISTENER_BACKLOG 1024
#define LISTENER_ACCEPTS_PER_EVENT 32 /* so that accepting can't starve established streams */
#define LISTENER_PAUSE_MS 100         /* after running out of descriptors or memory */

struct listeners;
struct listener;

/* `fd` is a connected, non-blocking socket, which the callee owns. `peer` is its address, a view until the callback
   returns. */
typedef void listener_accepted(void *user, int fd, const char *peer);

/* The loop and the logger are borrowed. */
struct listeners *listeners_new(struct os_loop *loop, struct logger *logger);
/* Close all listeners first. */
void listeners_free(struct listeners *listeners);

/* `port` and the errors are as in net_listen, and `reserved_fds` as in net_listener_handler. May block on DNS
   resolution. */
enum error listener_open(struct listeners *listeners, const char *host, uint16_t port, uint32_t reserved_fds,
                         listener_accepted *accepted, void *user, struct listener **out,
                         char text[static ERROR_TEXT_BYTES]);
uint16_t listener_port(const struct listener *listener);
/* May be called from the listener's callback. With `drains_backlog`, accepts all pending connections first. */
void listener_close(struct listener *listener, bool drains_backlog);

#endif
