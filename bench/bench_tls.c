/*
 * bench_tls.c - measures what OpenSSL alone needs for a small request and its response: reading one record and writing
 * one, on many connections in turn. Prints the processor time of each in microseconds.
 *
 *     bench_tls CERTIFICATE KEY        files as `coracle cert init` and `coracle cert node` create them
 */
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define CONNECTIONS 64
#define ROUNDS 2000
#define BUFFER_BYTES 65536
/* The sizes of four ranges over gRPC, and of their responses with values of 256 bytes. */
#define REQUEST_BYTES 240
#define RESPONSE_BYTES 1300

struct pair {
    SSL *server, *client;
};

static void die(const char *what)
{
    fprintf(stderr, "bench_tls: %s\n", what);
    ERR_print_errors_fp(stderr);
    exit(1);
}

static double now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

static struct pair connect_pair(SSL_CTX *server, SSL_CTX *client)
{
    struct pair pair = {SSL_new(server), SSL_new(client)};
    BIO *server_end, *client_end;
    if (BIO_new_bio_pair(&server_end, BUFFER_BYTES, &client_end, BUFFER_BYTES) != 1) die("no memory");
    SSL_set_bio(pair.server, server_end, server_end);
    SSL_set_bio(pair.client, client_end, client_end);
    SSL_set_accept_state(pair.server);
    SSL_set_connect_state(pair.client);
    for (int done = 0; done < 2;) {
        done = (SSL_do_handshake(pair.client) == 1) + (SSL_do_handshake(pair.server) == 1);
        if (ERR_peek_error() != 0) die("the handshake failed");
    }
    return pair;
}

static void write_record(SSL *from, size_t size)
{
    static const uint8_t bytes[RESPONSE_BYTES];
    size_t written;
    if (SSL_write_ex(from, bytes, size, &written) != 1) die("a write failed");
}

static void read_record(SSL *to)
{
    uint8_t bytes[RESPONSE_BYTES];
    size_t size;
    if (SSL_read_ex(to, bytes, sizeof bytes, &size) != 1) die("a read failed");
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        fprintf(stderr, "usage: bench_tls CERTIFICATE KEY\n");
        return 2;
    }
    SSL_CTX *server = SSL_CTX_new(TLS_server_method()), *client = SSL_CTX_new(TLS_client_method());
    if (SSL_CTX_use_certificate_chain_file(server, argv[1]) != 1) die(argv[1]);
    if (SSL_CTX_use_PrivateKey_file(server, argv[2], SSL_FILETYPE_PEM) != 1) die(argv[2]);
    struct pair pairs[CONNECTIONS];
    for (int i = 0; i < CONNECTIONS; i++) pairs[i] = connect_pair(server, client);

    double reading_us = 0, writing_us = 0;
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < CONNECTIONS; i++) write_record(pairs[i].client, REQUEST_BYTES);
        double begin = now_us();
        for (int i = 0; i < CONNECTIONS; i++) read_record(pairs[i].server);
        double middle = now_us();
        for (int i = 0; i < CONNECTIONS; i++) write_record(pairs[i].server, RESPONSE_BYTES);
        reading_us += middle - begin;
        writing_us += now_us() - middle;
        for (int i = 0; i < CONNECTIONS; i++) read_record(pairs[i].client);
    }
    printf("%s, %s\n", OpenSSL_version(OPENSSL_VERSION), SSL_get_cipher(pairs[0].server));
    printf("record of %d bytes read: %.2f us; of %d written: %.2f us\n", REQUEST_BYTES,
           reading_us / ROUNDS / CONNECTIONS, RESPONSE_BYTES, writing_us / ROUNDS / CONNECTIONS);
    for (int i = 0; i < CONNECTIONS; i++) {
        SSL_free(pairs[i].server);
        SSL_free(pairs[i].client);
    }
    SSL_CTX_free(server);
    SSL_CTX_free(client);
    return 0;
}
