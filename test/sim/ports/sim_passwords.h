/*
 * sim_passwords.h - simulates the port for hashing passwords (port/crypto.h). A hash takes simulated time, and
 * contains the password in plain text.
 */
#ifndef CORACLE_SIM_PORTS_SIM_PASSWORDS_H
#define CORACLE_SIM_PORTS_SIM_PASSWORDS_H

#include <sys/queue.h>

#include "port/crypto.h"
#include "test/sim/sim_world.h"

struct sim_password_job;

struct sim_passwords {
    struct passwords port;
    struct sim_world *world;
    unsigned process;
    struct random random;
    LIST_HEAD(, sim_password_job) jobs;
};

void sim_passwords_init(struct sim_passwords *passwords, struct sim_world *world, unsigned process);
/* Drops all jobs, because their process has exited. */
void sim_passwords_drop(struct sim_passwords *passwords);

#endif
