#include "test/sim/ports/sim_passwords.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"

struct sim_password_job {
    struct sim_event event;
    LIST_ENTRY(sim_password_job) in_all;
    passwords_done done;
    void *user;
    uint64_t number;
    enum error error;
    char hash[PASSWORD_HASH_BYTES];
};

static void password_job_free(struct sim_password_job *job)
{
    LIST_REMOVE(job, in_all);
    mem_free(job);
}

static void sim_passwords_hashed(struct sim_event *event)
{
    struct sim_password_job *job = CONTAINER_OF(event, struct sim_password_job, event);
    job->done(job->user, job->number, job->error, job->hash, 0);
    password_job_free(job);
}

static enum error sim_passwords_submit(struct passwords *port, const struct password_request *request)
{
    struct bytes password = request->password, hash = request->hash;
    struct sim_passwords *passwords = CONTAINER_OF(port, struct sim_passwords, port);
    struct sim_password_job *job = mem_alloc_zero(sizeof *job);
    job->event = (struct sim_event){
        .run = sim_passwords_hashed, .kind = SIM_EVENT_OTHER, .process = (uint16_t)passwords->process};
    job->done = request->done;
    job->user = request->user;
    job->number = request->number;
    snprintf(job->hash, sizeof job->hash, "hash of %.*s", (int)password.size, (const char *)password.data);
    bool differs = hash.size > 0 && !bytes_equal(hash, bytes_of_string(job->hash));
    job->error = differs ? ERR_BAD_PASSWORD : ERR_OK;
    LIST_INSERT_HEAD(&passwords->jobs, job, in_all);
    time_ns duration = (time_ns)random_between(&passwords->random, 1, 60) * TIME_NS_PER_MS;
    sim_world_schedule(passwords->world, &job->event, passwords->world->now + duration);
    return ERR_OK;
}

static const struct passwords_operations operations = {.submit = sim_passwords_submit};

void sim_passwords_init(struct sim_passwords *passwords, struct sim_world *world, unsigned process)
{
    *passwords = (struct sim_passwords){.port.operations = &operations, .world = world, .process = process};
    LIST_INIT(&passwords->jobs);
    sim_world_random(world, "passwords", process, &passwords->random);
}

void sim_passwords_drop(struct sim_passwords *passwords)
{
    while (!LIST_EMPTY(&passwords->jobs)) {
        struct sim_password_job *job = LIST_FIRST(&passwords->jobs);
        sim_world_cancel(passwords->world, &job->event);
        password_job_free(job);
    }
}
