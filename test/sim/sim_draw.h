/*
 * sim_draw.h - the options of a run, and what the seed decides beyond them: the nodes' settings, and the workload.
 *
 * Nothing is started here. A function without a `random` parameter uses a generator of its own.
 */
#ifndef CORACLE_SIM_DRAW_H
#define CORACLE_SIM_DRAW_H

#include "test/sim/clients/sim_workload.h"
#include "test/sim/faults/sim_nemesis.h"

#define SIM_LOAD_DRAWN UINT32_MAX
#define SIM_LOAD_DRAWN_MAX 200u

/* Whether one of the initial members is a witness. If drawn, a third of the clusters of three or more have one. */
enum sim_witness { SIM_WITNESS_DRAWN, SIM_WITNESS_YES, SIM_WITNESS_NO };

/*
 * How a seed chooses its faults, its load and its length. A narrow seed is much cheaper than a wide one, and its few
 * kinds of faults meet each other more often.
 */
enum sim_draw {
    SIM_DRAW_EITHER, /* sim_draw_resolve makes most seeds narrow */
    SIM_DRAW_NARROW, /* the number of kinds, the load and the length are log-uniform */
    SIM_DRAW_WIDE,   /* about two thirds of the kinds, a uniform load, and the full length */
};

struct sim_run_options {
    uint64_t seed;
    enum sim_draw draw;
    unsigned node_count; /* 0: draws 1, 3 or 5 */
    enum sim_witness witness;
    time_ns duration;        /* time limit of the fault phase */
    bool duration_is_mean;   /* draws a duration of up to twice `duration` */
    uint32_t load;           /* operations a second; SIM_LOAD_DRAWN: draws 0 to SIM_LOAD_DRAWN_MAX */
    uint64_t writes_max;     /* the fault phase ends after this many acknowledged writes; 0: no limit */
    sim_fault_set faults;    /* the allowed kinds; SIM_FAULTS_ALL: the seed decides */
    bool defaults;           /* uses the product's timeouts and limits instead of drawing them */
    struct sim_trace *trace; /* NULL if there is none */
};

/* Returns one of the numbers, each with the same chance. */
#define SIM_PICK(random, ...)                                                                                          \
    ((uint64_t[]){__VA_ARGS__})[random_below((random), sizeof((uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))]

/* ---- the kind of run ---- */
/* Returns SIM_DRAW_NARROW or SIM_DRAW_WIDE. */
enum sim_draw sim_draw_resolve(const struct sim_run_options *options);
void sim_draw_options(const struct sim_world *world, struct sim_run_options *options);
/* Returns true, and turns all other faults off, if the seed runs sim_slow_check.h. */
bool sim_draw_slow_only(const struct sim_world *world, const struct sim_run_options *given,
                        struct sim_run_options *options);
/* Shortens the fault phase of a narrow seed. */
void sim_draw_length(const struct sim_world *world, struct sim_run_options *options);
/* Returns true if the seed ends with this fault, on a new cluster: SIM_FAULT_CROWD or SIM_FAULT_FIRST_MEMBER. */
bool sim_draw_epilogue(const struct sim_world *world, const struct sim_run_options *options, enum sim_fault fault);

/* ---- the nodes ---- */
void sim_draw_config(struct random *random, uint32_t load, struct server_config *config);
void sim_draw_content_scrub(struct random *random, struct content_scrub_limits *limits);
void sim_draw_apply_budget(const struct sim_world *world, struct server_config *config);
/* Returns the number of nodes that may join later. */
unsigned sim_draw_members(const struct sim_world *world, const struct sim_run_options *options);
/* Returns true if a learner serves clients. */
bool sim_draw_second_site(const struct sim_world *world, const struct sim_run_options *options,
                          const struct sim_workload_options *load);
void sim_draw_priorities(struct sim_cluster *cluster, bool is_slow_only);
/* Call it once the admission is drawn. */
void sim_draw_listening(struct sim_cluster *cluster, bool may_listen);
void sim_draw_witness(struct sim_cluster *cluster, const struct sim_run_options *options, bool is_last);

/* ---- the clients; call these in this order ---- */
void sim_draw_workload(struct random *random, uint32_t load, struct sim_workload_options *options);
void sim_draw_etcd(const struct sim_world *world, struct sim_workload_options *options);
/* Returns true if the seed has users. */
bool sim_draw_users(const struct sim_world *world, struct sim_workload_options *options);
void sim_draw_go_clients(const struct sim_world *world, struct sim_workload_options *options);

#endif
