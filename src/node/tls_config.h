/*
 * tls_config.h - what the settings say about TLS, for each of a node's two ports.
 *
 * The client port is encrypted if it has a certificate. The peer port always is (os/tls.h).
 * The settings have the same meaning as in etcd: if there is a
 * file of trusted authorities, the other side needs a certificate from one of them.
 */
#ifndef CORACLE_NODE_TLS_CONFIG_H
#define CORACLE_NODE_TLS_CONFIG_H

#include "node/config.h"
#include "os/tls.h"
#include "replog/cluster/configuration.h"

enum tls_port { TLS_CLIENT_PORT, TLS_PEER_PORT };

/* Makes the client port's certificate if it has auto_tls and no other certificate, unless there is a good one from an
   earlier start. `listen` has the port's addresses. */
enum error tls_config_prepare_auto_certificate(const struct config *config, const struct member_urls *listen,
                                               char text[static ERROR_TEXT_BYTES]);

/* Returns true if the settings give the port a certificate, as a file or by auto_tls. Only then may its URLs begin with
   https://. */
bool tls_config_is_enabled(const struct config *config, enum tls_port port);
/* Returns true if every peer connection, dialed or accepted, has a verified certificate that a rule names. */
bool tls_config_identifies_nodes(const struct config *config);

/* Returns true if the other side needs a certificate. */
bool tls_config_requires_certificates(const struct config *config, enum tls_port port);

/* Adds what is wrong with the settings, or with the files that they name. */
void tls_config_check(const struct config *config, struct buffer *problems);

/* Reads the files of the peer port, or of a client port whose encryption is on. With `allows_plaintext`, a client port
   also accepts connections without TLS. Returns NULL if something is wrong, and `text` says what. */
struct os_tls *tls_config_load(const struct config *config, enum tls_port port, bool allows_plaintext,
                               struct logger *logger, char text[static ERROR_TEXT_BYTES]);

#endif
