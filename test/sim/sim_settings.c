#include "test/sim/sim_settings.h"

#include <stdio.h>

struct sim_settings sim_settings_initial(unsigned node)
{
    struct sim_settings settings = {.list = SIM_LIST_INSTALLED};
    snprintf(settings.name, sizeof settings.name, "node-%u", node + 1);
    memcpy(settings.peer_host, settings.name, sizeof settings.peer_host);
    return settings;
}

bool sim_settings_match_address(const struct sim_settings *settings, const struct configured_member *entry)
{
    return entry != NULL && strcmp(entry->peer_urls.items[0].host, settings->peer_host) == 0;
}
