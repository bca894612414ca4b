#include "cli/remote_options.h"

#include "client/endpoints.h"

bool remote_is_secured(const struct remote_options *options)
{
    const struct remote_tls *tls = &options->tls;
    if (client_endpoints_have_scheme(options->endpoints, "https://")) return true;
    if (client_endpoints_have_scheme(options->endpoints, "http://")) return false;
    if (client_endpoints_have_scheme(options->endpoints, "unix://")) return false;
    return options->secured || tls->ca_file != NULL || tls->certificate != NULL || tls->skips_verification;
}
