/*
 * peer_fixture.h - one real `struct peers` on the simulated network, and fake peers that send whatever a test wants.
 *
 * The cluster has two members, and each one's host is named after it. Admission is decided by the real
 * admission_decide, from rules that a test may change. Initially, both keys are pinned, and the cluster has a secret.
 */
#ifndef CORACLE_TEST_REPLOG_PEER_FIXTURE_H
#define CORACLE_TEST_REPLOG_PEER_FIXTURE_H

#include "replog/join/admission.h"
#include "replog/peers/peers.h"
#include "test/sim/ports/sim_net.h"

#define PEER_FIXTURE_STEP (5 * TIME_NS_PER_MS)
#define PEER_FIXTURE_CLUSTER 77
#define PEER_FIXTURE_PORT 6666
#define PEER_FIXTURE_FAKES_MAX 2048u

/* Numbers of hosts. The first two are also the members' positions in the configuration. */
enum { HOST_SELF, HOST_OTHER, HOST_THIRD };

extern const struct private_key peer_fixture_own_key, peer_fixture_other_key, peer_fixture_unknown_key,
    peer_fixture_secret;

/* What a fake peer sends as soon as it is connected. */
struct fake_script {
    const struct private_key *keys[PROOF_PURPOSE_COUNT]; /* without a member key, it sends nothing */
    struct peer_hello hello;                             /* not sent if the member is 0 */
};

struct fake_peer {
    struct peer_fixture *fixture;
    struct net *net;
    struct net_stream *stream; /* NULL once it is closed */
    bool is_client;
    struct fake_script script;
    uint8_t exporter[NET_EXPORTER_BYTES];
    struct buffer received;
};

struct peer_fixture {
    struct loop loop; /* must be first, because it is cast to the fixture */
    struct logger logger;
    struct sim_world world;
    struct sim_net network;
    struct net_operations net_operations; /* of the real node; a test may replace them */
    struct member_ports ports;
    struct member_config config;
    struct peers *peers;
    const char *self, *other; /* the members' names */

    /* The handler's inputs. Call peer_fixture_refresh after a change. */
    struct configuration members;
    struct admission_rules rules;
    struct peer_hello hello;
    enum handshake_state verdict; /* for any peer that isn't in another cluster */
    /* Applies the address rule. Otherwise every peer counts as found, and fake peers send a Located with each Hello. */
    bool checks_addresses;

    /* What the handler and the logger have seen. */
    unsigned verdict_count, connected_count, lost_count, rejected_count, message_count;
    struct peer_identity connected; /* the last one */
    unsigned logged_count;          /* of log lines about rejections */
    char logged[2048];              /* the last of them */

    struct fake_script listener_script;
    struct fake_peer *fakes[PEER_FIXTURE_FAKES_MAX];
    unsigned fake_count, accepted_count;
};

/* `dials` gives the real node the smaller id. The node does nothing before peer_fixture_start. */
void peer_fixture_init(struct peer_fixture *fixture, const struct keys *keys, bool dials);
void peer_fixture_free(struct peer_fixture *fixture);
void peer_fixture_start(struct peer_fixture *fixture);
void peer_fixture_refresh(struct peer_fixture *fixture);
void peer_fixture_run(struct peer_fixture *fixture, time_ns duration);
/* Runs for a few round trips, which is far less than any timeout. */
void peer_fixture_settle(struct peer_fixture *fixture);

/* Returns the script of a member of the fixture's cluster that proves only this key. */
struct fake_script fake_script_of(const char *node_id, const struct private_key *key);
/* The fixture owns all fake peers. `script` may be NULL for one that sends nothing by itself. */
struct fake_peer *fake_connect(struct peer_fixture *fixture, unsigned host, const struct fake_script *script);
/* Accepts connections at the other member's address. Each is added to fixture->fakes. */
void fake_listen(struct peer_fixture *fixture, const struct fake_script *script);
void fake_abort(struct fake_peer *fake);

/* Returns a correct Authenticate for this connection. */
struct handshake_message fake_authenticate(const struct fake_peer *fake, const struct fake_script *script);
/* These do nothing on a closed connection. */
void fake_send(struct fake_peer *fake, const struct handshake_message *message);
void fake_send_bytes(struct fake_peer *fake, struct bytes bytes);

/* Returns the number of frames that have arrived, of any kind. */
unsigned fake_frame_count(const struct fake_peer *fake);
/* Returns the number of messages of this kind that have arrived, and the last one in `out` unless that is NULL. */
unsigned fake_received(const struct fake_peer *fake, enum handshake_kind kind, struct handshake_message *out);
/* Returns the reason in the Reject that has arrived, or ERR_OK if there is none. */
enum error fake_rejection(const struct fake_peer *fake);

#endif
