#include "test/sim/clients/sim_recover.h"

static void recover_poll(struct sim_event *event)
{
    struct sim_recover *command = CONTAINER_OF(event, struct sim_recover, poll);
    struct sim_world *world = command->disk->world;
    recover_mailbox_exchange(&command->disk->disk, command->state_file, &command->request, &command->response);
    if (command->response.id != command->request.id || command->response.state < RECOVER_FORKING)
        sim_world_schedule(world, event, world->now + RECOVER_POLL_INTERVAL_MS * TIME_NS_PER_MS);
}

void sim_recover_start(struct sim_recover *command, const char *gone)
{
    sim_recover_kill(command);
    command->poll = (struct sim_event){.run = recover_poll, .kind = SIM_EVENT_CLIENT, .process = SIM_NO_PROCESS};
    command->request = (struct recover_message){.id = command->request.id + 1, .is_dry_run = gone == NULL};
    command->response = (struct recover_message){0};
    if (gone != NULL) text_format(command->request.text, sizeof command->request.text, "%s", gone);

    /* A real node has reserved both slots at its start. */
    recover_mailbox_write(&command->disk->disk, command->state_file, RECOVER_RESPONSE, NULL);
    recover_poll(&command->poll);
}

void sim_recover_kill(struct sim_recover *command)
{
    sim_world_cancel(command->disk->world, &command->poll);
}

bool sim_recover_is_running(const struct sim_recover *command)
{
    return sim_event_scheduled(&command->poll);
}

bool sim_recover_has_succeeded(const struct sim_recover *command)
{
    return command->response.id == command->request.id && command->response.state == RECOVER_FORKING;
}
