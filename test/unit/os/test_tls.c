#include "tls_fixture.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/crypto/certificate.h"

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

int main(void)
{
    return unit_run(tls_fixture_create_files, tls_fixture_remove_files);
}
