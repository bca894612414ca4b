/*
 * notify.h - running under a service manager: detects it, and reports this process's state to it (sd_notify(3), the
 * protocol of NOTIFY_SOCKET).
 */
#ifndef CORACLE_OS_NOTIFY_H
#define CORACLE_OS_NOTIFY_H

#include <stdbool.h>

/* Returns true if systemd has started this process as a service. */
bool os_is_systemd_service(void);

/* Ignores SIGHUP from now on, unless it can mean that this process's terminal has closed. To a service, SIGHUP is a
   request to reload, which must not stop it. Call this before the event loop runs (os/loop.h). */
void os_ignore_sighup_as_service(void);

/* Sends a state such as "READY=1". Does nothing if NOTIFY_SOCKET isn't set. */
void os_notify(const char *state);

#endif
