#include "cli/config/service.h"

#include <signal.h>

#include "cli/config/env_variables.h"
#include "cli/keys/subprocess.h"

void service_init(struct service *service, const struct service_options *options)
{
    static const int signals[ARRAY_COUNT(service->handlers)] = {SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH};
    *service = (struct service){.options = *options};

    /* A signal that the caller ignores stays ignored, also in the program. */
    for (size_t i = 0; i < ARRAY_COUNT(signals); i++) {
        struct sigaction before;
        sigaction(signals[i], NULL, &before);
        if (before.sa_handler == SIG_IGN) continue;
        service->handlers[i] =
            os_signal_new(session_loop(options->session), signals[i], options->signalled, options->user);
    }
    os_loop_catch_signals(session_loop(options->session));
}

void service_free(struct service *service)
{
    for (size_t i = 0; i < ARRAY_COUNT(service->handlers); i++) {
        if (service->handlers[i] != NULL) os_signal_free(service->handlers[i]);
    }
}

static void service_on_exit(void *user, int exit_code)
{
    struct service *service = user;
    os_process_free(service->process);
    service->process = NULL;
    service->has_exited = true;
    service->exit_code = exit_code;
    service->options.exited(service->options.user);
}

void service_start(struct service *service, char *const *environment)
{
    const struct service_options *options = &service->options;
    struct os_service program = {.arguments = options->arguments,
                                 .environment = environment,
                                 .grace = SERVICE_STOP_GRACE,
                                 .outlives_parent = options->outlives_command};
    enum error error =
        os_process_start_service(session_loop(options->session), &program, service_on_exit, service, &service->process);
    service->has_exited = error != ERR_OK;
    if (error != ERR_OK)
        service->exit_code = env_fail_to_run(options->arguments[0], error, subprocess_error_text(error));
}

void service_signal(struct service *service, int signal_number)
{
    if (service->process != NULL) os_process_signal(service->process, signal_number);
}
