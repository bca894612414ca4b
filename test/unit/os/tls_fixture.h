/*
 * tls_fixture.h - a listener and clients with separate TLS settings, their certificates, and the lines that they log.
 */
#ifndef CORACLE_TEST_OS_TLS_FIXTURE_H
#define CORACLE_TEST_OS_TLS_FIXTURE_H

#include "net_harness.h"
#include "tls_files.h"

#define BOTH (CERTIFICATE_SERVER | CERTIFICATE_CLIENT)
#define DAY_S 86400

extern struct os_tls *server_tls, *client_tls;
extern struct net *client_net;
extern struct end *waiting;

int tls_fixture_create_files(void **state);
int tls_fixture_remove_files(void **state);

/* Creates a network whose listener uses the settings `server`, and whose clients use `client`. */
void tls_fixture_begin(const struct os_tls_settings *server, const struct os_tls_settings *client);

void tls_fixture_end(void);
struct os_tls *make_tls(const struct os_tls_settings *settings);
struct end *dial(const char *host);
void echo_all(struct end *end);

/* Returns true if the client and the server can exchange data. */
bool can_exchange_data(const char *host);

bool was_logged(const char *part);
void await_line(const char *line);

#endif
