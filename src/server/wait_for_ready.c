#include "server/wait_for_ready.h"

bool wait_for_ready_applies(const struct api *api)
{
    return api_is_unavailable(api) && !api->host->is_witness && !api->host->is_out_of_service &&
           !api->host->shutting_down;
}

time_ns wait_for_ready_hold_time(const struct api *api, const struct etcd_method *method, client_traits traits,
                                 time_ns timeout)
{
    bool is_cut_off = wait_for_ready_applies(api);
    if (traits & CLIENT_EXPECTS_TIMEOUT)
        return is_cut_off && (etcd_is_sheddable(method) || etcd_is_login(method)) ? timeout : 0;
    if (traits & CLIENT_RETRIES) return 0;
    if (is_cut_off && api_check_state(api, method->needs) != ERR_OK)
        return etcd_is_watch(method) ? TIME_NS_NEVER : timeout;
    return etcd_is_watch(method) && api_is_worth_waiting(api, method->needs) ? TIME_NS_NEVER : 0;
}
