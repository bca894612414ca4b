/*
 * address_rule.h - says at which addresses a peer may be found. Pure.
 *
 * A member is a key at the address that the configuration lists. The key alone isn't enough, because it is copied with
 * the member's files. An address leads to only one of the copies. So two processes talk only after each has dialed the
 * other, and has found that very process at an address that this module expects. peers/location.c does the dialing.
 *
 * Nothing tells a member that has moved from a clone, so both stay out. An operator states the difference: with `member
 * update` for a minority of the members, and with a fork (recovery/fork.h) for more.
 *
 * Each node *claims* an address in its Hello: its listed one if it has a log, and otherwise the one in its settings.
 *
 * A node with a log expects a peer at its listed address. It also tries the claimed one in two cases:
 *
 * - The peer is new: it has no log, and isn't listed. Once it is listed, it must be found at the listed address, too.
 * - The peer has a newer configuration that lists it there, because this node has missed a `member update`.
 *
 * An empty node talks to the nodes that its settings lead to, and to the members that those tell it about. It must also
 * find each member at the address which that member claims. Otherwise a clone could give it the originals' addresses,
 * and the node would join the wrong cluster. The settings of a lone first member lead nowhere, so it talks to the
 * members that call it (membership.h), and must find those at their addresses, too.
 *
 * This defends against accidents. Whoever has a member's key and lies is that member.
 */
#ifndef CORACLE_REPLOG_JOIN_ADDRESS_RULE_H
#define CORACLE_REPLOG_JOIN_ADDRESS_RULE_H

#include "replog/join/admission.h"
#include "replog/peers/peer_identity.h"

/* `dialed` is what this node has found so far. The result may be empty. */
struct expected_addresses address_rule_expect(const struct admission_rules *rules, const struct peer_identity *peer,
                                              const struct dial_records *dialed);

#endif
