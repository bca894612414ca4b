/*
 * encryption.h - what the settings say about TLS, for each of a node's two ports.
 *
 * The client port is encrypted if it has a certificate. The peer port always is (os/tls.h).
 * The settings have the same meaning as in etcd: if there is a
 * file of trusted authorities, the other side needs a certificate from one of them.
 */
#ifndef CORACLE_NODE_ENCRYPTION_H
#define CORACLE_NODE_ENCRYPTION_H

#include "node/config.h"
#include "os/tls.h"
#include "replog/cluster/configuration.h"

enum encryption_port { ENCRYPTION_OF_CLIENTS, ENCRYPTION_OF_MEMBERS };

/* Makes the client port's certificate if it has auto_tls and no other certificate, unless there is a good one from an
   earlier start. `listen` has the port's addresses. */
enum error encryption_prepare(const struct config *config, const struct member_urls *listen,
                              char text[static ERROR_TEXT_BYTES]);

/* Returns true if the settings give the port a certificate, as a file or by auto_tls. Only then may its URLs begin with
   https://. */
bool encryption_is_on(const struct config *config, enum encryption_port port);
/* Returns true if every peer connection, dialed or accepted, has a verified certificate that a rule names. */
bool encryption_knows_nodes(const struct config *config);

/* Returns true if the other side needs a certificate. */
bool encryption_requires_certificates(const struct config *config, enum encryption_port port);

/* Adds what is wrong with the settings, or with the files that they name. */
void encryption_check(const struct config *config, struct buffer *problems);

/* Reads the files of the peer port, or of a client port whose encryption is on. With `allows_plaintext`, a client port
   also accepts connections without TLS. Returns NULL if something is wrong, and `text` says what. */
struct os_tls *encryption_start(const struct config *config, enum encryption_port port, bool allows_plaintext,
                                struct logger *logger, char text[static ERROR_TEXT_BYTES]);

#endif
