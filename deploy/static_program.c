/*
 * static_program.c - keeps the static binary (tools/static.sh) from loading the libraries of the host that it runs on.
 *
 * glibc and OpenSSL load modules if the host's settings name them. Those modules are built for the host's own C
 * library, and would crash this process. Only the static binary links this file. The linker's --wrap (meson.build) sends
 * the libraries' calls here.
 */
#include <nss.h>
#include <openssl/crypto.h>
#include <unistd.h>

#include "base/check.h"
#include "base/types.h"

void *__wrap_dlopen(const char *path, int flags);
const char *__wrap_X509_get_default_cert_file(void);

__attribute__((constructor)) static void static_program_prepare(void)
{
    /* These two sources are part of glibc itself. Coracle looks up nothing but hosts. */
    CHECK(__nss_configure_lookup("hosts", "files dns") == 0);
    CHECK(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, NULL) == 1);
}

void *__wrap_dlopen(const char *path, int flags)
{
    (void)path;
    (void)flags;
    return NULL;
}

/* Returns the path of the host's CA bundle. OpenSSL calls this unless SSL_CERT_FILE is set, and itself knows only
   Debian's path. */
const char *__wrap_X509_get_default_cert_file(void)
{
    static const char *const paths[] = {
        "/etc/ssl/certs/ca-certificates.crt", /* Debian, Ubuntu, Alpine, Arch */
        "/etc/pki/tls/certs/ca-bundle.crt",   /* Fedora, Red Hat */
        "/etc/ssl/ca-bundle.pem",             /* SUSE */
    };
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        if (access(paths[i], R_OK) == 0) return paths[i];
    }
    return "/etc/ssl/cert.pem";
}
