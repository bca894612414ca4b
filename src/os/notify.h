/*
 * notify.h - reports this process's state to the service manager that started it (sd_notify(3), the protocol of
 * NOTIFY_SOCKET).
 */
#ifndef CORACLE_OS_NOTIFY_H
#define CORACLE_OS_NOTIFY_H

/* Sends a state such as "READY=1". Does nothing if NOTIFY_SOCKET isn't set. */
void os_notify(const char *state);

#endif
