/*
 * client_diagnostics.h - the rules of diagnostics.h that name a client: one that takes most of a busy member, and one
 * that keeps being rejected at a limit. A heavy client may be legitimate, so it is only a note.
 */
#ifndef CORACLE_API_STATUS_CLIENT_DIAGNOSTICS_H
#define CORACLE_API_STATUS_CLIENT_DIAGNOSTICS_H

#include "api/status/diagnostic_types.h"

/* Returns true, and sets *out, if the member at this index reports such a client. If several members report the same,
   the first one's diagnostic names them all, and the others have none. */
bool client_diagnostics_check(const struct cluster_state *cluster, uint32_t index, enum reported_role role,
                              struct diagnostic *out);

#endif
