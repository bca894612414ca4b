/*
 * tls_files.h - creates certificates and keys for tests in a directory, as NAME.crt and NAME.key.
 */
#ifndef CORACLE_TEST_OS_TLS_FILES_H
#define CORACLE_TEST_OS_TLS_FILES_H

#include "os/crypto/certificate.h"
#include "os/net/tls.h"

void tls_files_begin(void);
void tls_files_end(void);

/* Returns "DIRECTORY/NAME", which is valid until the test ends. */
const char *tls_files_path(const char *name);

struct certificate_pair tls_files_ca(const char *name);
/* Creates a certificate that is valid for 365 days. `hosts` is separated by commas; NULL means no hosts. */
void tls_files_certificate(const char *name, const struct certificate_pair *ca, const char *hosts, unsigned uses);
/* Creates a certificate that is valid for `days` days from `now_s` on. */
void tls_files_certificate_at(const char *name, const struct certificate_pair *ca, const char *hosts, unsigned uses,
                              int64_t now_s, uint64_t days);

/* Returns settings that trust this CA and present this certificate. Either may be NULL for none. */
struct os_tls_settings tls_files_settings(const char *ca, const char *certificate);

#endif
