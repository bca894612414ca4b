#include "os/net/tls.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/crypto/certificate.h"
#include "os/net/tls_context.h"
#include "os/net/tls_reloader.h"

#define RECORD_BYTES 16384u            /* the largest content of a record (RFC 8446 §5.1) */
#define BATCH_BYTES (8 * RECORD_BYTES) /* about this much data is encrypted for one send(2) */
#define RECORD_OVERHEAD_BYTES 32u      /* a record's header, nonce and tag, with the usual ciphers */
#define RECORDS_PER_KEY (1u << 23) /* TLS records sent between key updates; AES-GCM allows 2^24.5 (RFC 8446 §5.5) */

#define NO_TLS_TEXT "the server doesn't use TLS; connect without TLS, or give the server a certificate"
#define NO_PEER_TLS_TEXT "the peer doesn't use TLS; a proxy between members must forward TCP, not HTTP"
#define NO_PEER_PROTOCOL_TEXT                                                                                          \
    "the peer isn't a member: it didn't negotiate ALPN " OS_TLS_PEER_PROTOCOL                                          \
    "; members use rpc_port, clients use api_port"

/* The bodies of fixed HTTP responses. Keep "(rpc_port)" and "TLS" in them: client/endpoints.c searches for these. */
#define PEER_PORT_BODY "This is the peer port (rpc_port); clients must use api_port\n"
#define TLS_PORT_BODY "This port requires TLS; use https:// instead of http:\n"
#define VERSION_JSON                                                                                                   \
    "{\"etcdserver\":\"" ETCD_VERSION "\",\"etcdcluster\":\"" ETCD_STORAGE_VERSION                                     \
    "\",\"storage\":\"" ETCD_STORAGE_VERSION "\"}"
/* This much of such a request is read. Closing a socket with unread data would reset the connection. */
#define FIXED_REQUEST_BYTES_MAX 2048

struct os_tls {
    struct connection_security security;
    struct os_tls_settings settings; /* owns its strings */
    struct tls_reloader *reloader;
    atomic_size_t references; /* held by the creator, and by each connection, timer and reload job */

    /* Used by the loop that checks the files: */
    struct os_loop *loop;
    uv_timer_t timer;
    bool has_job;
    uv_work_t job;
};

/* The state of one TLS connection. */
struct tls_session {
    struct os_tls *tls; /* holds a reference */
    SSL *ssl;           /* created when the handshake starts; NULL before that */
    int fd;
    int failure; /* errno of the last failed send or recv */
    /* If tls_receive or tls_send fails after it has transferred some bytes, it returns the byte count and saves the
       errno here, for its next call to report. The socket wouldn't report the error a second time. 0 if there is no
       saved error. */
    int receive_failure, send_failure;
    bool socket_is_empty;
    bool peer_ended_socket;
    bool pending; /* there might be more decrypted data, or an EOF, to receive */
    bool dialed;
    bool is_verified;               /* the peer's certificate passed all configured checks */
    uint64_t received_bytes;        /* application data */
    uint64_t control_message_count; /* key updates and session tickets received after the handshake */
    /* These fields batch several TLS records into one send(2); see send_batches. */
    bool is_batching;
    struct buffer batch; /* encrypted records that aren't fully sent yet */
    size_t batch_sent_bytes;
    uint32_t sent_record_count;
    char *common_name;
    char *why;
    char *host; /* the dialed host, or NULL; freed after the handshake, like `verdict` */
    struct tls_verdict *verdict;
};

static void tls_unref(struct os_tls *tls)
{
    if (atomic_fetch_sub(&tls->references, 1) > 1) return;
    tls_reloader_free(tls->reloader);
    const char *texts[] = {
        tls->settings.certificate_file, tls->settings.key_file,      tls->settings.ca_file,
        tls->settings.crl_file,         tls->settings.allowed_names, tls->settings.allowed_hosts,
        tls->settings.cipher_suites,    tls->settings.protocols,     tls->settings.client_certificate_file,
        tls->settings.client_key_file};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) mem_free((void *)texts[i]);
    mem_free(tls);
}

/* ---- the socket BIO ---- */

static int socket_write(BIO *bio, const char *data, int size)
{
    struct tls_session *session = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (session->is_batching || session->batch.size > 0) {
        buffer_append(&session->batch, data, (size_t)size);
        return size;
    }
    ssize_t sent = TEMP_FAILURE_RETRY(send(session->fd, data, (size_t)size, MSG_NOSIGNAL));
    if (sent < 0 && connection_would_block(errno)) BIO_set_retry_write(bio);
    if (sent < 0) session->failure = errno;
    return (int)sent;
}

static int socket_read(BIO *bio, char *data, int size)
{
    struct tls_session *session = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    ssize_t received = -1;
    errno = EAGAIN;
    /* Skip recv if the previous one was short, since that means the socket has no more data. */
    while (!session->socket_is_empty) {
        received = recv(session->fd, data, (size_t)size, 0);
        if (received < 0 && errno == EINTR) continue;
        session->socket_is_empty = received > 0 && received < size;
        break;
    }
    /* A socket reports a TCP reset only once. If an earlier send has reported it, recv returns 0 as if for a clean EOF,
       so return the send's error instead. */
    if (received == 0 && session->send_failure != 0 && session->send_failure != EPIPE) {
        errno = session->send_failure;
        received = -1;
    }
    session->peer_ended_socket |= received == 0;
    if (received < 0 && connection_would_block(errno)) BIO_set_retry_read(bio);
    if (received < 0) session->failure = errno;
    return (int)received;
}

static long socket_control(BIO *bio, int command, long number, void *pointer)
{
    (void)number;
    (void)pointer;
    const struct tls_session *session = BIO_get_data(bio);
    if (command == BIO_CTRL_EOF) return session->peer_ended_socket;
    return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *socket_method;

static void make_socket_method(void)
{
    socket_method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "socket");
    CHECK(socket_method != NULL);
    BIO_meth_set_write(socket_method, socket_write);
    BIO_meth_set_read(socket_method, socket_read);
    BIO_meth_set_ctrl(socket_method, socket_control);
}

/* ---- the handshake ---- */

static void free_handshake_state(struct tls_session *session)
{
    if (session->ssl != NULL) SSL_set_app_data(session->ssl, NULL);
    mem_free(session->verdict);
    session->verdict = NULL;
    mem_free(session->host);
    session->host = NULL;
}

/* OpenSSL keeps the peer's key share as long as the connection, and one for X25519MLKEM768 takes 7 KB. Only a
   renegotiation would need it, and we allow none. It can't be taken from the SSL, but setting its type empties it. */
static void forget_key_share(SSL *ssl)
{
    EVP_PKEY *share;
    if (SSL_get_peer_tmp_key(ssl, &share) != 1) return;
    EVP_PKEY_set_type(share, EVP_PKEY_X25519);
    EVP_PKEY_free(share);
}

/* Records why the session failed, and returns CONNECTION_FAILED. */
__attribute__((format(printf, 2, 3))) static enum connection_step set_session_error(struct tls_session *session,
                                                                                    const char *format, ...)
{
    char text[TLS_WHY_BYTES + 256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    mem_free(session->why);
    session->why = mem_copy_string(text);
    return CONNECTION_FAILED;
}

/* Explains the alert with which the peer ended the connection (RFC 8446 §6). */
static void explain_alert(struct tls_session *session, int alert)
{
    const struct os_tls_settings *settings = &session->tls->settings;
    const char *other = session->dialed ? "server" : "client", *own = settings->certificate_file;
    if (session->dialed && settings->client_certificate_file != NULL) own = settings->client_certificate_file;
    if (own == NULL && settings->is_peer_port) own = "this node's self-signed certificate";
    switch (alert) {
    case SSL_AD_NO_APPLICATION_PROTOCOL:
        set_session_error(session, "%s",
                          settings->is_peer_port
                              ? NO_PEER_PROTOCOL_TEXT
                              : "the server doesn't serve HTTP on this port; clients use api_port, not rpc_port");
        break;
    case SSL_AD_CERTIFICATE_REQUIRED:
        set_session_error(
            session, "the server requires a client certificate; specify --cert and --key, or a context that has both");
        break;
    case SSL_AD_UNKNOWN_CA:
        set_session_error(session, "the %s doesn't trust the CA that issued %s; add that CA to its trusted CAs", other,
                          own);
        break;
    case SSL_AD_CERTIFICATE_EXPIRED:
        set_session_error(session, "the %s reports that %s has expired; renew it, or correct the %s's clock", other,
                          own, other);
        break;
    default:
        if (own == NULL) { /* only CLI clients have no certificate */
            set_session_error(session,
                              "the server rejected the connection (%s); if it requires a client certificate, specify "
                              "--cert and --key",
                              SSL_alert_desc_string_long(alert));
            break;
        }
        set_session_error(session, "the %s rejected the connection or %s (%s); see its log for the reason", other, own,
                          SSL_alert_desc_string_long(alert));
    }
}

/* Responds to an HTTP client that has reached the peer port, or has sent plaintext to a TLS port. A new socket has
   space for these few bytes, and the connection is closed next, so the result of the write doesn't matter. */
static void send_fixed_response(struct tls_session *session, const char *status, const char *type, const char *body)
{
    struct buffer response = {0};
    buffer_append_format(&response,
                         "HTTP/1.1 %s\r\nContent-Type: %s\r\nContent-Length: %zu\r\nConnection: close\r\n\r\n%s",
                         status, type, strlen(body), body);
    if (session->ssl == NULL) {
        send(session->fd, response.data, response.size, MSG_NOSIGNAL);
    } else if (SSL_write(session->ssl, response.data, (int)response.size) > 0) {
        SSL_shutdown(session->ssl);
    }
    buffer_free(&response);
}

/* Runbooks for etcd test the network between members by requesting /version with a member's certificate, and an error would send
   their readers after a network fault. The sender isn't authenticated, so its request is only compared, never parsed. */
static enum connection_step respond_on_peer_port(struct tls_session *session, const char *request)
{
    static const char version_request[] = "GET /version ";
    if (strncmp(request, version_request, strlen(version_request)) == 0) {
        send_fixed_response(session, "200 OK", "application/json", VERSION_JSON);
        return CONNECTION_WRONG_PROTOCOL; /* without a reason, so that no rejection is logged */
    }
    send_fixed_response(session, "400 Bad Request", "text/plain", PEER_PORT_BODY);
    set_session_error(session, "the client isn't a member; this is the peer port, clients use api_port");
    return CONNECTION_WRONG_PROTOCOL;
}

static enum connection_step respond_to_plain_http(struct tls_session *session)
{
    if (session->tls->settings.is_peer_port) {
        char request[FIXED_REQUEST_BYTES_MAX + 1] = "";
        if (recv(session->fd, request, FIXED_REQUEST_BYTES_MAX, MSG_DONTWAIT) <= 0) return CONNECTION_WRONG_PROTOCOL;
        return respond_on_peer_port(session, request);
    }
    send_fixed_response(session, "400 Bad Request", "text/plain", TLS_PORT_BODY);
    set_session_error(session, "the client sent plain HTTP to a TLS port; use https:// in the client");
    return CONNECTION_WRONG_PROTOCOL;
}

/* For a client of the peer port that has finished the TLS handshake, but isn't a member. While its request is missing, it
   still counts as a handshake, with the limits on their number and duration. */
static enum connection_step respond_to_https(struct tls_session *session)
{
    char request[FIXED_REQUEST_BYTES_MAX + 1] = "";
    int size = SSL_read(session->ssl, request, FIXED_REQUEST_BYTES_MAX);
    if (SSL_get_error(session->ssl, size) == SSL_ERROR_WANT_READ) return CONNECTION_WAITS_TO_READ;

    enum connection_step step =
        size > 0 ? respond_on_peer_port(session, request) : set_session_error(session, NO_PEER_PROTOCOL_TEXT);
    ERR_clear_error();
    return step;
}

static enum connection_step explain_missing_tls(struct tls_session *session)
{
    const char *text = session->dialed ? NO_TLS_TEXT : "the client doesn't use TLS; enable TLS in the client";
    set_session_error(session, "%s", session->tls->settings.is_peer_port ? NO_PEER_TLS_TEXT : text);
    return CONNECTION_WRONG_PROTOCOL;
}

static enum connection_step explain_handshake_failure(struct tls_session *session, int ssl_error)
{
    const struct os_tls_settings *settings = &session->tls->settings;
    unsigned long error = ERR_peek_error();
    int reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
    bool dialed = session->dialed;
    if (session->verdict->why[0] != '\0') return set_session_error(session, "%s", session->verdict->why);
    if (reason > SSL_AD_REASON_OFFSET && reason < SSL_AD_REASON_OFFSET + 256) {
        explain_alert(session, reason - SSL_AD_REASON_OFFSET);
        return CONNECTION_FAILED;
    }
    if (settings->is_peer_port) {
        /* On the peer port, a disconnect during the handshake isn't logged: it is normal when a member shuts down or
           aborts a connection attempt. The peer layer reports members that stay unreachable. */
        if (session->peer_ended_socket || ssl_error == SSL_ERROR_SYSCALL) return CONNECTION_WRONG_PROTOCOL;
        if (reason == SSL_R_UNSUPPORTED_PROTOCOL || reason == SSL_R_VERSION_TOO_LOW) {
            return set_session_error(
                session, "the peer doesn't support TLS 1.3, which members always use; clients use api_port");
        }
        if (reason == SSL_R_NO_APPLICATION_PROTOCOL) return set_session_error(session, NO_PEER_PROTOCOL_TEXT);
    }
    switch (reason) {
    case SSL_R_WRONG_VERSION_NUMBER:
    case SSL_R_PACKET_LENGTH_TOO_LONG:
    case SSL_R_UNKNOWN_PROTOCOL:
    case SSL_R_BAD_RECORD_TYPE:
        return explain_missing_tls(session);
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
        if (!settings->requires_certificates) {
            return set_session_error(session,
                                     "the client presented no certificate, so it isn't a member; clients use api_port");
        }
        return set_session_error(session,
                                 "the client presented no certificate; this port requires one issued by a CA in %s",
                                 settings->ca_file != NULL ? settings->ca_file : "the system trust store");
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_VERSION_TOO_LOW:
    case SSL_R_NO_SHARED_CIPHER:
        return set_session_error(session, "the two sides have no %s in common; compare their TLS settings",
                                 reason == SSL_R_NO_SHARED_CIPHER ? "cipher suite" : "TLS version");
    default:
        break;
    }
    if (dialed && ssl_error == SSL_ERROR_SSL && SSL_get_state(session->ssl) == TLS_ST_CW_CLNT_HELLO) {
        return explain_missing_tls(session);
    }
    if (reason != 0 || ssl_error == SSL_ERROR_SSL) {
        const char *text = ERR_reason_error_string(error);
        bool ended = session->peer_ended_socket;
        set_session_error(session, "%s",
                          ended          ? "the peer closed the connection"
                          : text != NULL ? text
                                         : "the received data isn't TLS");
        return ended ? CONNECTION_WRONG_PROTOCOL : CONNECTION_FAILED;
    }
    set_session_error(session, "the peer closed the connection%s%s", session->peer_ended_socket ? "" : ": ",
                      session->peer_ended_socket ? "" : strerror(session->failure));
    return CONNECTION_WRONG_PROTOCOL;
}

enum first_bytes { FIRST_ARE_TLS, FIRST_ARE_PLAIN, FIRST_ARE_HTTP, FIRST_ARE_MISSING, FIRST_WILL_COME };

/* A TLS connection begins with a handshake record: 0x16, 0x03 and a small number. */
static enum first_bytes peek_first_bytes(int fd)
{
    uint8_t first[3] = {0x16, 0x03, 0x01};
    ssize_t size = recv(fd, first, sizeof first, MSG_PEEK | MSG_DONTWAIT);
    if (size < 0 && connection_would_block(errno)) return FIRST_WILL_COME;
    if (size <= 0) return FIRST_ARE_MISSING;
    bool is_method = true; /* "GET", or "PRI" in HTTP/2 */
    for (size_t i = 0; i < sizeof first; i++) is_method &= first[i] >= 'A' && first[i] <= 'Z';
    if (is_method) return FIRST_ARE_HTTP;
    return first[0] == 0x16 && first[1] == 0x03 && first[2] > 0 ? FIRST_ARE_TLS : FIRST_ARE_PLAIN;
}

static void tls_session_free(struct tls_session *session)
{
    free_handshake_state(session);
    tls_unref(session->tls);
    SSL_free(session->ssl);
    buffer_free(&session->batch);
    mem_free(session->common_name);
    mem_free(session->why);
    mem_free(session);
}

/* Creates the SSL object, which doubles the connection's memory usage. To keep silent connections cheap, an accepted
   connection gets the object only after its first bytes arrive. */
static bool start_ssl(struct tls_session *session)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, make_socket_method) == 0);
    struct os_tls *tls = session->tls;
    session->ssl = tls_reloader_new_ssl(tls->reloader, session->dialed);
    BIO *bio = BIO_new(socket_method);
    CHECK(session->ssl != NULL && bio != NULL);
    BIO_set_data(bio, session);
    BIO_set_init(bio, 1);
    SSL_set_bio(session->ssl, bio, bio);
    session->verdict = mem_alloc_zero(sizeof *session->verdict);
    session->verdict->settings = &tls->settings;
    session->verdict->host = session->host;
    if (session->dialed) {
        SSL_set_connect_state(session->ssl);
    } else {
        SSL_set_accept_state(session->ssl);
    }
    return tls_context_verify(session->ssl, session->verdict);
}

static void record_peer_identity(struct tls_session *session)
{
    X509 *x509 = SSL_get0_peer_certificate(session->ssl);
    const struct os_tls_settings *settings = &session->tls->settings;
    session->is_verified = session->verdict->is_verified;
    /* On the peer port, trust the certificate's common name only if certificates are required. If they are optional,
       the port might have no CA file. The certificate would then have been verified only against the system's CAs,
       which doesn't show that it belongs to a member. */
    bool has_name = session->is_verified && (!settings->is_peer_port || settings->requires_certificates);
    struct certificate *certificate = has_name ? certificate_of_x509(x509) : NULL;
    if (certificate != NULL && certificate->common_name[0] != '\0') {
        session->common_name = mem_copy_string(certificate->common_name);
    }
    certificate_free(certificate);
    /* On the peer port, always try to read at once: a member sends its first message right after the handshake, so the
       message may already be in the socket. */
    session->pending = settings->is_peer_port || SSL_has_pending(session->ssl) != 0;
}

static bool has_too_many_control_messages(const struct tls_session *session)
{
    return session->control_message_count > OS_TLS_CONTROL_MESSAGES_MAX + session->received_bytes / RECORD_BYTES;
}

/* Counts the key updates and session tickets that the peer sends. SSL_read keeps processing them until application data
   arrives, so without a limit a peer could keep SSL_read from ever returning. */
static void count_control_message(int is_sent, int version, int type, const void *data, size_t size, SSL *ssl,
                                  void *user)
{
    (void)version, (void)data, (void)size;
    struct tls_session *session = user;
    if (is_sent || type != SSL3_RT_HANDSHAKE) return;
    session->control_message_count++;
    /* Pretend that the peer has closed the connection, so that SSL_read returns. */
    if (has_too_many_control_messages(session)) SSL_set_shutdown(ssl, SSL_RECEIVED_SHUTDOWN);
}

static bool has_peer_protocol(const struct tls_session *session)
{
    const unsigned char *name;
    unsigned size;
    SSL_get0_alpn_selected(session->ssl, &name, &size);
    return size == strlen(OS_TLS_PEER_PROTOCOL) && memcmp(name, OS_TLS_PEER_PROTOCOL, size) == 0;
}

static enum connection_step tls_handshake(struct os_connection *connection)
{
    struct tls_session *session = connection->session;
    bool is_peer_port = session->tls->settings.is_peer_port;
    if (session->ssl == NULL && !session->dialed) {
        enum first_bytes first = peek_first_bytes(session->fd);
        if (first == FIRST_WILL_COME) return CONNECTION_WAITS_FOR_HELLO;
        if (first == FIRST_ARE_MISSING)
            return CONNECTION_FAILED; /* not worth a log line: port scanners and health checks do this */
        if (first != FIRST_ARE_TLS && session->tls->settings.allows_plaintext) {
            tls_session_free(session);
            *connection = connection_plain(connection->fd);
            return CONNECTION_READY;
        }
        if (first == FIRST_ARE_HTTP) return respond_to_plain_http(session);
        if (first == FIRST_ARE_PLAIN && is_peer_port) return explain_missing_tls(session);
    }
    ERR_clear_error();
    if (session->ssl == NULL && !start_ssl(session)) {
        return set_session_error(session, "%s is not a valid host name for certificate verification; use another name",
                                 session->host);
    }
    ERR_clear_error();
    session->socket_is_empty = false;
    int outcome = SSL_do_handshake(session->ssl);
    if (outcome == 1) {
        /* Acknowledge the last handshake message immediately. The kernel would delay the TCP ACK, since there is no
           outgoing data to carry it, and some clients wait for that ACK before they send their request. */
        setsockopt(session->fd, IPPROTO_TCP, TCP_QUICKACK, &(int){1}, sizeof(int));
        SSL_set_msg_callback(session->ssl, count_control_message);
        SSL_set_msg_callback_arg(session->ssl, session);
        if (is_peer_port && !has_peer_protocol(session))
            return session->dialed ? set_session_error(session, NO_PEER_PROTOCOL_TEXT) : respond_to_https(session);

        /* Connections between members are few and busy, so OpenSSL needn't free their buffers between records. */
        if (is_peer_port) SSL_clear_mode(session->ssl, SSL_MODE_RELEASE_BUFFERS);
        record_peer_identity(session);
        forget_key_share(session->ssl);
        free_handshake_state(session);
        return CONNECTION_READY;
    }
    int error = SSL_get_error(session->ssl, outcome);
    if (error == SSL_ERROR_WANT_READ) {
        uint8_t byte;
        bool has_responded = session->dialed || SSL_get_finished(session->ssl, &byte, 1) > 0;
        return has_responded ? CONNECTION_WAITS_TO_READ : CONNECTION_WAITS_FOR_HELLO;
    }
    if (error == SSL_ERROR_WANT_WRITE) return CONNECTION_WAITS_TO_WRITE;
    enum connection_step step = explain_handshake_failure(session, error);
    ERR_clear_error();
    return step;
}

/* ---- data ---- */

/* Returns the errno for a failed TLS read or write. If the server rejected our certificate, also records the reason. */
static int failure_of(struct tls_session *session, int ssl_error)
{
    unsigned long error = ERR_peek_error();
    int reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) - SSL_AD_REASON_OFFSET : 0;
    /* With TLS 1.3, the client completes its handshake before the server verifies the client's certificate. So an alert
       that precedes all application data is treated as a rejected handshake. */
    bool is_rejected = reason > 0 && reason < 256 && session->dialed && session->received_bytes == 0;
    if (is_rejected && session->why == NULL) explain_alert(session, reason);
    ERR_clear_error();
    return ssl_error == SSL_ERROR_SYSCALL && session->failure != 0 ? session->failure : EPROTO;
}

static ssize_t data_failed(struct tls_session *session, int ssl_error)
{
    errno = failure_of(session, ssl_error);
    return -1;
}

/* SSL_get_error needs an empty OpenSSL error queue. Clearing the queue costs a tenth as much as processing a TLS
   record, so clear it only if it has entries. */
static void clear_openssl_errors(void)
{
    if (ERR_peek_error() != 0) ERR_clear_error();
}

static ssize_t tls_receive(struct os_connection *connection, void *data, size_t size)
{
    struct tls_session *session = connection->session;
    size_t total = 0;
    session->socket_is_empty = false;
    session->pending = true;
    if (session->receive_failure != 0) {
        errno = session->receive_failure;
        return -1;
    }
    while (total < size) {
        size_t received;
        clear_openssl_errors();
        if (SSL_read_ex(session->ssl, (uint8_t *)data + total, size - total, &received) == 1) {
            total += received;
            session->received_bytes += received;
            session->pending = !session->socket_is_empty || SSL_has_pending(session->ssl) != 0;
            if (!session->pending) break; /* no more data is available */
            continue;
        }
        int error = has_too_many_control_messages(session) ? SSL_ERROR_SSL : SSL_get_error(session->ssl, 0);
        session->pending = error != SSL_ERROR_WANT_READ;
        bool is_over = error != SSL_ERROR_WANT_READ && error != SSL_ERROR_ZERO_RETURN;
        if (total > 0 && is_over) session->receive_failure = failure_of(session, error);
        if (total > 0) break; /* the next tls_receive reports the failure */
        if (error == SSL_ERROR_ZERO_RETURN) return 0;
        /* Even SSL_ERROR_WANT_WRITE is fatal here: it means that the peer requests TLS key updates, but doesn't read
           the responses. */
        if (error != SSL_ERROR_WANT_READ) return data_failed(session, error);
        errno = EAGAIN;
        return -1;
    }
    return (ssize_t)total;
}

/* Writes the next TLS record, and returns the result of SSL_write_ex. Parts are copied only if they share the record. */
static int write_next_record(SSL *ssl, const struct bytes *parts, size_t part_count, size_t offset, size_t *sent)
{
    struct bytes first = bytes_of(parts->data + offset, parts->size - offset);
    if (first.size >= RECORD_BYTES) return SSL_write_ex(ssl, first.data, RECORD_BYTES, sent);
    if (part_count == 1) return SSL_write_ex(ssl, first.data, first.size, sent);

    uint8_t scratch[RECORD_BYTES];
    size_t size = 0;
    for (size_t i = 0; i < part_count && size < RECORD_BYTES; i++) {
        size_t skip = i == 0 ? offset : 0, more = parts[i].size - skip;
        if (more > RECORD_BYTES - size) more = RECORD_BYTES - size;
        if (more > 0) memcpy(scratch + size, parts[i].data + skip, more);
        size += more;
    }
    return SSL_write_ex(ssl, scratch, size, sent);
}

/* Encrypts and writes the data in `parts`, starting at byte `offset`, and stops once `max_bytes` is reached. Returns
   the number of bytes consumed, 0 if no data is left, or -1 with errno. */
static ssize_t write_records(struct tls_session *session, const struct bytes *parts, size_t part_count, size_t offset,
                             size_t max_bytes)
{
    size_t total = 0;
    for (;;) {
        while (part_count > 0 && offset >= parts->size) {
            offset -= parts->size;
            parts++;
            part_count--;
        }
        if (part_count == 0 || total >= max_bytes) return (ssize_t)total;
        size_t sent;
        clear_openssl_errors();
        if (write_next_record(session->ssl, parts, part_count, offset, &sent) == 1) {
            total += sent;
            offset += sent;
            if (session->tls->settings.is_peer_port && ++session->sent_record_count % RECORDS_PER_KEY == 0) {
                SSL_key_update(session->ssl, SSL_KEY_UPDATE_NOT_REQUESTED);
            }
            continue;
        }
        int error = SSL_get_error(session->ssl, 0);
        if (total > 0 && error != SSL_ERROR_WANT_WRITE) session->send_failure = failure_of(session, error);
        if (total > 0) return (ssize_t)total; /* report the bytes sent; the next call reports any saved failure */
        if (error != SSL_ERROR_WANT_WRITE) return data_failed(session, error);
        errno = EAGAIN;
        return -1;
    }
}

/* Returns false and sets errno unless the entire batch was sent. */
static bool flush_batch(struct tls_session *session)
{
    struct buffer *batch = &session->batch;
    size_t offset = session->batch_sent_bytes;
    ssize_t sent = TEMP_FAILURE_RETRY(send(session->fd, batch->data + offset, batch->size - offset, MSG_NOSIGNAL));
    if (sent < 0) {
        if (!connection_would_block(errno)) session->send_failure = errno;
        return false;
    }

    session->batch_sent_bytes += (size_t)sent;
    if (session->batch_sent_bytes < batch->size) {
        errno = EAGAIN;
        return false;
    }
    buffer_clear(batch);
    session->batch_sent_bytes = 0;
    return true;
}

/*
 * Encrypts several TLS records into session->batch, and sends them with one system call.
 *
 * If the socket accepts only part of the batch, the rest stays in session->batch. The caller must call again to flush
 * it, so this function reports the last plaintext byte as unsent, although it is already encrypted. When the socket is
 * writable, the caller passes that byte again. This function then skips the byte, and flushes the batch.
 */
static ssize_t send_batches(struct tls_session *session, const struct bytes *parts, size_t part_count, size_t size)
{
    size_t total = session->batch.size > 0 ? 1 : 0;
    while (session->batch.size == 0 || flush_batch(session)) {
        if (total == size) return (ssize_t)total;

        /* A short rest isn't worth a system call of its own. */
        size_t batch_bytes = size - total <= BATCH_BYTES + RECORD_BYTES ? size - total : BATCH_BYTES;
        buffer_reserve(&session->batch, batch_bytes + howmany(batch_bytes, RECORD_BYTES) * RECORD_OVERHEAD_BYTES);
        session->is_batching = true;
        ssize_t encrypted = write_records(session, parts, part_count, total, batch_bytes);
        session->is_batching = false;
        if (encrypted < 0) return -1;
        total += (size_t)encrypted;
    }
    return total > 1 && connection_would_block(errno) ? (ssize_t)total - 1 : -1;
}

static ssize_t tls_send(struct os_connection *connection, const struct bytes *parts, size_t part_count)
{
    struct tls_session *session = connection->session;
    if (session->send_failure != 0) {
        errno = session->send_failure;
        return -1;
    }

    size_t size = 0;
    for (size_t i = 0; i < part_count; i++) size += parts[i].size;
    if (session->tls->settings.is_peer_port) return send_batches(session, parts, part_count, size);

    /* Clients may be many and idle, so they have a batch buffer only while it holds something. */
    if (size <= RECORD_BYTES && session->batch.size == 0) return write_records(session, parts, part_count, 0, size);
    ssize_t sent = send_batches(session, parts, part_count, size);
    if (session->batch.size == 0) buffer_free(&session->batch);
    return sent;
}

static size_t tls_buffered_bytes(const struct os_connection *connection)
{
    const struct tls_session *session = connection->session;
    return session->batch.size - session->batch_sent_bytes;
}

static bool tls_pending(const struct os_connection *connection)
{
    const struct tls_session *session = connection->session;
    return session->pending;
}

static bool tls_end(struct os_connection *connection)
{
    struct tls_session *session = connection->session;
    ERR_clear_error();
    SSL_shutdown(session->ssl);
    ERR_clear_error();

    /* Further input is discarded, so it needn't be decrypted. A peer that never closes then keeps no session alive. */
    tls_session_free(session);
    *connection = connection_plain(connection->fd);
    return shutdown(connection->fd, SHUT_WR) == 0;
}

static void tls_close(struct os_connection *connection)
{
    tls_session_free(connection->session);
    close(connection->fd);
    *connection = (struct os_connection){.operations = connection->operations, .fd = -1};
}

static const char *tls_peer_common_name(const struct os_connection *connection)
{
    const struct tls_session *session = connection->session;
    return session->common_name;
}

static bool tls_covers(const struct os_connection *connection, const char *host, char text[static ERROR_TEXT_BYTES])
{
    const struct tls_session *session = connection->session;
    const struct os_tls_settings *settings = &session->tls->settings;
    if (!settings->requires_certificates || settings->skips_verification || settings->ignores_hosts) return true;
    if (!session->is_verified) return settings->allows_self_signed;
    struct certificate *certificate = certificate_of_x509(SSL_get0_peer_certificate(session->ssl));
    CHECK(certificate != NULL); /* without a certificate, the handshake would have failed */
    bool covered = certificate_covers_host(certificate, host);
    if (!covered) tls_context_explain_host(certificate, host, text);
    certificate_free(certificate);
    return covered;
}

static bool tls_exporter(const struct os_connection *connection, uint8_t out[static NET_EXPORTER_BYTES])
{
    static const char label[] = "EXPORTER-Channel-Binding"; /* RFC 9266 §2 */
    const struct tls_session *session = connection->session;
    return SSL_version(session->ssl) == TLS1_3_VERSION &&
           SSL_export_keying_material(session->ssl, out, NET_EXPORTER_BYTES, label, sizeof label - 1, NULL, 0, 0) == 1;
}

static const char *tls_failure(const struct os_connection *connection)
{
    const struct tls_session *session = connection->session;
    return session->why;
}

static struct os_connection tls_secure(struct connection_security *security, int fd, const char *host)
{
    static const struct connection_operations operations = {
        .handshake = tls_handshake,
        .receive = tls_receive,
        .send = tls_send,
        .buffered_bytes = tls_buffered_bytes,
        .pending = tls_pending,
        .end = tls_end,
        .close = tls_close,
        .common_name = tls_peer_common_name,
        .covers = tls_covers,
        .exporter = tls_exporter,
        .failure = tls_failure,
    };
    struct os_tls *tls = CONTAINER_OF(security, struct os_tls, security);
    struct tls_session *session = mem_alloc_zero(sizeof *session);
    atomic_fetch_add(&tls->references, 1);
    session->tls = tls;
    session->fd = fd;
    session->dialed = host != NULL;
    if (session->dialed) session->host = mem_copy_string(host);
    return (struct os_connection){.operations = &operations, .fd = fd, .session = session};
}

/* ---- when certificates are reloaded ---- */

void os_tls_reload(struct os_tls *tls)
{
    CHECK(tls->loop == NULL);
    tls_reloader_read(tls->reloader);
    tls_reloader_apply(tls->reloader);
}

static void run_reload_job(uv_work_t *job)
{
    struct os_tls *tls = job->data;
    tls_reloader_read(tls->reloader);
}

static void finish_reload_job(uv_work_t *job, int status)
{
    (void)status; /* jobs are never canceled */
    struct os_tls *tls = job->data;
    tls->has_job = false;
    tls_reloader_apply(tls->reloader);
    tls_unref(tls);
}

static void watch_is_due(uv_timer_t *timer)
{
    struct os_tls *tls = timer->data;
    if (tls->has_job) return;
    tls->has_job = true;
    tls->job.data = tls;
    atomic_fetch_add(&tls->references, 1);
    CHECK(uv_queue_work(timer->loop, &tls->job, run_reload_job, finish_reload_job) == 0);
}

void os_tls_watch(struct os_tls *tls, struct os_loop *loop)
{
    CHECK(tls->loop == NULL);
    tls->loop = loop;
    atomic_fetch_add(&tls->references, 1);
    CHECK(uv_timer_init(os_loop_uv(loop), &tls->timer) == 0);
    tls->timer.data = tls;
    CHECK(uv_timer_start(&tls->timer, watch_is_due, OS_TLS_WATCH_MS, OS_TLS_WATCH_MS) == 0);
}

static void tls_timer_closed(uv_handle_t *handle)
{
    tls_unref(handle->data);
}

void os_tls_unwatch(struct os_tls *tls)
{
    if (tls->loop == NULL) return;
    tls->loop = NULL;
    uv_close((uv_handle_t *)&tls->timer, tls_timer_closed);
}

char *os_tls_client_name(struct os_tls *tls)
{
    SSL *ssl = tls_reloader_new_ssl(tls->reloader, true);
    X509 *x509 = ssl != NULL ? SSL_get_certificate(ssl) : NULL;
    struct certificate *certificate = x509 != NULL ? certificate_of_x509(x509) : NULL;
    bool has_name = certificate != NULL && certificate->common_name[0] != '\0';
    char *name = has_name ? mem_copy_string(certificate->common_name) : NULL;
    certificate_free(certificate);
    SSL_free(ssl);
    return name;
}

struct os_tls_report os_tls_report(const struct os_tls *tls)
{
    struct os_tls_report report = tls_reloader_report(tls->reloader);
    report.closed_handshakes = tls->security.closed_handshake_count;
    return report;
}

/* ---- creating and freeing ---- */

static void *openssl_alloc(size_t size_bytes, const char *file, int line)
{
    (void)file, (void)line;
    return mem_alloc(size_bytes);
}

static void *openssl_realloc(void *memory, size_t size_bytes, const char *file, int line)
{
    (void)file, (void)line;
    return mem_realloc(memory, size_bytes);
}

static void openssl_free(void *memory, const char *file, int line)
{
    (void)file, (void)line;
    mem_free(memory);
}

void os_tls_prepare(void)
{
    /* So the buffers of many connections can overflow, too (base/mem.h). */
    CRYPTO_set_mem_functions(openssl_alloc, openssl_realloc, openssl_free);
    CHECK(OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL) == 1);
}

static const char *copy_optional_string(const char *text)
{
    return text != NULL ? mem_copy_string(text) : NULL;
}

static struct os_tls_settings with_peer_rules(struct os_tls_settings settings)
{
    if (!settings.is_peer_port) return settings;
    settings.version_min = settings.version_max = OS_TLS_1_3;
    settings.cipher_suites = NULL;
    settings.protocols = OS_TLS_PEER_PROTOCOL;
    settings.allows_plaintext = false;
    settings.skips_verification |= settings.certificate_file == NULL;
    settings.failure_event = "rejected connection on peer endpoint"; /* as in etcd */
    return settings;
}

struct os_tls *os_tls_new(const struct os_tls_settings *given, struct logger *logger,
                          char text[static ERROR_TEXT_BYTES])
{
    const struct os_tls_settings effective = with_peer_rules(*given), *settings = &effective;
    struct os_tls *tls = mem_alloc_zero(sizeof *tls);
    tls->security = (struct connection_security){
        .secure = tls_secure,
        .is_peer_port = settings->is_peer_port,
        .failure_event = settings->failure_event != NULL ? settings->failure_event : "TLS handshake failed",
    };
    tls->settings = *settings;
    tls->settings.certificate_file = copy_optional_string(settings->certificate_file);
    tls->settings.key_file = copy_optional_string(settings->key_file);
    tls->settings.client_certificate_file = copy_optional_string(settings->client_certificate_file);
    tls->settings.client_key_file = copy_optional_string(settings->client_key_file);
    tls->settings.ca_file = copy_optional_string(settings->ca_file);
    tls->settings.crl_file = copy_optional_string(settings->crl_file);
    tls->settings.allowed_names = copy_optional_string(settings->allowed_names);
    tls->settings.allowed_hosts = copy_optional_string(settings->allowed_hosts);
    tls->settings.cipher_suites = copy_optional_string(settings->cipher_suites);
    tls->settings.protocols = copy_optional_string(settings->protocols);
    atomic_init(&tls->references, 1);

    tls->reloader = tls_reloader_new(&tls->settings, logger, text);
    if (tls->reloader == NULL) {
        tls_unref(tls);
        return NULL;
    }
    return tls;
}

void os_tls_free(struct os_tls *tls)
{
    if (tls == NULL) return;
    os_tls_unwatch(tls);
    tls_unref(tls);
}

struct connection_security *os_tls_security(struct os_tls *tls)
{
    return &tls->security;
}
