/* backup_diagnostics.h - the rules of diagnostics.h for archives, restore drills and backups. */
#ifndef CORACLE_API_STATUS_BACKUP_DIAGNOSTICS_H
#define CORACLE_API_STATUS_BACKUP_DIAGNOSTICS_H

#include "api/status/diagnostic_types.h"

/* Each archive and the last backup are checked separately, so that a healthy one never hides a broken one. */
void backup_diagnostics_check(const struct cluster_state *cluster, struct diagnostics *out);

#endif
