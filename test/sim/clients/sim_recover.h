/* sim_recover.h - simulates one process of `coracle recover`, on the disk of a node. */
#ifndef CORACLE_SIM_CLIENTS_SIM_RECOVER_H
#define CORACLE_SIM_CLIENTS_SIM_RECOVER_H

#include "replog/recovery/recover_mailbox.h"
#include "test/sim/ports/sim_disk.h"

/* Set the first two fields, and zero the rest. It must not move while it runs. */
struct sim_recover {
    struct sim_disk *disk;
    const char *state_file;
    struct sim_event poll;
    struct recover_message request, response;
};

/* The command runs until the node has decided. It has --run and --gone, unless `gone` is NULL. */
void sim_recover_start(struct sim_recover *command, const char *gone);
/* Like SIGKILL, this leaves the request in the mailbox. */
void sim_recover_kill(struct sim_recover *command);
bool sim_recover_is_running(const struct sim_recover *command);
bool sim_recover_has_succeeded(const struct sim_recover *command);

#endif
