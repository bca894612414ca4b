/*
 * cert_show.h - `coracle cert show`: prints the uses and the end dates of certificate and key files.
 */
#ifndef CORACLE_CLI_RUN_CERT_SHOW_H
#define CORACLE_CLI_RUN_CERT_SHOW_H

int cert_show_command(int argument_count, char **arguments);

#endif
