#include "tls_fixture.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/crypto/certificate.h"
#include "os/limits.h"
#include "os/net/tls_handshakes.h"

/* ---- accepted and rejected peers ---- */

struct handshake_case {
    const char *server, *client; /* certificates; NULL for none */
    const char *client_trusts;
    const char *host;
    const char *at_client, *at_server; /* errors at each end; NULL if the connection works */
    const char *allowed_names, *allowed_hosts;
};

TEST(each_end_reports_the_handshake_error)
{
    static const struct handshake_case cases[] = {
        {"server", "client", "ca", "localhost", NULL, NULL, NULL, NULL},
        {"server", "client", "ca", "127.0.0.1", NULL, NULL, "boss,client", NULL},
        {"server", "server", "ca", "127.0.0.1", NULL, NULL, NULL, "db.example,localhost"},
        {"server", "client", "other-ca", "localhost",
         "the certificate of CN=server was issued by CN=ca, which isn't in ",
         "the client doesn't trust the CA that "
         "issued ",
         NULL, NULL},
        {"server", "untrusted", "ca", "localhost", "the server doesn't trust the CA that issued ",
         "the certificate of CN=untrusted was issued by CN=other-ca, which isn't in ", NULL, NULL},
        {"server", NULL, "ca", "localhost", "the server requires a client certificate",
         "the client presented no certificate", NULL, NULL},
        {"ended", "client", "ca", "localhost", "the certificate of CN=ended expired on ", "the client reports that ",
         NULL, NULL},
        {"server", "ended", "ca", "localhost", "the server reports that ", "the certificate of CN=ended expired on ",
         NULL, NULL},
        {"future", "client", "ca", "localhost", "check the clocks of both hosts", "the client rejected", NULL, NULL},
        {"elsewhere", "client", "ca", "localhost", "is valid for db.example, not for localhost", "the client rejected",
         NULL, NULL},
        {"elsewhere", "client", "ca", "127.0.0.1", "is valid for db.example, not for 127.0.0.1", "the client rejected",
         NULL, NULL},
        {"nameless", "client", "ca", "localhost",
         "lists no hosts; issue one with localhost as a subject alternative name", "the client rejected", NULL, NULL},
        {"server", "only-server", "ca", "localhost", "the server rejected", "includes clientAuth", NULL, NULL},
        {"server", "client", "ca", "localhost", "the server rejected",
         "the certificate's common name is client, and only boss may connect", "boss", NULL},
        {"server", "server", "ca", "localhost", "the server rejected",
         "but only certificates for db.example may connect", NULL, "db.example"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const struct handshake_case *handshake_case = &cases[i];
        struct os_tls_settings server = tls_files_settings("ca", handshake_case->server);
        struct os_tls_settings client = tls_files_settings(handshake_case->client_trusts, handshake_case->client);
        server.requires_certificates = true;
        server.allowed_names = handshake_case->allowed_names;
        server.allowed_hosts = handshake_case->allowed_hosts;
        tls_fixture_begin(&server, &client);
        bool good = can_exchange_data(handshake_case->host);
        if (good != (handshake_case->at_client == NULL)) fail_msg("case %zu: %s", i, client_net->error_text);
        if (good) {
            assert_string_equal(net_common_name(test.net, test.servers[0].stream), handshake_case->client);
            assert_string_equal(net_common_name(client_net, test.clients[0].stream), handshake_case->server);
        } else {
            assert_int_equal(waiting->reason, NET_UNTRUSTED);
            if (strstr(client_net->error_text, handshake_case->at_client) == NULL) {
                fail_msg("case %zu, client: %s", i, client_net->error_text);
            }
            await_line(handshake_case->at_server);
            assert_int_equal(test.server_count, 0);
        }
        tls_fixture_end();
    }
}

/* ---- CAs and keys that Go, and therefore etcd, accepts ---- */

static void write_certificate(const char *name, const struct certificate_pair *pair)
{
    char file[32], text[ERROR_TEXT_BYTES];
    snprintf(file, sizeof file, "%s.crt", name);
    assert_int_equal(certificate_write(pair->certificate, tls_files_path(file), true, text), ERR_OK);
    snprintf(file, sizeof file, "%s.key", name);
    assert_int_equal(certificate_write_key(pair->key, tls_files_path(file), true, text), ERR_OK);
}

static struct certificate_pair make_certificate(const char *name, unsigned uses, EVP_PKEY *key,
                                                const struct certificate_pair *ca)
{
    struct certificate_pair pair;
    char text[ERROR_TEXT_BYTES];
    const struct certificate_request request = {.common_name = name,
                                                .hosts = (const char *[]){"localhost"},
                                                .host_count = uses != CERTIFICATE_CA,
                                                .uses = uses,
                                                .now_s = (int64_t)time(NULL),
                                                .days = 10,
                                                .key = key};
    if (certificate_create(&request, ca, &pair, text) != ERR_OK) fail_msg("%s", text);
    write_certificate(name, &pair);
    return pair;
}

static bool members_can_connect(const char *ca, const char *certificate)
{
    struct os_tls_settings both = tls_files_settings(ca, certificate);
    both.requires_certificates = true;
    tls_fixture_begin(&both, &both);
    bool good = can_exchange_data("localhost");
    tls_fixture_end();
    return good;
}

TEST(an_intermediate_ca_is_trusted_without_its_root)
{
    struct certificate_pair root = tls_files_ca("root");
    struct certificate_pair middle = make_certificate("middle", CERTIFICATE_CA, NULL, &root);
    struct certificate_pair leaf = make_certificate("leaf", BOTH, NULL, &middle);
    assert_true(members_can_connect("middle", "leaf"));
    assert_false(members_can_connect("root", "leaf")); /* the intermediate certificate is missing */
    certificate_pair_free(&leaf);
    certificate_pair_free(&middle);
    certificate_pair_free(&root);
}

TEST(small_keys_are_accepted_only_on_request)
{
    struct certificate_pair root = tls_files_ca("root");
    EVP_PKEY *key = EVP_RSA_gen(1024);
    struct certificate_pair leaf = make_certificate("leaf", BOTH, key, &root);
    struct os_tls_settings weak = tls_files_settings("root", "leaf");
    char text[ERROR_TEXT_BYTES];
    assert_null(os_tls_new(&weak, &logger_none, text));
    assert_non_null(strstr(text, "key too small"));

    weak.allows_weak_keys = true;
    tls_fixture_begin(&weak, &(struct os_tls_settings){.ca_file = weak.ca_file});
    assert_false(can_exchange_data("localhost"));
    tls_fixture_end();

    weak.requires_certificates = true;
    tls_fixture_begin(&weak, &weak);
    assert_true(can_exchange_data("localhost"));
    tls_fixture_end();
    EVP_PKEY_free(key);
    certificate_pair_free(&leaf);
    certificate_pair_free(&root);
}

/* Creates a CA whose certificates have no key identifier, like those from older versions of `openssl x509 -req`. */
static struct certificate_pair ca_without_key_id(void)
{
    struct certificate_pair created = tls_files_ca("same"), pair;
    char text[ERROR_TEXT_BYTES];
    X509 *x509 = created.certificate->x509;
    X509_EXTENSION_free(X509_delete_ext(x509, X509_get_ext_by_NID(x509, NID_subject_key_identifier, -1)));
    assert_true(X509_sign(x509, created.key, EVP_sha256()) > 0);
    write_certificate("same", &created);
    certificate_pair_free(&created);
    assert_int_equal(certificate_pair_read(tls_files_path("same.crt"), tls_files_path("same.key"), &pair, text),
                     ERR_OK);
    return pair;
}

/* A CA keeps its name when it gets a new key. */
TEST(cas_with_the_same_name_are_distinguished)
{
    static const char *const names[] = {"by-old", "by-new", "by-untrusted"};
    FILE *trusted = fopen(tls_files_path("both.crt"), "w");
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        struct certificate_pair ca = ca_without_key_id();
        struct certificate_pair leaf = make_certificate(names[i], BOTH, NULL, &ca);
        if (i < 2) PEM_write_X509(trusted, ca.certificate->x509);
        certificate_pair_free(&leaf);
        certificate_pair_free(&ca);
    }
    fclose(trusted);
    assert_true(members_can_connect("both", "by-old"));
    assert_true(members_can_connect("both", "by-new"));
    assert_false(members_can_connect("both", "by-untrusted"));
}

TEST(certificates_are_optional)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", "client");
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    assert_null(net_common_name(test.net, test.servers[0].stream)); /* the certificate wasn't verified */
    tls_fixture_end();
    client = (struct os_tls_settings){.skips_verification = true};
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("127.0.0.1"));
    assert_null(net_common_name(client_net, test.clients[0].stream));
    tls_fixture_end();
}

static size_t sent_bytes;

static bool client_has_received_all(void)
{
    return test.clients[0].received_count == sent_bytes;
}

TEST(encrypted_output_counts_as_queued_and_is_freed_once_sent)
{
    static const uint8_t piece[100000]; /* less than one batch of records */
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", "client");
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    test.clients[0].keep = false;
    sent_bytes = test.clients[0].received_count;
    int64_t idle_bytes = mem_thread_bytes();

    /* The client doesn't read while the loop doesn't run. Of the piece that no longer fits, the stream's own queue gets
       only the last byte. */
    for (; net_queued_bytes(test.net, test.servers[0].stream) == 0; sent_bytes += sizeof piece)
        write_bytes(&test.servers[0], piece, sizeof piece);
    assert_true(net_queued_bytes(test.net, test.servers[0].stream) > 1);
    assert_true(mem_thread_bytes() - idle_bytes > (int64_t)sizeof piece);

    run_until(client_has_received_all);
    assert_int_equal(net_queued_bytes(test.net, test.servers[0].stream), 0);
    assert_true(mem_thread_bytes() - idle_bytes < 1024);
    tls_fixture_end();
}

TEST(another_certificate_is_shown_when_connecting)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"),
                           client = tls_files_settings("ca", "only-server");
    server.requires_certificates = true;
    client.client_certificate_file = tls_files_path("client.crt");
    client.client_key_file = tls_files_path("client.key");
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    assert_string_equal(net_common_name(test.net, test.servers[0].stream), "client");
    tls_fixture_end();
    /* The certificate for outgoing connections isn't shown to clients that connect here. */
    server.client_certificate_file = tls_files_path("client.crt");
    server.client_key_file = tls_files_path("client.key");
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    assert_string_equal(net_common_name(client_net, test.clients[0].stream), "server");
    tls_fixture_end();
    char text[ERROR_TEXT_BYTES];
    server.client_key_file = tls_files_path("server.key");
    assert_null(os_tls_new(&server, &logger_none, text));
    assert_non_null(strstr(text, "doesn't match the certificate"));
}

/* Compares hosts with the peer's certificate, depending on the port's settings. */
TEST(certificates_cover_hosts)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", "wild");
    server.requires_certificates = true;
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    const struct net_stream *stream = test.servers[0].stream;
    assert_true(net_certificate_covers_host(test.net, stream, "a.db.example"));
    assert_true(net_certificate_covers_host(test.net, stream, "10.1.2.3"));
    assert_true(net_certificate_covers_host(test.net, stream, "2001:db8::1"));
    assert_false(net_certificate_covers_host(test.net, stream, "a.b.db.example"));
    assert_false(net_certificate_covers_host(test.net, stream, "10.1.2.4"));
    assert_false(net_certificate_covers_host(test.net, stream, "wild")); /* only the certificate's common name */
    assert_string_equal(test.net->error_text,
                        "the certificate of CN=wild is valid for *.db.example, 10.1.2.3, 2001:db8::1, not for wild");
    assert_true(net_certificate_covers_host(client_net, test.clients[0].stream,
                                            "anything")); /* this port asks for no certificate */
    tls_fixture_end();
    server.ignores_hosts = true;
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    assert_true(net_certificate_covers_host(test.net, test.servers[0].stream, "10.1.2.4"));
    tls_fixture_end();
    server = tls_files_settings("ca", "server");
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    assert_true(net_certificate_covers_host(test.net, test.servers[0].stream,
                                            "10.1.2.4")); /* the certificate wasn't verified */
    tls_fixture_end();
    tls_fixture_begin(NULL, NULL);
    assert_true(can_exchange_data("localhost"));
    assert_true(net_certificate_covers_host(test.net, test.servers[0].stream, "10.1.2.4"));
    tls_fixture_end();
}

/* Writes a CRL that revokes the certificate `name`, signed by its CA. It is appended to the file. */
static void write_revocations(const char *name, const char *path, int format)
{
    struct certificate_pair ca, revoked;
    char text[ERROR_TEXT_BYTES], files[2][64];
    assert_int_equal(certificate_pair_read(tls_files_path("ca.crt"), tls_files_path("ca.key"), &ca, text), ERR_OK);
    snprintf(files[0], sizeof files[0], "%s.crt", name);
    snprintf(files[1], sizeof files[1], "%s.key", name);
    assert_int_equal(certificate_pair_read(tls_files_path(files[0]), tls_files_path(files[1]), &revoked, text), ERR_OK);
    X509_CRL *list = X509_CRL_new();
    X509_REVOKED *entry = X509_REVOKED_new();
    ASN1_TIME *time = X509_gmtime_adj(NULL, -DAY_S);
    X509_CRL_set_version(list, 1);
    X509_CRL_set_issuer_name(list, X509_get_subject_name(ca.certificate->x509));
    X509_CRL_set1_lastUpdate(list, time);
    X509_CRL_set1_nextUpdate(list, X509_gmtime_adj(time, -60)); /* an expired CRL still counts */
    X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(revoked.certificate->x509));
    X509_REVOKED_set_revocationDate(entry, time);
    assert_int_equal(X509_CRL_add0_revoked(list, entry), 1);
    assert_true(X509_CRL_sign(list, ca.key, EVP_sha256()) > 0);
    FILE *file = fopen(path, "a");
    assert_int_equal(format == X509_FILETYPE_PEM ? PEM_write_X509_CRL(file, list) : i2d_X509_CRL_fp(file, list), 1);
    fclose(file);
    X509_CRL_free(list);
    ASN1_TIME_free(time);
    certificate_pair_free(&ca);
    certificate_pair_free(&revoked);
}

TEST(revoked_certificates_are_rejected)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", "client");
    server.requires_certificates = true;
    server.crl_file = tls_files_path("revoked.crl");
    write_revocations("elsewhere", server.crl_file, X509_FILETYPE_ASN1);
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    tls_fixture_end();
    write_revocations("client", server.crl_file, X509_FILETYPE_ASN1); /* the file now has two lists */
    tls_fixture_begin(&server, &client);
    assert_false(can_exchange_data("localhost"));
    await_line("the certificate of CN=client is revoked according to ");
    tls_fixture_end();
}

TEST(every_revocation_list_of_a_ca_counts)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", "client");
    server.requires_certificates = true;
    server.crl_file = tls_files_path("several.crl");
    write_revocations("elsewhere", server.crl_file, X509_FILETYPE_PEM);
    write_revocations("client", server.crl_file, X509_FILETYPE_PEM);
    write_revocations("server", server.crl_file, X509_FILETYPE_PEM);
    tls_fixture_begin(&server, &client);
    assert_false(can_exchange_data("localhost"));
    await_line("the certificate of CN=client is revoked according to ");
    tls_fixture_end();
}

TEST(no_part_of_a_revocation_file_is_skipped)
{
    static const int formats[][2] = {{X509_FILETYPE_ASN1, X509_FILETYPE_PEM}, {X509_FILETYPE_PEM, X509_FILETYPE_ASN1}};
    for (size_t i = 0; i < ARRAY_COUNT(formats); i++) {
        const char *path = tls_files_path(i == 0 ? "der-first.crl" : "pem-first.crl");
        write_revocations("elsewhere", path, formats[i][0]);
        write_revocations("client", path, formats[i][1]);
        struct certificate_file file;
        char text[ERROR_TEXT_BYTES];
        assert_int_equal(certificate_file_read_revocations(path, &file, text), ERR_CORRUPT_FILE);
        assert_non_null(strstr(text, i == 0 ? "revocation list 2 in" : "has both PEM and binary data"));
    }
}

/* ---- with and without TLS ---- */

TEST(a_protocol_mismatch_is_reported)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", NULL);
    tls_fixture_begin(&server, &client);
    int fd = connect_plain();
    static const char request[] = "GET /v1/data/a HTTP/1.1\r\nHost: a\r\n\r\n";
    assert_int_equal(send(fd, request, sizeof request - 1, 0), sizeof request - 1);
    uint8_t response[1000] = {0};
    ssize_t last;
    read_plain(fd, response, sizeof response - 1, &last);
    assert_int_equal(last, 0);
    assert_non_null(strstr((char *)response, "use https:// instead of http:"));
    assert_true(was_logged("the client sent plain HTTP to a TLS port"));
    close(fd);
    tls_fixture_end();

    tls_fixture_begin(NULL, &client);
    test.on_accepted = echo_all;
    assert_false(can_exchange_data("localhost"));
    assert_string_equal(client_net->error_text,
                        "the server doesn't use TLS; connect without TLS, or give the server a certificate");
    tls_fixture_end();
}

TEST(a_shared_address_accepts_both_but_no_client_falls_back)
{
    struct os_tls_settings both = tls_files_settings("ca", "server");
    both.allows_plaintext = true;
    const struct {
        const struct os_tls_settings *server, *client;
        bool good;
    } cases[] = {{&both, NULL, true}, {&both, &both, true}, {NULL, &both, false}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        tls_fixture_begin(cases[i].server, cases[i].client);
        if (can_exchange_data("localhost") != cases[i].good) fail_msg("case %zu: %s", i, client_net->error_text);
        tls_fixture_end();
    }
}

/* ---- peer ports ---- */

static const struct os_tls_settings self_signed = {.is_peer_port = true};

static struct os_tls_settings peer_settings(const char *certificate)
{
    struct os_tls_settings settings = tls_files_settings("ca", certificate);
    settings.is_peer_port = settings.requires_certificates = true;
    return settings;
}

TEST(peers_have_a_name_only_if_it_was_verified)
{
    struct os_tls_settings strict = peer_settings("server"), moving = strict, other_rule = strict;
    struct os_tls_settings foreign = peer_settings("untrusted"), expired = peer_settings("ended");
    moving.allows_self_signed = other_rule.allows_self_signed = true;
    other_rule.allowed_names = "somebody-else";
    const struct {
        const struct os_tls_settings *one, *other;
        bool good, has_names;
    } cases[] = {
        {&self_signed, &self_signed, true, false},
        {&self_signed, &moving, true, false},
        {&moving, &moving, true, true},
        {&moving, &strict, true, true},
        {&strict, &self_signed, false, false},
        {&moving, &foreign, false, false},
        {&moving, &expired, false, false},
        {&other_rule, &strict, false, false},
    };
    for (size_t i = 0; i < 2 * ARRAY_COUNT(cases); i++) {
        const struct os_tls_settings *ends[] = {cases[i / 2].one, cases[i / 2].other};
        tls_fixture_begin(ends[i % 2], ends[1 - i % 2]);
        if (can_exchange_data("localhost") != cases[i / 2].good) fail_msg("case %zu: %s", i, client_net->error_text);
        if (cases[i / 2].good) {
            assert_int_equal(net_common_name(client_net, test.clients[0].stream) != NULL, cases[i / 2].has_names);
            assert_int_equal(net_common_name(test.net, test.servers[0].stream) != NULL, cases[i / 2].has_names);
            assert_true(net_certificate_covers_host(test.net, test.servers[0].stream, "localhost"));
        }
        tls_fixture_end();
    }
}

TEST(peers_connect_only_to_peers)
{
    struct os_tls_settings lax = self_signed, https = tls_files_settings("ca", "server");
    lax.allows_plaintext = lax.allows_self_signed = https.skips_verification = true;
    lax.version_max = OS_TLS_1_2;
    struct os_tls_settings old = https;
    old.version_max = OS_TLS_1_2;
    old.protocols = OS_TLS_PEER_PROTOCOL;
    const struct os_tls_settings *others[] = {NULL, &https, &old};
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
        tls_fixture_begin(others[i], &lax);
        assert_false(can_exchange_data("localhost"));
        assert_false(waiting->connected);
        tls_fixture_end();

        tls_fixture_begin(&lax, others[i]);
        test.on_accepted = echo_all;
        write_text(dial("localhost"), "hello");
        await_line("rejected connection on peer endpoint");
        assert_int_equal(test.server_count, 0);
        tls_fixture_end();
    }
}

/* A relay that terminates TLS is the server of one connection and the client of another. */
TEST(only_the_ends_of_one_connection_share_an_exporter)
{
    uint8_t dialed[2][NET_EXPORTER_BYTES], accepted[2][NET_EXPORTER_BYTES];
    tls_fixture_begin(&self_signed, &self_signed);
    for (size_t i = 0; i < 2; i++) {
        assert_true(can_exchange_data("localhost"));
        assert_true(net_exporter(client_net, test.clients[i].stream, dialed[i]));
        assert_true(net_exporter(test.net, test.servers[i].stream, accepted[i]));
        assert_memory_equal(dialed[i], accepted[i], NET_EXPORTER_BYTES);
    }
    assert_memory_not_equal(dialed[0], accepted[1], NET_EXPORTER_BYTES);
    tls_fixture_end();
}

TEST(there_is_no_exporter_below_tls_1_3)
{
    struct os_tls_settings old = tls_files_settings("ca", "server");
    old.version_max = OS_TLS_1_2;
    const struct os_tls_settings *cases[] = {NULL, &old};
    uint8_t exporter[NET_EXPORTER_BYTES];
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        tls_fixture_begin(cases[i], cases[i]);
        assert_true(can_exchange_data("localhost"));
        assert_false(net_exporter(client_net, test.clients[0].stream, exporter));
        assert_false(net_exporter(test.net, test.servers[0].stream, exporter));
        tls_fixture_end();
    }
}

/* ---- renewal ---- */

static void copy_file(const char *from, const char *to)
{
    char data[8192], temporary[300];
    snprintf(temporary, sizeof temporary, "%s.new", tls_files_path(to));
    FILE *source = fopen(tls_files_path(from), "r"), *target = fopen(temporary, "w");
    size_t size = fread(data, 1, sizeof data, source);
    assert_int_equal(fwrite(data, 1, size, target), size);
    fclose(source);
    fclose(target);
    assert_int_equal(rename(temporary, tls_files_path(to)), 0);
}

TEST(changed_files_are_reloaded_and_connections_stay)
{
    copy_file("server.crt", "now.crt");
    copy_file("server.key", "now.key");
    struct os_tls_settings server = tls_files_settings("ca", "now"), client = tls_files_settings("ca", NULL);
    tls_fixture_begin(&server, &client);
    os_tls_watch(server_tls, test.loop);
    assert_true(can_exchange_data("localhost"));
    struct end *first = waiting;
    assert_in_range(os_tls_report(server_tls).ends_at, time(NULL) + 364 * DAY_S, time(NULL) + 365 * DAY_S);

    /* The new certificate doesn't match the old key. */
    copy_file("ending.crt", "now.crt");
    await_line("changed certificates were rejected, the old ones stay in use");
    assert_true(was_logged("doesn't match the certificate"));
    assert_true(os_tls_report(server_tls).has_rejected);
    assert_int_equal(os_tls_report(server_tls).rejected_reloads, 1);
    assert_true(can_exchange_data("localhost"));
    assert_string_equal(net_common_name(client_net, waiting->stream), "server");

    copy_file("ending.key", "now.key");
    await_line("certificates were reloaded");
    await_line("certificate expires soon");
    assert_false(os_tls_report(server_tls).has_rejected);
    assert_int_equal(os_tls_report(server_tls).rejected_reloads, 1);
    assert_in_range(os_tls_report(server_tls).ends_at, time(NULL) + 19 * DAY_S, time(NULL) + 20 * DAY_S);
    assert_true(can_exchange_data("localhost"));
    assert_string_equal(net_common_name(client_net, waiting->stream), "ending");

    size_t before = first->received_count;
    write_text(first, "still");
    while (first->received_count < before + 5) run_iterations(1);
    tls_fixture_end();
}

TEST(a_link_that_points_elsewhere_is_a_change)
{
    assert_int_equal(symlink("server.crt", tls_files_path("link.crt")), 0);
    assert_int_equal(symlink("server.key", tls_files_path("link.key")), 0);
    struct os_tls_settings server = tls_files_settings("ca", "link"), client = tls_files_settings("ca", NULL);
    tls_fixture_begin(&server, &client);
    os_tls_watch(server_tls, test.loop);
    unlink(tls_files_path("link.crt"));
    unlink(tls_files_path("link.key"));
    assert_int_equal(symlink("ending.crt", tls_files_path("link.crt")), 0);
    assert_int_equal(symlink("ending.key", tls_files_path("link.key")), 0);
    await_line("certificates were reloaded");
    assert_true(can_exchange_data("localhost"));
    assert_string_equal(net_common_name(client_net, waiting->stream), "ending");
    tls_fixture_end();
}

TEST(bad_settings_name_the_file)
{
    struct os_tls_settings good = tls_files_settings("ca", "server"), bad[6] = {good, good, good, good, good, good};
    static const char *const texts[] = {"missing.crt", "doesn't match",        "ca.key",
                                        "missing.crl", "unknown cipher suite", "has no private key"};
    bad[0].certificate_file = tls_files_path("missing.crt");
    bad[1].key_file = tls_files_path("client.key");
    bad[2].ca_file = tls_files_path("ca.key");
    bad[3].crl_file = tls_files_path("missing.crl");
    bad[4].cipher_suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_WITH_LOVE";
    bad[5].key_file = tls_files_path("server.crt");
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) {
        char text[ERROR_TEXT_BYTES];
        assert_null(os_tls_new(&bad[i], &logger_none, text));
        if (strstr(text, texts[i]) == NULL) fail_msg("case %zu: %s", i, text);
    }
}

TEST(an_open_key_is_a_warning)
{
    copy_file("server.crt", "open.crt");
    copy_file("server.key", "open.key"); /* created with the umask's permissions */
    assert_int_equal(chmod(tls_files_path("open.key"), 0644), 0);
    struct os_tls_settings server = tls_files_settings("ca", "open");
    tls_fixture_begin(&server, NULL);
    assert_true(was_logged("every user on this host can read the key"));
    tls_fixture_end();
}

/* ---- versions ---- */

TEST(versions_and_cipher_suites_are_as_set)
{
    const struct {
        enum os_tls_version server_min, client_max;
        const char *server_suites, *client_suites;
        bool good;
    } cases[] = {
        {OS_TLS_ANY_VERSION, OS_TLS_1_2, NULL, NULL, true},
        {OS_TLS_1_3, OS_TLS_1_3, NULL, NULL, true},
        {OS_TLS_1_3, OS_TLS_1_2, NULL, NULL, false},
        {OS_TLS_1_2, OS_TLS_1_2, "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
         "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", true},
        {OS_TLS_1_2, OS_TLS_1_2, "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
         false},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", "client");
        server.requires_certificates = true;
        server.version_min = cases[i].server_min;
        client.version_max = cases[i].client_max;
        server.cipher_suites = cases[i].server_suites;
        client.cipher_suites = cases[i].client_suites;
        tls_fixture_begin(&server, &client);
        if (can_exchange_data("localhost") != cases[i].good) fail_msg("case %zu: %s", i, client_net->error_text);
        if (!cases[i].good) await_line("the two sides have no ");
        tls_fixture_end();
    }
}

/* ---- hostile peers ---- */

#define HALF_OPEN_COUNT 1500

TEST(half_open_handshakes_delay_no_other_client)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", NULL);
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    struct end *first = waiting;
    static int fds[HALF_OPEN_COUNT];
    struct os_usage before = os_usage();
    for (size_t i = 0; i < HALF_OPEN_COUNT; i++) {
        fds[i] = connect_plain();
        /* The beginning of a handshake record. The rest never comes. */
        assert_int_equal(send(fds[i], "\x16\x03\x01\x02\x00\x01", i % 3 * 3, MSG_NOSIGNAL), i % 3 * 3);
        if (i % 20 == 0) run_iterations(1);
    }
    run_iterations(20);
    /* Existing connections continue, and new ones are accepted. */
    size_t received = first->received_count;
    write_text(first, "still");
    while (first->received_count < received + 5) run_iterations(1);
    assert_true(can_exchange_data("localhost"));
    assert_true(was_logged("too many handshakes are in progress"));
    size_t open = 0;
    for (size_t i = 0; i < HALF_OPEN_COUNT; i++) {
        uint8_t byte;
        ssize_t size = recv(fds[i], &byte, 1, MSG_DONTWAIT);
        open += size < 0 && errno == EAGAIN;
        close(fds[i]);
    }
    assert_in_range(open, 1, HANDSHAKES_MAX);
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__) /* sanitizers keep freed memory */
    assert_true(os_usage().resident_bytes < before.resident_bytes + HANDSHAKES_MAX * 128u * 1024);
#else
    (void)before;
#endif
    tls_fixture_end();
}

/* Connects from 127.0.0.`host`. The socket doesn't block. */
static int connect_from(uint32_t host, uint16_t port)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK - 1 + host)}};
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    assert_int_equal(bind(fd, (struct sockaddr *)&from, sizeof from), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    return fd;
}

static SSL *plain_ssl(SSL_CTX **context, int fd, int version)
{
    *context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_max_proto_version(*context, version);
    SSL *ssl = SSL_new(*context);
    SSL_set_fd(ssl, fd);
    return ssl;
}

/* Performs the handshake of a blocking socket without blocking, because the server runs on this thread. */
static int handshake_beside(SSL *ssl)
{
    for (;;) {
        int outcome = SSL_do_handshake(ssl);
        if (outcome == 1 || SSL_get_error(ssl, outcome) != SSL_ERROR_WANT_READ) return outcome;
        run_iterations(1);
    }
}

/* Returns a member's end of a connection to test.port, before its handshake. */
static SSL *member_new(void)
{
    SSL_CTX *context;
    SSL *ssl = plain_ssl(&context, connect_from(1, test.port), TLS1_3_VERSION);
    SSL_CTX_free(context);
    assert_int_equal(SSL_use_certificate_file(ssl, tls_files_path("client.crt"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(SSL_use_PrivateKey_file(ssl, tls_files_path("client.key"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(SSL_set1_groups_list(ssl, "X25519"), 1); /* avoids a HelloRetryRequest */
    SSL_set_alpn_protos(ssl, (const unsigned char *)"\14" OS_TLS_PEER_PROTOCOL, sizeof OS_TLS_PEER_PROTOCOL);
    SSL_set_connect_state(ssl);
    return ssl;
}

static void member_free(SSL *ssl)
{
    close(SSL_get_fd(ssl));
    SSL_free(ssl);
    ERR_clear_error();
}

static bool is_readable(int fd)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) > 0;
}

/* Sends the member's hello, and waits until the response has arrived, without reading it. */
static void member_send_hello(SSL *ssl)
{
    BIO *socket = SSL_get_rbio(ssl);
    BIO_up_ref(socket);
    SSL_set0_rbio(ssl, BIO_new(BIO_s_mem()));
    assert_int_equal(SSL_do_handshake(ssl), -1);
    SSL_set0_rbio(ssl, socket);
    while (!is_readable(SSL_get_fd(ssl))) run_iterations(1);
    run_iterations(2);
}

#define FLOOD_COUNT (2 * HANDSHAKES_MAX + 100)

static void open_flood(int fds[static FLOOD_COUNT], uint32_t host, uint16_t port, struct bytes first)
{
    for (size_t i = 0; i < FLOOD_COUNT; i++) {
        fds[i] = connect_from(host, port);
        assert_int_equal(send(fds[i], first.data, first.size, MSG_NOSIGNAL), first.size);
        if (i % 16 == 0) run_iterations(1);
    }
    await_line("too many handshakes are in progress");
}

/* A member has high latency, so that a flood fills the table twice while the member's next flight is in transit. */
TEST(floods_evict_their_own_connections)
{
    uint8_t hello[4096];
    tls_fixture_begin(&self_signed, NULL);
    SSL *template = member_new();
    int template_fd = SSL_get_fd(template);
    SSL_set_bio(template, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    assert_int_equal(SSL_do_handshake(template), -1);
    int hello_size = BIO_read(SSL_get_wbio(template), hello, sizeof hello);
    assert_true(hello_size > 50);
    SSL_free(template);
    close(template_fd);
    tls_fixture_end();

    const struct {
        uint32_t host; /* the member's is 1 */
        size_t sent_bytes;
        bool at_client_port, member_is_silent;
    } cases[] = {
        {.host = 1},
        {.host = 1, .sent_bytes = 50},
        {.host = 2, .member_is_silent = true},
        {.host = 2, .sent_bytes = (size_t)hello_size},
        {.host = 1, .at_client_port = true, .member_is_silent = true},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct os_tls_settings https = tls_files_settings("ca", "server");
        tls_fixture_begin(&self_signed, &https);
        struct net_listener *other;
        assert_int_equal(net_listen(client_net, "127.0.0.1", 0, &listener_handler, &test, &other), ERR_OK);
        SSL *member = member_new();
        if (!cases[i].member_is_silent) member_send_hello(member);

        static int fds[FLOOD_COUNT];
        uint16_t port = cases[i].at_client_port ? net_listener_port(client_net, other) : test.port;
        open_flood(fds, cases[i].host, port, bytes_of(hello, cases[i].sent_bytes));
        if (handshake_beside(member) != 1) fail_msg("case %zu: the member was evicted", i);
        run_until(one_accepted);

        for (size_t j = 0; j < FLOOD_COUNT; j++) reset_plain(fds[j]);
        member_free(member);
        tls_fixture_end();
    }
}

#define CROWD_COUNT (HANDSHAKES_MAX + 100)

static size_t crowd_accepted_count;

static void count_and_abort(void *user, struct net_stream *stream, const char *peer)
{
    (void)user, (void)peer;
    crowd_accepted_count++;
    net_abort(test.net, stream);
}

/* Opens a client port, and sends it a ClientHello from each of the crowd. */
static void begin_crowd(SSL *crowd[static CROWD_COUNT], uint32_t host_count)
{
    static const struct net_listener_handler handler = {.accepted = count_and_abort};
    struct os_tls_settings server = tls_files_settings("ca", "server");
    struct net_listener *listener;
    os_raise_open_files_limit();
    tls_fixture_begin(&server, NULL);
    os_tls_security(server_tls)->handshakes_max = SIZE_MAX;
    crowd_accepted_count = 0;
    assert_int_equal(net_listen(test.net, "127.0.0.1", 0, &handler, NULL, &listener), ERR_OK);

    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    assert_int_equal(SSL_CTX_set1_groups_list(context, "X25519"), 1);
    for (uint32_t i = 0; i < CROWD_COUNT; i++) {
        crowd[i] = SSL_new(context);
        SSL_set_fd(crowd[i], connect_from(1 + i % host_count, net_listener_port(test.net, listener)));
        assert_int_equal(SSL_connect(crowd[i]), -1);
    }
    SSL_CTX_free(context);
}

TEST(a_crowd_loses_no_handshake)
{
    static const uint32_t host_counts[] = {1, CROWD_COUNT};
    for (size_t round = 0; round < ARRAY_COUNT(host_counts); round++) {
        SSL *crowd[CROWD_COUNT];
        begin_crowd(crowd, host_counts[round]);
        run_iterations(CROWD_COUNT / LISTENER_ACCEPTS_PER_EVENT + 1);
        while (crowd_accepted_count < CROWD_COUNT) {
            for (size_t i = 0; i < CROWD_COUNT; i++) {
                if (is_readable(SSL_get_fd(crowd[i]))) SSL_do_handshake(crowd[i]);
            }
            run_iterations(1);
            assert_int_equal(os_tls_report(server_tls).closed_handshakes, 0);
        }
        for (size_t i = 0; i < CROWD_COUNT; i++) member_free(crowd[i]);
        tls_fixture_end();
    }
}

TEST(a_client_that_has_left_gets_no_server_hello)
{
    SSL *crowd[CROWD_COUNT];
    begin_crowd(crowd, 1);
    for (size_t i = 0; i < CROWD_COUNT; i++) assert_int_equal(shutdown(SSL_get_fd(crowd[i]), SHUT_WR), 0);
    for (size_t i = 0; i < CROWD_COUNT; i++) {
        while (!is_readable(SSL_get_fd(crowd[i]))) run_iterations(1);
        assert_true(recv(SSL_get_fd(crowd[i]), &(char){0}, 1, 0) <= 0);
        member_free(crowd[i]);
    }
    tls_fixture_end();
}

/* Other files have taken all but a few descriptors. The flood's own sockets are above the limit. */
TEST(a_flood_leaves_file_descriptors_to_others)
{
    enum { LIMIT = 1024, FREE_COUNT = HANDSHAKE_RESERVED_FDS + 20, COUNT = 300 };
    struct rlimit before;
    os_raise_open_files_limit();
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    struct rlimit small = {.rlim_cur = LIMIT, .rlim_max = before.rlim_max};
    tls_fixture_begin(&self_signed, NULL);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &small), 0);
    struct net *port = os_net_secured_port(test.os_net, os_tls_security(server_tls));
    struct net_listener *listener;
    assert_int_equal(net_listen(port, "127.0.0.1", 0, &listener_handler, &test, &listener), ERR_OK);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);

    int flood[COUNT], others[LIMIT];
    for (size_t i = 0; i < COUNT; i++) {
        int fd = connect_from(1, net_listener_port(port, listener));
        flood[i] = fcntl(fd, F_DUPFD_CLOEXEC, LIMIT);
        close(fd);
    }
    size_t other_count = 0;
    do {
        others[other_count] = dup(flood[0]);
    } while (others[other_count++] < LIMIT - FREE_COUNT);
    run_iterations(COUNT);

    assert_true(was_logged("too many handshakes are in progress"));
    for (int fd = LIMIT - HANDSHAKE_RESERVED_FDS; fd < LIMIT; fd++) assert_int_equal(fcntl(fd, F_GETFD), -1);
    for (size_t i = 0; i < other_count; i++) close(others[i]);
    for (size_t i = 0; i < COUNT; i++) reset_plain(flood[i]);
    tls_fixture_end();
}

static bool has_received_a_byte(void)
{
    return test.servers[0].received_count == 1;
}

TEST(key_updates_are_limited)
{
    tls_fixture_begin(&self_signed, NULL);
    SSL *member = member_new();
    assert_int_equal(handshake_beside(member), 1);
    run_until(one_accepted);
    for (unsigned i = 0; i < 2 * OS_TLS_CONTROL_MESSAGES_MAX; i++) {
        assert_int_equal(SSL_key_update(member, SSL_KEY_UPDATE_REQUESTED), 1);
        assert_int_equal(SSL_do_handshake(member), 1);
        if (i > 0) continue;
        assert_int_equal(SSL_write(member, "a", 1), 1);
        run_until(has_received_a_byte);
    }
    assert_int_equal(SSL_write(member, "b", 1), 1);
    run_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_RESET);
    assert_int_equal(test.servers[0].received_count, 1);
    member_free(member);
    tls_fixture_end();
}

TEST(renegotiation_is_rejected)
{
    struct os_tls_settings server = tls_files_settings("ca", "server");
    tls_fixture_begin(&server, NULL);
    test.on_accepted = echo_all;
    int fd = connect_plain();
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    SSL_CTX *context;
    SSL *ssl = plain_ssl(&context, fd, TLS1_2_VERSION);
    SSL_set_connect_state(ssl);
    assert_int_equal(handshake_beside(ssl), 1);
    assert_int_equal(SSL_renegotiate(ssl), 1);
    assert_int_not_equal(handshake_beside(ssl), 1);
    assert_int_equal(ERR_GET_REASON(ERR_peek_error()), SSL_R_NO_RENEGOTIATION);
    ERR_clear_error();
    SSL_free(ssl);
    SSL_CTX_free(context);
    close(fd);
    tls_fixture_end();
}

/* The client sends a chain that exceeds the limit: the same certificate, repeated. */
TEST(oversized_chains_are_rejected)
{
    struct os_tls_settings server = tls_files_settings("ca", "server");
    server.requires_certificates = true;
    server.failure_event = "rejected connection on client endpoint";
    tls_fixture_begin(&server, NULL);
    int fd = connect_plain();
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    SSL_CTX *context;
    SSL *ssl = plain_ssl(&context, fd, TLS1_3_VERSION);
    assert_int_equal(SSL_use_certificate_file(ssl, tls_files_path("client.crt"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(SSL_use_PrivateKey_file(ssl, tls_files_path("client.key"), SSL_FILETYPE_PEM), 1);
    for (int i = 0; i < 300; i++) assert_int_equal(SSL_add1_chain_cert(ssl, SSL_get_certificate(ssl)), 1);
    SSL_set_connect_state(ssl);
    handshake_beside(ssl);
    await_line("rejected connection on client endpoint");
    assert_true(was_logged("excessive message size"));
    assert_int_equal(test.server_count, 0);
    SSL_free(ssl);
    SSL_CTX_free(context);
    close(fd);
    ERR_clear_error();
    tls_fixture_end();
}

static size_t wanted_count;

static bool all_accepted(void)
{
    return test.server_count == wanted_count;
}

/* The other end accepts connections, but sends nothing. */
TEST(a_handshake_can_be_aborted)
{
    struct os_tls_settings client = tls_files_settings("ca", NULL);
    tls_fixture_begin(NULL, &client);
    for (int i = 0; i < 3; i++) {
        struct end *end = dial("localhost");
        wanted_count = test.server_count + 1;
        run_until(all_accepted);
        run_iterations(5);
        if (i == 0) close_end(end);
        if (i > 0) abort_end(end);
    }
    tls_fixture_end(); /* the leak sanitizer checks that nothing is left */
}

TEST(a_silent_handshake_times_out)
{
    struct os_tls_settings server = tls_files_settings("ca", "server");
    tls_fixture_begin(&server, NULL);
    int fd = connect_plain();
    await_line("timed out after 10 s");
    run_iterations(2);
    uint8_t byte;
    assert_int_equal(recv(fd, &byte, 1, 0), 0);
    close(fd);
    tls_fixture_end();
}

/* Starting without the list would let revoked certificates in. */
TEST(an_invalid_revocation_list_is_an_error)
{
    copy_file("server.crt", "invalid.crl");
    struct os_tls_settings server = tls_files_settings("ca", "server");
    server.crl_file = tls_files_path("invalid.crl");
    char text[ERROR_TEXT_BYTES];
    assert_null(os_tls_new(&server, &logger_none, text));
    assert_non_null(strstr(text, "has no revocation list"));
    assert_non_null(strstr(text, "invalid.crl"));
}

int main(void)
{
    return unit_run(tls_fixture_create_files, tls_fixture_remove_files);
}
