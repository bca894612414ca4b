/*
 * sim_net.h - implements port/net.h for all simulated hosts: TCP-like byte streams over unreliable links.
 *
 * A stream is ordered and lossless while both ends are up. Bytes arrive after the link's latency, split at random
 * points, so that parsers see every possible fragmentation. At most SIM_NET_WINDOW_BYTES are in flight; the rest is
 * queued at the sender. A blocked link delivers nothing in that direction until it reopens, when the bytes are
 * retransmitted. If a process exits, its peers notice after one latency. If a host loses power, they notice nothing
 * until it is back and they send to it.
 *
 * Other faults:
 * - a clogged link has extra latency for a while. When blocked links reopen, connections resume in any order;
 * - streams are reset, or become half open: all data is dropped and neither end is notified, as when a firewall loses
 *   its state;
 * - connection attempts hang: they neither succeed nor fail while the fault lasts;
 * - a host's resolver fails, denies that names exist, hangs or is slow, for streams to the peer port;
 * - all links of a host are impaired: they delay or lose packets, or have little bandwidth;
 * - a host reads slowly, so that senders have to queue;
 * - a middle box tampers with frames on streams to the peer port (sim_middle_box.h);
 * - a connection to the peer port is routed to the wrong host (sim_attacker.h).
 *
 * Each host runs one process, which has the same number. Everything that arrives at the host is an event of that
 * process.
 */
#ifndef CORACLE_SIM_PORTS_SIM_NET_H
#define CORACLE_SIM_PORTS_SIM_NET_H

#include <sys/queue.h>

#include "port/net.h"
#include "test/sim/faults/sim_middle_box.h"
#include "test/sim/ports/sim_impairment.h"
#include "test/sim/sim_world.h"

#define SIM_HOSTS_MAX SIM_PROCESSES_MAX
#define SIM_NET_WINDOW_BYTES (256u * 1024)

struct sim_connection;

/* A slow resolver takes as long as one that hangs, but then succeeds. */
enum sim_resolver { SIM_DNS_WORKS, SIM_DNS_FAILS, SIM_DNS_DENIES, SIM_DNS_HANGS, SIM_DNS_SLOW };

struct sim_host {
    struct net net;
    struct sim_net *network;
    unsigned number;
    char name[64];
    char peer_name[64]; /* the name that leads to its peer port: the same as `name`, until it moves */
    time_ns moved_at;
    enum sim_resolver resolver;
    bool present;
    bool has_power; /* if false, packets to the host are lost */
    LIST_HEAD(, net_listener) listeners;
    uint16_t next_port;
    time_ns slow_until; /* until then, its process reads at most slow_bytes at a time, every slow_gap */
    time_ns slow_gap;
    size_t slow_bytes;
    struct sim_impairment impairment;
    time_ns sends_until, receives_until; /* how long its limited bandwidth is taken */
    uint32_t version_min, version_max;   /* versions written into its Authenticate; 0: unchanged */
};

struct sim_link {
    bool blocked;
    time_ns latency;      /* the minimum */
    time_ns clog_latency; /* added until clogged_until */
    time_ns clogged_until;
    time_ns hangs_until;      /* until then, attempts to connect hang */
    struct sim_box_rules box; /* for streams to the peer port, until box_until */
    time_ns box_until;
};

struct sim_net_counters {
    uint64_t connections, rejected, resets, chunks, bytes, half_open;
    struct sim_box_counters box;
};

struct sim_net {
    struct sim_world *world;
    struct random random;
    time_ns jitter;           /* upper limit of a random delay that is added to each latency */
    unsigned split_per_mille; /* chance that arriving bytes are split */
    uint16_t peer_port;       /* streams to this port pass a middle box; 0: none */
    /* Streams to this port need DNS; 0: none. The result of a lookup stays with its host, even if the name moves. */
    uint16_t named_port;
    time_ns lookups_end_at; /* when the last hanging or slow lookup ends; sim_net_heal doesn't shorten it */
    /* Returns the host that a new connection to this port reaches instead of `to`. May be NULL. */
    unsigned (*route)(void *user, unsigned from, unsigned to);
    void *route_user;
    struct sim_host hosts[SIM_HOSTS_MAX];
    struct sim_link links[SIM_HOSTS_MAX][SIM_HOSTS_MAX];
    LIST_HEAD(, sim_connection) connections, retired;
    uint64_t last_connection_id;
    struct sim_net_counters counters;
};

void sim_net_init(struct sim_net *network, struct sim_world *world);
void sim_net_free(struct sim_net *network);

/* `name` is the name that others connect to. */
struct net *sim_net_host(struct sim_net *network, unsigned host, const char *name);

/* Gives the host another peer address. Connections that were begun with the old one no longer reach it. */
void sim_net_move(struct sim_net *network, unsigned host, const char *peer_name);

void sim_net_block(struct sim_net *network, unsigned from, unsigned to, bool blocked);
/* Repairs all links and hosts, and releases all held frames. Bytes that were lost on half-open streams stay lost. The
   caller must restore the versions. */
void sim_net_heal(struct sim_net *network);
void sim_net_clog(struct sim_net *network, unsigned from, unsigned to, time_ns latency, time_ns until);
/* Resets the streams between two hosts. */
void sim_net_reset(struct sim_net *network, unsigned a, unsigned b);
/* Makes streams between the two hosts half open, each with this chance. */
void sim_net_half_open(struct sim_net *network, unsigned a, unsigned b, unsigned per_mille);
/* Makes attempts to connect from one host to the other hang until this time. */
void sim_net_hang(struct sim_net *network, unsigned from, unsigned to, time_ns until);
void sim_net_slow(struct sim_net *network, unsigned host, size_t bytes, time_ns gap, time_ns until);
/* Lasts until it is called again; sim_net_heal doesn't end it. */
void sim_net_impair(struct sim_net *network, unsigned host, const struct sim_impairment *impairment);
/* Puts a middle box on streams to the peer port, in this direction. */
void sim_net_tamper(struct sim_net *network, unsigned from, unsigned to, const struct sim_box_rules *rules,
                    time_ns until);
/* Inserts complete frames into each stream between the two hosts' peer connections, as if `from` had sent them. */
void sim_net_inject(struct sim_net *network, unsigned from, unsigned to, struct bytes frames);

/* Must be called when the host's process has exited, or the host has lost power. The owner may still close
   the process's streams, without effect, until it calls sim_net_host_forget. */
void sim_net_host_down(struct sim_net *network, unsigned host, bool power_loss);
/* Call once the exited process holds no more stream or listener handles. */
void sim_net_host_forget(struct sim_net *network, unsigned host);
void sim_net_host_up(struct sim_net *network, unsigned host);

#endif
