/*
 * types.h - the scalar types, names and addresses that all modules share.
 *
 * Typedefs are used only for scalars that carry a meaning. Structs are always spelled out.
 */
#ifndef CORACLE_BASE_TYPES_H
#define CORACLE_BASE_TYPES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

/* Raft's logical clock (dissertation §3.3). 0 is before the first election. */
typedef uint64_t raft_term;

/* A position in the replicated log. The first entry has index 1. 0 means "before the log". */
typedef uint64_t raft_index;

/* A point in the store's history. An empty store has revision 1, and the first change makes revision 2. */
typedef int64_t store_revision;

/* Monotonic time, or a duration, in nanoseconds. Deterministic modules receive the time only through events. */
typedef int64_t time_ns;

#define TIME_NS_PER_MS ((time_ns)1000000)
#define TIME_NS_PER_S ((time_ns)1000000000)
#define TIME_NS_NEVER INT64_MAX

/*
 * A member's permanent id. A node that joins a cluster chooses a random id. The id of an initial member is the hash of
 * its name, so that the initial members know each other's ids before they connect. 0 means no member.
 */
typedef uint64_t member_id;

/* Returns a stable 64-bit hash of `name`, never 0. */
uint64_t name_hash(const char *name);

/* A cluster has at most this many voters. */
#define VOTERS_MAX 7
/* The maximum number of members: the voters, one replacement for a voter, and two learners. Arrays of per-member state
   have this size. */
#define MEMBERS_MAX (VOTERS_MAX + 3)

/* Maximum lengths of a node id and of a host name with port, in bytes, excluding the terminating NUL. */
#define NODE_ID_BYTES_MAX 255
#define ADDRESS_BYTES_MAX 271

/* Buffer size for a host of up to ADDRESS_BYTES_MAX bytes, its port, and the terminating NUL. */
#define ADDRESS_TEXT_BYTES (ADDRESS_BYTES_MAX + sizeof "[]:65535")
/* Writes "host:port", with brackets around an IPv6 address. Truncates the host to fit `size`, which must be at least
   9. */
void address_format(char *out, size_t size, const char *host, uint16_t port);
/* Parses a port from 1 to 65535, of at most five digits. */
bool address_parse_port(struct bytes text, uint16_t *port);
/* Returns true if the host is an IPv6 address, without brackets. */
bool address_is_ipv6(const char *host);
/* Returns the host of a "host:port" string, without brackets. The result borrows from `address`. */
struct bytes address_host(const char *address);
/* Returns true if `address`, an IP address in its canonical form with or without a port, is a loopback address. */
bool address_is_loopback(const char *address);
/* Returns a hash that identifies the host in a "host:port" string, as written by address_format. IPv6 addresses in the
   same /64 get the same hash, since one host can usually use any of them. */
uint64_t address_origin(const char *address);

/* The etcd version whose API this server implements. etcd's clients use it to select features. */
#define ETCD_CLUSTER_VERSION "3.7"
#define ETCD_VERSION "3.7.3"
#define ETCD_STORAGE_VERSION ETCD_CLUSTER_VERSION ".0"

#define ARRAY_COUNT(a) (sizeof(a) / sizeof((a)[0]))

static inline uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns by how much `value` exceeds `over`, or 0 if it doesn't. */
static inline uint64_t saturating_excess(uint64_t value, uint64_t over)
{
    return value > over ? value - over : 0;
}

/* Given a pointer to the field `member` of a struct `type`, returns a pointer to that struct. The result is const if
   `*pointer` is. Compilation fails if `pointer` doesn't point to the field's type. `pointer` is evaluated once, and
   must not be NULL. */
#define CONTAINER_OF(pointer, type, member)                                                                            \
    _Generic((pointer),                                                                                                \
        __typeof__(((type *)0)->member) *: (type *)(void *)((char *)(pointer) - offsetof(type, member)),               \
        const __typeof__(((type *)0)->member) *: (const type *)(void *)((char *)(pointer) - offsetof(type, member)))

/*
 * ---- member names (--id, etcd's --name) ----
 *
 * Names end up in logs, terminals, URLs, file names and suggested shell commands, so validate every name where it
 * enters the process. A data directory written by release 0.4 may still contain an invalid name, so output is escaped
 * as well.
 */

/* Returns true if `name` has 1 to NODE_ID_BYTES_MAX bytes, all of them ASCII letters, digits, '-', '_' or '.', and
   starts with a letter or a digit. The empty name of a member that hasn't started yet is not valid. */
bool node_id_is_valid(struct bytes name);

#endif
