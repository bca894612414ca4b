/*
 * progress.h - shows the progress and the warnings of a backup service on stderr. Progress appears only on a terminal.
 */
#ifndef CORACLE_CLI_PROGRESS_H
#define CORACLE_CLI_PROGRESS_H

#include "backup/observer.h"

/* Returns the process's one observer, which is for the main thread. */
const struct observer *cli_observer(void);

#endif
