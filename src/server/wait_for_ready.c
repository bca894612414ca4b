#include "server/wait_for_ready.h"

bool wait_for_ready_applies(const struct api *api)
{
    return api_is_unavailable(api) && !api->host->is_witness && !api->host->is_out_of_service &&
           !api->host->shutting_down;
}

time_ns wait_for_ready_hold_time(const struct api *api, const struct etcd_method *method, client_traits traits,
                                 time_ns timeout)
{
    if (!wait_for_ready_applies(api)) return 0;
    if (traits & CLIENT_EXPECTS_TIMEOUT) return etcd_is_sheddable(method) || etcd_is_login(method) ? timeout : 0;
    if (traits & CLIENT_RETRIES || api_check_state(api, method->needs) == ERR_OK) return 0;

    /* A watch has no timeout in etcd, and its client might never open another one. */
    return etcd_is_watch(method) ? TIME_NS_NEVER : timeout;
}
