/*
 * service.h - the program that `env --watch` or `register` runs. os/process.h says what makes it a service.
 *
 * The command stands in for its program, so it catches the signals that people send to servers, and exits with the
 * program's code.
 */
#ifndef CORACLE_CLI_CONFIG_SERVICE_H
#define CORACLE_CLI_CONFIG_SERVICE_H

#include "client/blocking/session.h"
#include "os/process.h"

/* How long a service and its descendants have to exit. The help of `env` and the manual state it. */
#define SERVICE_STOP_GRACE (10 * TIME_NS_PER_S)

/* All pointers are borrowed until service_free. Both callbacks run on the session's loop. */
struct service_options {
    struct session *session; /* it must catch signals */
    char **arguments;
    bool outlives_command; /* the program keeps running if this process is killed */
    void (*exited)(void *user);
    /* Gets SIGQUIT, SIGUSR1, SIGUSR2 and SIGWINCH. The session has the other three. */
    void (*signalled)(void *user, int signal_number);
    void *user;
};

/* The caller may read the first three fields. */
struct service {
    struct os_process *process; /* NULL unless it runs */
    bool has_exited;
    int exit_code;

    struct service_options options;
    struct os_signal *handlers[4];
};

void service_init(struct service *service, const struct service_options *options);
/* The program must not be running. */
void service_free(struct service *service);

/* Starts the program, or starts it again. If that fails, prints why. The program then counts as one that has exited, but
   `exited` isn't called. */
void service_start(struct service *service, char *const *environment);
/* Does nothing unless the program runs. */
void service_signal(struct service *service, int signal_number);

#endif
