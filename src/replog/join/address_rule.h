/*
 * address_rule.h - tells a member from a clone of it, by the address at which it is found. Pure.
 *
 * A member's key is copied with its files, so the key can't tell the two apart. An address can: it leads to only one of
 * them. So two processes talk only after each has dialed the other, and found that very process at an address that this
 * module expects (peers/location.c does the dialing). Normally that is the member's address in the configuration, its
 * *listed* address.
 *
 * A node has *moved* if its settings give it another address, and its listed address doesn't lead to it. A clone with
 * its own settings has moved, and so has a member whose machine got a new address. Nothing tells these two apart, so a
 * single moved node stays out until an operator changes its listed address. That two nodes have both moved doesn't show
 * that they have moved together: it takes the operator's word, in the settings of one of them, which *introduce* the
 * other. The first row that applies says where a peer is expected, besides its listed address:
 *
 *      row              if                                                 also at     for example
 *      NO_LOG           this node has no log, so it believes no claim      settings    it joins, or was wiped
 *      FOLLOWED         nobody can run `member update`                     its claim   libreplog
 *      MOVED_APART      both have moved, but only the peer by an update    (nowhere)   this node is a clone
 *      NEW_NODE         the peer has no log, and no listed address         its claim   it joins
 *      MISSED_UPDATE    a newer configuration lists it there               its claim   this node was down
 *      STAYED           it has a log, and hasn't moved                     -           the normal case
 *      MOVED_TOGETHER   it is introduced, and this node has moved          its claim   a new network; or clones meet
 *      FORGOTTEN        it is introduced, and its address was forgotten    its claim   it starts after such a move
 *      SWAPPED          it has a member's address, and a member has its    its claim   DHCP has mixed them up
 *      UNEXPLAINED      otherwise                                          -           a clone, or a lone move
 *
 * With MOVED_APART, not even the listed address counts. STAYED needs a log, because a wiped node doesn't know its
 * listed address, and so never says that it has moved.
 *
 * The leader of nodes that have moved to new addresses records them. In the same entry, it forgets the addresses of all
 * members that it hasn't found: if the nodes are clones, those lead to the originals. So clones and originals never talk.
 * An original accepts a clone only at the listed address, and clones whose configuration is newer know no original.
 *
 * That entry precedes any other change of the configuration. A node whose address is recorded no longer counts as moved,
 * so a `member update` for one of the nodes would lock the others out. And clones must forget before they have news.
 *
 * test/unit/replog/node_scripts/clone.txt and move.txt show the two cases.
 *
 * This defends against accidents. Whoever has a member's key and lies is that member.
 */
#ifndef CORACLE_REPLOG_JOIN_ADDRESS_RULE_H
#define CORACLE_REPLOG_JOIN_ADDRESS_RULE_H

#include "replog/join/admission.h"
#include "replog/peers/peer_identity.h"

enum address_row {
    ADDRESS_NO_LOG,
    ADDRESS_FOLLOWED,
    ADDRESS_MOVED_APART,
    ADDRESS_NEW_NODE,
    ADDRESS_MISSED_UPDATE,
    ADDRESS_STAYED,
    ADDRESS_MOVED_TOGETHER,
    ADDRESS_FORGOTTEN,
    ADDRESS_SWAPPED,
    ADDRESS_UNEXPLAINED,
};

/* These return the row that applies, and where the peer may be found. `dialed` is what this node has found so far. */
enum address_row address_rule_match(const struct admission_rules *rules, const struct own_location *own,
                                    const struct peer_identity *peer, const struct dial_records *dialed);
struct expected_addresses address_rule_expect(const struct admission_rules *rules, const struct own_location *own,
                                              const struct peer_identity *peer, const struct dial_records *dialed);

/* Returns true, and the change in `out`, if the leader has new addresses to record. */
bool address_rule_build_change(const struct admission_rules *rules, const struct own_location *own,
                               const struct peer_survey *survey, struct member_change *out);

#endif
