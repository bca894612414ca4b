/*
 * tls_config.h - validates and loads the TLS settings of a node's client port and peer port.
 *
 * The client port uses TLS if it has a certificate. The peer port always uses TLS (os/net/tls.h). The settings have the
 * same meaning as in etcd: if a trusted CA file is set, the other side must present a certificate issued by one of
 * those CAs.
 */
#ifndef CORACLE_NODE_TLS_CONFIG_H
#define CORACLE_NODE_TLS_CONFIG_H

#include "node/config.h"
#include "os/net/tls.h"
#include "replog/configuration/configuration.h"

enum tls_port { TLS_CLIENT_PORT, TLS_PEER_PORT };

/* With auto_tls and no cert_file, generates a self-signed certificate for the client port, unless a valid one exists
   from an earlier run. `listen` has the port's addresses. Errors are described in `text`. */
enum error tls_config_prepare_auto_certificate(const struct config *config, const struct member_urls *listen,
                                               char text[static ERROR_TEXT_BYTES]);

/* Returns true if the port has a certificate, from a file or through auto_tls. Only then may its URLs use https://. */
bool tls_config_is_enabled(const struct config *config, enum tls_port port);
/* Returns true if TLS ensures that only the cluster's nodes can connect to the peer port: every peer must present a
   verified certificate with an allowed common name or host. */
bool tls_config_identifies_nodes(const struct config *config);

/* Returns true if clients or peers that connect to the port must present a certificate. */
bool tls_config_requires_certificates(const struct config *config, enum tls_port port);

/* Appends a message to `problems` for each invalid TLS setting, and for each unusable file that a TLS setting names. */
void tls_config_check(const struct config *config, struct buffer *problems);

/* Loads the certificates of the peer port, or of a client port with TLS enabled. With `allows_plaintext`, a client port
   also accepts connections without TLS. The caller owns the result. Returns NULL on an error, described in `text`. */
struct os_tls *tls_config_load(const struct config *config, enum tls_port port, bool allows_plaintext,
                               struct logger *logger, char text[static ERROR_TEXT_BYTES]);

#endif
