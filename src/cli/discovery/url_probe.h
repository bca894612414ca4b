/*
 * url_probe.h - one request for --check-url, through libcurl, on another thread.
 *
 * http:// and https:// succeed with a complete response whose status is 2XX, and tcp://HOST:PORT with a connection. Each
 * probe makes a new connection, as a new client would. It uses no proxy, and follows no redirect.
 */
#ifndef CORACLE_CLI_DISCOVERY_URL_PROBE_H
#define CORACLE_CLI_DISCOVERY_URL_PROBE_H

#include "base/bytes.h"
#include "os/loop.h"

/* Also loads libcurl. If the URL can't be probed, appends the reason to `problem`, and returns false. */
bool url_probe_validate(const char *url, struct buffer *problem);

struct url_probe;
/* Runs on the loop. `failure` is NULL for a success. It never contains the URL, which may have a password. */
typedef void url_probe_done(void *user, const char *failure);

/* Copies the URL. The probe frees itself after `done`. A name lookup may outlast the timeout. Returns NULL if no thread can
   be created. */
struct url_probe *url_probe_start(struct os_loop *loop, const char *url, time_ns timeout, url_probe_done *done,
                                  void *user);
/* `done` won't be called. */
void url_probe_abandon(struct url_probe *probe);

#endif
