/*
 * sim_world.h - simulated time: one event queue, one seed, one trace hash.
 *
 * A run is a sequence of events, ordered by time and then by the order of scheduling. Nothing else makes anything
 * happen, and every random choice comes from a generator that is derived from the world's seed. So the same seed gives
 * the same run. The trace hash covers every event, and everything that modules add with sim_world_fold. Two runs of one
 * seed must have the same hash.
 *
 * Events are embedded in the structs that they belong to (a stream's direction, a node's timer, a disk's queue). So
 * scheduling allocates nothing, and a canceled event never runs.
 *
 * A process is a number below SIM_PROCESSES_MAX: first the nodes, then the clients, from SIM_NODES_MAX on, and last the
 * clones of the nodes. While a process is paused, as by SIGSTOP, its events wait, in order.
 */
#ifndef CORACLE_SIM_WORLD_H
#define CORACLE_SIM_WORLD_H

#include "base/bytes.h"
#include "base/random.h"
#include "base/types.h"
#include "test/sim/sim_trace.h"

#define SIM_NODES_MAX 8u
#define SIM_CLIENTS_END 39u /* a run divides the numbers up to here among its clients; later ones have fixed roles */
#define SIM_PROCESS_BACKUP 39u
#define SIM_PROCESS_OPERATOR 40u
#define SIM_PROCESS_LIVENESS 41u
#define SIM_PROCESS_ORIGINALS_WRITER 42u
#define SIM_PROCESS_CLONES_WRITER 43u
#define SIM_PROCESS_INSIDER 44u
#define SIM_FIRST_CLONE 45u
#define SIM_PROCESSES_MAX (SIM_FIRST_CLONE + SIM_NODES_MAX)
#define SIM_NO_PROCESS 0xffffu

/* Kinds of events. The trace hash covers them. */
enum sim_event_kind {
    SIM_EVENT_TIMER = 1,
    SIM_EVENT_ITERATION_END,
    SIM_EVENT_DISK_RUN,
    SIM_EVENT_DISK_DONE,
    SIM_EVENT_CONNECT,
    SIM_EVENT_CONNECTED,
    SIM_EVENT_RECEIVE,
    SIM_EVENT_DRAINED,
    SIM_EVENT_CLIENT,
    SIM_EVENT_NEMESIS,
    SIM_EVENT_PROCESS,
    SIM_EVENT_OTHER,
};

/* Before it is first scheduled, all fields except `run`, `kind` and `process` must be zero. The event must live until
   it has run or was canceled. */
struct sim_event {
    void (*run)(struct sim_event *event);
    time_ns at;
    uint32_t position; /* in the queue, from 1; 0 if not scheduled */
    uint16_t kind;     /* enum sim_event_kind */
    uint16_t process;  /* the owning process, or SIM_NO_PROCESS */
};

struct sim_queue_slot {
    time_ns at;
    uint64_t sequence;
    struct sim_event *event;
};

struct sim_world {
    uint64_t seed;
    time_ns now;
    uint64_t event_count;
    uint64_t trace_hash;
    struct sim_trace *trace; /* owned by the caller; NULL if no trace is written */

    /* Called after each event of a process, except SIM_EVENT_ITERATION_END and SIM_EVENT_DISK_RUN, so that the process
       schedules the end of its loop iteration. */
    void (*touched[SIM_PROCESSES_MAX])(void *user);
    void *touched_user[SIM_PROCESSES_MAX];

    struct sim_queue_slot *queue; /* a binary heap, from index 1 */
    uint32_t queue_count, queue_capacity;
    uint64_t sequence;
    time_ns paused_until[SIM_PROCESSES_MAX];
};

void sim_world_init(struct sim_world *world, uint64_t seed);
void sim_world_free(struct sim_world *world);

/* Creates a separate generator for a module, so that its draws don't change those of other modules. */
void sim_world_random(const struct sim_world *world, const char *part, uint64_t number, struct random *out);

/* Schedules or moves the event. A time in the past means now. */
void sim_world_schedule(struct sim_world *world, struct sim_event *event, time_ns at);
/* Has no effect if the event isn't scheduled. */
void sim_world_cancel(struct sim_world *world, struct sim_event *event);
static inline bool sim_event_scheduled(const struct sim_event *event)
{
    return event->position != 0;
}

/* Runs the next event. Returns false if there is none at or before `until`; then now == until. */
bool sim_world_step(struct sim_world *world, time_ns until);

/* Returns a random duration of at most `limit`, roughly log-uniform, so that short and long durations are both
   common. */
static inline time_ns sim_up_to(struct random *random, time_ns limit)
{
    time_ns scale = limit >> random_below(random, 8);
    return (time_ns)random_below(random, (uint64_t)scale + 1);
}

/* Returns a number from `low`, which is at least 1, to `high`. Each doubling of the number has the same chance, so 1 is
   as common as 2 and 3 together, or as 64 to 127. */
uint64_t sim_log_uniform(struct random *random, uint64_t low, uint64_t high);

/* Pauses the process until this time. */
void sim_world_pause(struct sim_world *world, unsigned process, time_ns until);

/* Adds to the trace hash. */
void sim_world_fold(struct sim_world *world, uint64_t value);
void sim_world_fold_bytes(struct sim_world *world, const void *data, size_t size);

/* Writes a line to the trace, if there is one: time, process, text. Each node has its own column. */
void sim_world_note(struct sim_world *world, unsigned process, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

#endif
