/*
 * A client without permission must learn nothing about the keys, not even from the time that its denial takes. So the
 * node must not look at them. These tests make every access to the index of keys crash, and then send each method and
 * route of the server's tables. If one crashes, a debugger shows the function that has looked.
 */
#include "api/etcd/etcd.h"
#include "codec/transcode.h"
#include "connection_steps.h"
#include "kv/kv_internal.h"
#include "store/store_internal.h"

/* The bits of a variant choose how a message is filled in. The two above them choose the field of each oneof. */
enum { SETS_FLAGS = 1, HAS_RANGE_END = 2, ONEOF_SHIFT = 2, VARIANT_COUNT = 16 };
#define MESSAGE_DEPTH_MAX 4u

static struct buffer authorizations[3]; /* no credentials, a forged token, and a user who has another prefix */
static void *index_root;
static unsigned sent_count, denied_count;

static void observe_request(const struct awaited_request *request)
{
    if (request->wait == API_READ) assert_int_equal(request->read.prefetch_key.size, 0);
    fixture.node.error = request->wait == API_CHECK_PASSWORD ? ERR_BAD_PASSWORD : ERR_OK;
}

static struct snapshot_download *open_no_snapshot(void *host, struct api_snapshot_kind kind)
{
    (void)host, (void)kind;
    fail_msg("a snapshot was opened");
    return NULL;
}

static int hide_keys(void **state)
{
    (void)state;
    static const struct api_snapshots snapshots = {.open = open_no_snapshot};
    clients_open(&fixture, 64 * MIB);
    fixture.node.api.snapshots = &snapshots;
    fixture.observe = observe_request;
    fixture_put(&fixture.node, bytes_of_string("hidden/"), bytes_of_string("value"));
    fixture_put(&fixture.node, bytes_of_string("hidden/1"), bytes_of_string("value"));

    struct permission own = {PERMISSION_READ_WRITE, .key = bytes_of_string("own/"),
                             .range_end = bytes_of_string("own0")};
    change_users(USER_ADD, "neighbor", "", "hash");
    change_users(ROLE_ADD, "own", "", "");
    fixture_change_users(&fixture.node,
                         &(struct users_change){ROLE_GRANT, .name = bytes_of_string("own"), .permission = own});
    change_users(USER_GRANT, "neighbor", "own", "");
    enable_users();
    change_users(USERS_SECRET, "", "", "the cluster's secret");

    uint64_t neighbor = users_find(kv_users(fixture.node.kv), bytes_of_string("neighbor"))->id;
    buffer_append_string(&authorizations[0], "x-nothing: none");
    buffer_append_string(&authorizations[1], "authorization: forged");
    buffer_append_string(&authorizations[2], "authorization: ");
    assert_true(authenticator_issue_token(fixture.authenticator, neighbor, &authorizations[2]));

    struct index *index = &fixture_store(&fixture.node)->index;
    index_root = index->root;
    index->root = (void *)sizeof(void *); /* no page is mapped there */
    sent_count = denied_count = 0;
    return 0;
}

static int restore_keys(void **state)
{
    fixture_store(&fixture.node)->index.root = index_root;
    for (size_t i = 0; i < ARRAY_COUNT(authorizations); i++) buffer_free(&authorizations[i]);
    return close_fixture(state);
}

/* ---- sending ---- */

static bool contains(struct bytes text, const char *part)
{
    return text.size > 0 && memmem(text.data, text.size, part, strlen(part)) != NULL;
}

/* Sends the bytes on a new connection, and frees them. */
static void exchange(struct buffer *request)
{
    struct client_socket *socket = clients_connect(&fixture);
    socket_send(socket, buffer_bytes(request));
    clients_settle(&fixture);

    struct bytes response = buffer_bytes(&socket->received);
    sent_count++;
    denied_count += contains(response, "HTTP/1.1 401") || contains(response, "HTTP/1.1 403");
    socket_leave(socket);
    clients_settle(&fixture);
    buffer_free(request);
}

/* `header` is one more header line, without its end. */
static void send_http(const char *method, const char *target, const char *header, struct bytes body)
{
    for (size_t i = 0; i < ARRAY_COUNT(authorizations); i++) {
        struct buffer request = {0};
        buffer_append_format(&request, "%s %s HTTP/1.1\r\nHost: h\r\n%s\r\n%s\r\nContent-Length: %zu\r\n\r\n", method,
                             target, buffer_string(&authorizations[i]), header, body.size);
        if (body.size > 0) buffer_append(&request, body.data, body.size);
        exchange(&request);
    }
}

static void send_grpc(const char *path, struct bytes message)
{
    for (size_t i = 0; i < ARRAY_COUNT(authorizations); i++) {
        struct buffer frames = {0};
        frame_append_preface(&frames);
        frame_append_call(&frames, 1, path, buffer_string(&authorizations[i]));
        frame_append_message(&frames, 1, message, true);
        exchange(&frames);
    }
}

/* ---- etcd's methods ---- */

/* Appends a message in which every key, and the name of every lock, is a hidden one. */
static void append_message(const ProtobufCMessageDescriptor *type, unsigned variant, unsigned depth, struct buffer *out)
{
    unsigned oneof_number = 0;
    for (const ProtobufCFieldDescriptor *field = type->fields; field < type->fields + type->n_fields; field++) {
        if (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF && oneof_number++ != variant >> ONEOF_SHIFT) continue;

        if (field->type == PROTOBUF_C_TYPE_MESSAGE && depth < MESSAGE_DEPTH_MAX) {
            struct buffer inner = {0};
            /* A nested transaction has reads, and not yet another transaction. */
            append_message(field->descriptor, depth == 0 ? variant : variant % (1 << ONEOF_SHIFT), depth + 1, &inner);
            protobuf_append_bytes_present(out, field->id, buffer_bytes(&inner));
            buffer_free(&inner);
        } else if (field->type == PROTOBUF_C_TYPE_BOOL) {
            protobuf_append_number(out, field->id, variant & SETS_FLAGS);
        } else if (strcmp(field->name, "key") == 0 || strcmp(field->name, "name") == 0) {
            protobuf_append_bytes(out, field->id, bytes_of_string("hidden/"));
        } else if (strcmp(field->name, "range_end") == 0 && variant & HAS_RANGE_END) {
            protobuf_append_bytes(out, field->id, bytes_of_string("hidden0"));
        }
    }
}

static void send_variants(const struct etcd_method *method)
{
    struct buffer message = {0}, previous = {0}, json = {0}, problem = {0};
    for (unsigned variant = 0; variant < VARIANT_COUNT; variant++) {
        buffer_clear(&message);
        append_message(method->request, variant, 0, &message);
        if (variant > 0 && bytes_equal(buffer_bytes(&message), buffer_bytes(&previous))) continue;
        buffer_set(&previous, buffer_bytes(&message));

        send_grpc(method->path, buffer_bytes(&message));
        if (method->json_path == NULL) continue;
        buffer_clear(&json);
        assert_true(transcode_to_json(method->request, buffer_bytes(&message), &json, &problem));
        send_http("POST", method->json_path, "Accept: */*", buffer_bytes(&json));
    }
    buffer_free(&message);
    buffer_free(&previous);
    buffer_free(&json);
}

TEST_WITH(no_method_looks_at_keys_without_permission, hide_keys, restore_keys)
{
    for (size_t i = 0; etcd_method_at(i) != NULL; i++) send_variants(etcd_method_at(i));
}

/* Otherwise the test above could pass because its requests are malformed. */
TEST_WITH(each_generated_transaction_is_denied, hide_keys, restore_keys)
{
    send_variants(etcd_method_of(bytes_of_string("/etcdserverpb.KV/Txn")));
    /* Half of the requests use the gateway. It responds with 400 to those without credentials, as etcd does. */
    assert_int_equal(denied_count, sent_count / 2 / 3 * 2);
}

/* A member that has missed a revocation passes the command on to the leader. */
TEST_WITH(the_log_looks_at_no_keys_of_a_command_that_it_denies, hide_keys, restore_keys)
{
    struct bytes key = bytes_of_string("hidden/"), end = bytes_of_string("hidden0");
    struct txn_compare compare = {.target = COMPARE_VALUE, .key = key, .range_end = end};
    struct txn_op keep = {.kind = TXN_PUT, .put = {.key = key, .keep_value = true}};
    struct command command = {COMMAND_TXN,
                              .txn = {.compares = &compare, .compare_count = 1, .success = &keep, .success_count = 1}};
    command.user = users_find(kv_users(fixture.node.kv), bytes_of_string("neighbor"))->id;

    struct entry *entry = command_encode(&command);
    assert_int_equal(fixture_apply(&fixture.node, entry).error, ERR_DENIED);
    entry_unref(entry);

    keep = (struct txn_op){.kind = TXN_DELETE, .delete = {.key = key, .range_end = end}};
    entry = command_encode(&command);
    assert_int_equal(kv_check_on_full_disk(fixture.node.kv, entry), ERR_NO_SPACE);
    entry_unref(entry);
}

/* ---- REST ---- */

TEST_WITH(no_route_looks_at_keys_without_permission, hide_keys, restore_keys)
{
    static const struct {
        const char *method, *query, *header, *body;
    } forms[] = {
        {"GET", "", "Accept: */*", ""},
        {"GET", "?serializable=true", "If-None-Match: *", ""},
        {"GET", "?revision=2", "Accept: */*", ""},
        {"GET", "?key=hidden/1", "Accept: */*", ""},
        {"GET", "?prefix=hidden/", "Accept: */*", ""},
        {"GET", "?prefix=hidden/&revision=2", "Accept: */*", ""},
        {"GET", "?prefix=hidden/&from_revision=2", "Accept: */*", ""},
        {"GET", "?prefixes=true", "Accept: */*", ""},
        {"PUT", "", "Accept: */*", "value"},
        {"PUT", "?ttl=60", "If-Match: *", "value"},
        {"PUT", "?lease=7", "Accept: */*", "value"},
        {"PUT", "?prefix=hidden/&keys=1", "Accept: */*", ""},
        {"DELETE", "", "Accept: */*", ""},
        {"DELETE", "", "If-Match: *", ""},
        {"DELETE", "?prefix=hidden/", "Accept: */*", ""},
        {"POST", "", "Accept: */*", "{\"k\":\"hidden/1\",\"v\":\"1\"}"},
        {"POST", "", "Accept: */*", "{\"if\":[{\"k\":\"hidden/1\",\"v\":\"1\"}]}"},
        {"POST", "", "Accept: */*", "{\"then\":[{\"op\":\"get\",\"k\":\"hidden/1\"}]}"},
    };
    for (size_t i = 0; api_route_path_at(i) != NULL; i++) {
        const char *path = api_route_path_at(i);
        bool takes_name = strlen(path) > 1 && path[strlen(path) - 1] == '/';
        for (size_t j = 0; j < ARRAY_COUNT(forms); j++) {
            struct buffer target = {0};
            buffer_append_format(&target, "%s%s%s", path, takes_name ? "hidden/1" : "", forms[j].query);
            send_http(forms[j].method, buffer_string(&target), forms[j].header, bytes_of_string(forms[j].body));
            buffer_free(&target);
        }
    }
    assert_true(denied_count > 0);
}
