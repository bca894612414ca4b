/*
 * sim_settings.h - the settings that say who and where a node is: its name, its peer address and its member list.
 *
 * A node reads them at each start. At first, node N is named "node-N", and that is also the host name in its addresses.
 * Faults change the name, the peer address and the list (faults/sim_relocation.h). Client addresses never change.
 */
#ifndef CORACLE_SIM_SETTINGS_H
#define CORACLE_SIM_SETTINGS_H

#include "server/server_config.h"

#define SIM_API_PORT 7777
#define SIM_RPC_PORT 6666
#define SIM_NAME_BYTES 24u

/* Which nodes a member list names, besides the node itself. */
enum sim_list {
    SIM_LIST_INSTALLED, /* the initial members or, for a node that joins, all nodes that may exist */
    SIM_LIST_COMPLETE,  /* all members */
    SIM_LIST_PARTIAL,   /* the members with lower numbers, so of any two members, one lists the other */
    SIM_LIST_OUTDATED,  /* like INSTALLED, but with the names and addresses that the nodes had at first */
};

struct sim_settings {
    char name[SIM_NAME_BYTES];
    char peer_host[SIM_NAME_BYTES];
    enum sim_list list;
};

struct sim_settings sim_settings_initial(unsigned node);

/* Returns true if the entry, which may be NULL, has the peer address of these settings. */
bool sim_settings_match_address(const struct sim_settings *settings, const struct configured_member *entry);

#endif
