#include "replog/peers/peer_codec.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/protobuf.h"
#include "base/release.h"

/* A frame has room for the largest batch that raft sends, even if that is one entry above the batch limit, and for a
   snapshot chunk. */
_Static_assert(PEER_FRAME_BYTES_MAX >= PEER_PROTOBUF_BYTES_MAX + ENTRY_HEADER_BYTES + ENTRY_PAYLOAD_BYTES_MAX,
               "the largest entry fits into a frame");

#define SIZE_OFFSET 0
#define CRC_OFFSET 4
#define PROTOBUF_BYTES_OFFSET 8
#define KIND_OFFSET 12
#define CHECKED_OFFSET 8

/* The largest size of all fields of one message: tags of two bytes, numbers of ten bytes, and the texts of a
   greeting. */
#define FIELDS_BYTES_MAX (32u * 12 + NODE_ID_BYTES_MAX + 32)
_Static_assert(FIELDS_BYTES_MAX <= PEER_PROTOBUF_BYTES_MAX, "a message's fields fit into a frame");

/* ---- frames ---- */

static uint32_t frame_crc(const uint8_t *frame, size_t frame_bytes)
{
    return crc32c(0, frame + CHECKED_OFFSET, frame_bytes - CHECKED_OFFSET);
}

/* Makes room for a whole frame. Returns the place for its protobuf message. The trailer follows that message. */
static uint8_t *begin_frame(struct buffer *out, size_t trailer_bytes)
{
    CHECK(trailer_bytes <= PEER_FRAME_BYTES_MAX - PEER_PROTOBUF_BYTES_MAX);
    buffer_reserve(out, PEER_FRAME_HEADER_BYTES + FIELDS_BYTES_MAX + trailer_bytes);
    return out->data + out->size + PEER_FRAME_HEADER_BYTES;
}

/* Writes the header of the frame whose content is complete. */
static void end_frame(struct buffer *out, enum peer_frame_kind kind, const uint8_t *protobuf_end, const uint8_t *end)
{
    uint8_t *frame = out->data + out->size;
    const uint8_t *content = frame + PEER_FRAME_HEADER_BYTES;
    put_u32(frame + SIZE_OFFSET, (uint32_t)(end - content));
    put_u32(frame + PROTOBUF_BYTES_OFFSET, (uint32_t)(protobuf_end - content));
    put_u32(frame + KIND_OFFSET, kind);
    size_t frame_bytes = (size_t)(end - frame);
    put_u32(frame + CRC_OFFSET, frame_crc(frame, frame_bytes));
    out->size += frame_bytes;
}

enum error peer_frame_next(struct bytes bytes, struct peer_frame *out, size_t *frame_bytes)
{
    *frame_bytes = 0;
    /* Check each field as soon as it has arrived, so that a stranger is recognised by its first bytes. */
    if (bytes.size < PROTOBUF_BYTES_OFFSET) {
        if (bytes.size >= 4 && get_u32(bytes.data + SIZE_OFFSET) > PEER_FRAME_BYTES_MAX) return ERR_BAD_FRAME;
        return ERR_NOT_READY;
    }
    uint32_t content_bytes = get_u32(bytes.data + SIZE_OFFSET);
    if (content_bytes > PEER_FRAME_BYTES_MAX) return ERR_BAD_FRAME;
    size_t whole = PEER_FRAME_HEADER_BYTES + (size_t)content_bytes;
    if (bytes.size < PEER_FRAME_HEADER_BYTES) {
        *frame_bytes = whole;
        return ERR_NOT_READY;
    }
    uint32_t protobuf_bytes = get_u32(bytes.data + PROTOBUF_BYTES_OFFSET);
    uint32_t kind = get_u32(bytes.data + KIND_OFFSET);
    if (protobuf_bytes > content_bytes || protobuf_bytes > PEER_PROTOBUF_BYTES_MAX) return ERR_BAD_FRAME;
    if (kind != PEER_FRAME_GREETING && kind != PEER_FRAME_MESSAGE) return ERR_BAD_FRAME;
    if (kind == PEER_FRAME_GREETING && protobuf_bytes != content_bytes) return ERR_BAD_FRAME;
    *frame_bytes = whole;
    if (bytes.size < whole) return ERR_NOT_READY;
    if (frame_crc(bytes.data, whole) != get_u32(bytes.data + CRC_OFFSET)) return ERR_BAD_FRAME;
    const uint8_t *content = bytes.data + PEER_FRAME_HEADER_BYTES;
    *out = (struct peer_frame){
        .kind = (enum peer_frame_kind)kind,
        .message = bytes_of(content, protobuf_bytes),
        .trailer = bytes_of(content + protobuf_bytes, content_bytes - protobuf_bytes),
    };
    return ERR_OK;
}

/* ---- fields ---- */

/* Writes a number unless it is zero. The tag gives the encoding. */
static inline uint8_t *put_field(uint8_t *at, uint32_t tag, uint64_t value)
{
    if (value == 0) return at;
    at = protobuf_put_varint(at, tag);
    if ((tag & 7) == PROTOBUF_VARINT) return protobuf_put_varint(at, value);
    put_u64(at, value);
    return at + 8;
}

/*
 * The numbers in both messages of proto/peer.proto: field number, encoding, member of the struct. The same lists serve
 * for reading and writing, so that the two can't differ.
 */
#define GREETING_NUMBERS(FIELD)                                                                                        \
    FIELD(1, VARINT, version_min)                                                                                      \
    FIELD(2, VARINT, version_max)                                                                                      \
    FIELD(3, FIXED64, cluster_id)                                                                                      \
    FIELD(4, FIXED64, member)                                                                                          \
    FIELD(6, VARINT, incarnation)                                                                                      \
    FIELD(7, FIXED64, founding_nonce)                                                                                  \
    FIELD(8, FIXED64, membership_hash)                                                                                 \
    FIELD(10, VARINT, term)                                                                                            \
    FIELD(11, VARINT, known.incarnation)                                                                               \
    FIELD(12, VARINT, known.term)                                                                                      \
    FIELD(13, VARINT, known.last_term)                                                                                 \
    FIELD(14, VARINT, known.last_index)                                                                                \
    FIELD(15, VARINT, compared)                                                                                        \
    FIELD(16, VARINT, rival)                                                                                           \
    FIELD(20, VARINT, members_index)                                                                                   \
    FIELD(21, VARINT, removed)                                                                                         \
    FIELD(22, VARINT, wish)                                                                                            \
    FIELD(23, VARINT, refusal)                                                                                         \
    FIELD(24, FIXED64, token)                                                                                          \
    FIELD(25, FIXED64, receiver)
#define GREETING_NODE_ID 5
#define GREETING_PRODUCT 9
#define GREETING_PLACE 17
#define GREETING_CLIENT_URL 18
#define GREETING_MEMBERS 19
#define GREETING_OBJECTION 26
#define GREETING_NONCE 27
#define GREETING_PROOF 28
#define GREETING_REPORT 29

#define PROOF_KEY 1
#define PROOF_SIGNATURE 2
#define PROOF_BYTES (KEY_BYTES + KEY_SIGNATURE_BYTES + 4)

#define PLACE_NUMBERS(FIELD)                                                                                           \
    FIELD(1, FIXED64, member)                                                                                          \
    FIELD(2, VARINT, incarnation)                                                                                      \
    FIELD(4, VARINT, port)
#define PLACE_HOST 3
#define PLACE_BYTES_MAX (3u * 12 + 3 + ADDRESS_BYTES_MAX)

#define URL_NUMBERS(FIELD)                                                                                             \
    FIELD(2, VARINT, port)                                                                                             \
    FIELD(3, VARINT, https)
#define URL_HOST 1
#define URL_BYTES_MAX (2u * 12 + 3 + ADDRESS_BYTES_MAX)

#define GREETING_LISTS_BYTES_MAX                                                                                       \
    (MEMBERS_MAX * (PLACE_BYTES_MAX + 4) + MEMBER_URLS_MAX * (URL_BYTES_MAX + 4) + CONFIGURATION_BYTES_MAX +           \
     ERROR_TEXT_BYTES + 4 + NONCE_BYTES + 4 + PROOFS_MAX * (PROOF_BYTES + 4) + PEER_REPORT_BYTES_MAX + 4)
_Static_assert(FIELDS_BYTES_MAX + GREETING_LISTS_BYTES_MAX <= PEER_PROTOBUF_BYTES_MAX, "a greeting fits into a frame");

#define MESSAGE_NUMBERS(FIELD)                                                                                         \
    FIELD(1, VARINT, type)                                                                                             \
    FIELD(2, FIXED64, from)                                                                                            \
    FIELD(3, FIXED64, to)                                                                                              \
    FIELD(4, VARINT, term)                                                                                             \
    FIELD(5, VARINT, index)                                                                                            \
    FIELD(6, VARINT, log_term)                                                                                         \
    FIELD(7, VARINT, commit)                                                                                           \
    FIELD(8, VARINT, rejected)                                                                                         \
    FIELD(9, VARINT, transfer)                                                                                         \
    FIELD(10, VARINT, recovering)                                                                                      \
    FIELD(11, VARINT, reason)                                                                                          \
    FIELD(12, VARINT, hint_index)                                                                                      \
    FIELD(13, VARINT, hint_term)                                                                                       \
    FIELD(14, VARINT, context)                                                                                         \
    FIELD(15, VARINT, incarnation)                                                                                     \
    FIELD(16, VARINT, hash_index)                                                                                      \
    FIELD(17, FIXED64, apply_hash)                                                                                     \
    FIELD(18, VARINT, offset)                                                                                          \
    FIELD(19, VARINT, total)                                                                                           \
    FIELD(20, VARINT, entry_count)                                                                                     \
    FIELD(21, VARINT, machine[0])                                                                                      \
    FIELD(22, VARINT, machine[1])                                                                                      \
    FIELD(23, VARINT, machine[2])                                                                                      \
    FIELD(24, VARINT, disk_full)                                                                                       \
    FIELD(25, VARINT, offer)                                                                                           \
    FIELD(26, VARINT, requester)                                                                                       \
    FIELD(27, VARINT, held_index)                                                                                      \
    FIELD(28, VARINT, wanted_index)                                                                                    \
    FIELD(29, VARINT, urgent)                                                                                          \
    FIELD(30, VARINT, priority)                                                                                        \
    FIELD(31, VARINT, open)

#define WRITE(number, form, name) at = put_field(at, PROTOBUF_TAG(number, PROTOBUF_##form), (uint64_t)from->name);
#define READ(number, form, name)                                                                                       \
    case PROTOBUF_TAG(number, PROTOBUF_##form):                                                                        \
        out->name = (__typeof__(out->name))field.value;                                                                \
        break;

/* ---- greetings ---- */

static uint8_t *put_place(uint8_t *to, const struct peer_place *from)
{
    uint8_t place[PLACE_BYTES_MAX], *at = place;
    PLACE_NUMBERS(WRITE)
    at = protobuf_put_bytes(at, PLACE_HOST, bytes_of_string(from->host));
    return protobuf_put_bytes_present(to, GREETING_PLACE, bytes_of(place, (size_t)(at - place)));
}

/* Writes one of the sender's client URLs. */
static uint8_t *put_url(uint8_t *to, const struct member_url *from)
{
    uint8_t url[URL_BYTES_MAX], *at = url;
    URL_NUMBERS(WRITE)
    at = protobuf_put_bytes(at, URL_HOST, bytes_of_string(from->host));
    return protobuf_put_bytes_present(to, GREETING_CLIENT_URL, bytes_of(url, (size_t)(at - url)));
}

uint32_t peer_greeting_release(const struct peer_greeting *greeting)
{
    const char *space = strchr(greeting->product, ' ');
    return space != NULL ? release_of(space + 1) : 0;
}

static uint8_t *put_proof(uint8_t *to, const struct proof *from)
{
    uint8_t proof[PROOF_BYTES], *at = proof;
    at = protobuf_put_bytes(at, PROOF_KEY, bytes_of(from->key.bytes, KEY_BYTES));
    at = protobuf_put_bytes(at, PROOF_SIGNATURE, bytes_of(from->signature, KEY_SIGNATURE_BYTES));
    return protobuf_put_bytes_present(to, GREETING_PROOF, bytes_of(proof, (size_t)(at - proof)));
}

void peer_greeting_encode(const struct peer_greeting *from, struct buffer *out)
{
    uint8_t *at = begin_frame(out, GREETING_LISTS_BYTES_MAX);
    GREETING_NUMBERS(WRITE)
    at = protobuf_put_bytes(at, GREETING_NODE_ID, bytes_of_string(from->node_id));
    at = protobuf_put_bytes(at, GREETING_PRODUCT, bytes_of_string(from->product));
    at = protobuf_put_bytes(at, GREETING_MEMBERS, from->members);
    at = protobuf_put_bytes(at, GREETING_OBJECTION, from->objection);
    at = protobuf_put_bytes(at, GREETING_REPORT, from->report);
    for (uint32_t i = 0; i < from->place_count; i++) at = put_place(at, &from->places[i]);
    for (uint32_t i = 0; i < from->client_urls.count; i++) at = put_url(at, &from->client_urls.items[i]);
    at = protobuf_put_bytes(at, GREETING_NONCE, bytes_of(from->proofs.nonce, NONCE_BYTES));
    for (uint32_t i = 0; i < from->proofs.count; i++) at = put_proof(at, &from->proofs.items[i]);
    end_frame(out, PEER_FRAME_GREETING, at, at);
}

static bool copy_text(struct bytes text, char *out, size_t capacity)
{
    if (text.size >= capacity || (text.size > 0 && memchr(text.data, 0, text.size) != NULL)) return false;
    if (text.size > 0) memcpy(out, text.data, text.size);
    out[text.size] = '\0';
    return true;
}

/* Returns true if this is an address that others may be told, and may dial. Only a Unix socket has no port. */
static bool is_address(const char *host, uint64_t port)
{
    for (const char *at = host; *at != '\0'; at++) {
        if (*at <= ' ' || *at > '~') return false;
    }
    bool socket = strchr(host, '/') != NULL;
    return host[0] != '\0' && (port > 0) != socket && port <= UINT16_MAX;
}

static bool read_place(struct bytes place, struct peer_place *out)
{
    struct bytes host = {0};
    struct protobuf_reader reader = protobuf_reader_of(place);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        switch (field.tag) {
            PLACE_NUMBERS(READ)
        case PROTOBUF_TAG(PLACE_HOST, PROTOBUF_BYTES):
            host = field.bytes;
            break;
        default: /* from a later version */
            break;
        }
    }
    return !reader.failed && copy_text(host, out->host, sizeof out->host) && is_address(out->host, out->port);
}

static bool read_url(struct bytes url, struct member_url *to)
{
    struct {
        uint64_t port, https;
    } numbers = {0}, *out = &numbers;
    struct bytes host = {0};
    struct protobuf_reader reader = protobuf_reader_of(url);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        switch (field.tag) {
            URL_NUMBERS(READ)
        case PROTOBUF_TAG(URL_HOST, PROTOBUF_BYTES):
            host = field.bytes;
            break;
        default: /* from a later version */
            break;
        }
    }
    if (reader.failed || !copy_text(host, to->host, sizeof to->host) || !is_address(to->host, numbers.port))
        return false;
    to->port = (uint16_t)numbers.port;
    to->https = numbers.https != 0;
    return true;
}

/* Copies a field of a fixed size. Returns false if its size is another one. */
static bool read_fixed(struct bytes field, uint8_t *out, size_t size)
{
    if (field.size == size) memcpy(out, field.data, size);
    return field.size == size;
}

static bool read_proof(struct bytes proof, struct proof *out)
{
    struct protobuf_reader reader = protobuf_reader_of(proof);
    struct protobuf_field field;
    bool has_key = false, has_signature = false;
    while (protobuf_next(&reader, &field)) {
        if (field.tag == PROTOBUF_TAG(PROOF_KEY, PROTOBUF_BYTES))
            has_key = read_fixed(field.bytes, out->key.bytes, KEY_BYTES);
        if (field.tag == PROTOBUF_TAG(PROOF_SIGNATURE, PROTOBUF_BYTES))
            has_signature = read_fixed(field.bytes, out->signature, KEY_SIGNATURE_BYTES);
    }
    return !reader.failed && has_key && has_signature;
}

enum error peer_greeting_decode(const struct peer_frame *frame, struct peer_greeting *out)
{
    if (frame->kind != PEER_FRAME_GREETING) return ERR_BAD_FRAME;
    *out = (struct peer_greeting){0};
    struct bytes node_id = {0}, product = {0};
    struct protobuf_reader reader = protobuf_reader_of(frame->message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        switch (field.tag) {
            GREETING_NUMBERS(READ)
        case PROTOBUF_TAG(GREETING_NODE_ID, PROTOBUF_BYTES):
            node_id = field.bytes;
            break;
        case PROTOBUF_TAG(GREETING_PRODUCT, PROTOBUF_BYTES):
            product = field.bytes;
            break;
        case PROTOBUF_TAG(GREETING_MEMBERS, PROTOBUF_BYTES):
            out->members = field.bytes;
            break;
        case PROTOBUF_TAG(GREETING_OBJECTION, PROTOBUF_BYTES):
            out->objection = field.bytes;
            break;
        case PROTOBUF_TAG(GREETING_REPORT, PROTOBUF_BYTES):
            out->report = field.bytes;
            break;
        case PROTOBUF_TAG(GREETING_PLACE, PROTOBUF_BYTES):
            if (out->place_count == MEMBERS_MAX) return ERR_BAD_FRAME;
            if (!read_place(field.bytes, &out->places[out->place_count++])) return ERR_BAD_FRAME;
            break;
        case PROTOBUF_TAG(GREETING_CLIENT_URL, PROTOBUF_BYTES):
            if (out->client_urls.count == MEMBER_URLS_MAX) return ERR_BAD_FRAME;
            if (!read_url(field.bytes, &out->client_urls.items[out->client_urls.count++])) return ERR_BAD_FRAME;
            break;
        case PROTOBUF_TAG(GREETING_NONCE, PROTOBUF_BYTES):
            if (!read_fixed(field.bytes, out->proofs.nonce, NONCE_BYTES)) return ERR_BAD_FRAME;
            break;
        case PROTOBUF_TAG(GREETING_PROOF, PROTOBUF_BYTES):
            if (out->proofs.count == PROOFS_MAX) return ERR_BAD_FRAME;
            if (!read_proof(field.bytes, &out->proofs.items[out->proofs.count++])) return ERR_BAD_FRAME;
            break;
        default: /* from a later version */
            break;
        }
    }
    bool fits =
        copy_text(node_id, out->node_id, sizeof out->node_id) && copy_text(product, out->product, sizeof out->product);
    bool sane = out->wish <= PEER_WISH_WITNESS && out->refusal < ERROR_COUNT &&
                out->objection.size < ERROR_TEXT_BYTES && out->report.size <= PEER_REPORT_BYTES_MAX;
    return fits && sane && !reader.failed ? ERR_OK : ERR_BAD_FRAME;
}

/* ---- messages ---- */

static bool carries_entries(enum peer_message_type type)
{
    return type == PEER_APPEND || type == PEER_FORWARD;
}

static size_t trailer_bytes_of(const struct peer_message *message)
{
    size_t bytes = message->data.size;
    for (uint32_t i = 0; i < message->entry_count; i++) bytes += message->entries[i]->record_bytes;
    return bytes;
}

void peer_message_encode(const struct peer_message *from, struct buffer *out)
{
    CHECK(from->type >= PEER_PREVOTE && from->type < PEER_MESSAGE_TYPE_END);
    CHECK(from->entry_count == 0 || carries_entries(from->type));
    CHECK(from->data.size == 0 || from->type == PEER_SNAPSHOT);
    uint8_t *at = begin_frame(out, trailer_bytes_of(from));
    MESSAGE_NUMBERS(WRITE)
    const uint8_t *protobuf_end = at;
    for (uint32_t i = 0; i < from->entry_count; i++) {
        memcpy(at, from->entries[i]->record, from->entries[i]->record_bytes);
        at += from->entries[i]->record_bytes;
    }
    if (from->data.size > 0) memcpy(at, from->data.data, from->data.size);
    end_frame(out, PEER_FRAME_MESSAGE, protobuf_end, at + from->data.size);
}

/* Reads exactly `count` records from the trailer. */
static enum error decode_entries(struct bytes trailer, uint32_t count, struct peer_message *out)
{
    if (count > trailer.size / ENTRY_HEADER_BYTES) return ERR_BAD_FRAME;
    if (count > 0) out->entries = mem_alloc(count * sizeof(struct entry *));
    struct reader reader = reader_of(trailer);
    while (out->entry_count < count) {
        enum error error = entry_read(&reader, &out->entries[out->entry_count]);
        if (error != ERR_OK) {
            peer_message_release(out);
            return error;
        }
        out->entry_count++;
    }
    if (reader_left(&reader) > 0) {
        peer_message_release(out);
        return ERR_BAD_FRAME;
    }
    return ERR_OK;
}

static enum error decode_trailer(struct bytes trailer, uint32_t entry_count, struct peer_message *out)
{
    if (out->type == PEER_SNAPSHOT) {
        if (entry_count > 0 || out->offset > out->total || trailer.size > out->total - out->offset) {
            return ERR_BAD_FRAME;
        }
        out->data = trailer;
        return ERR_OK;
    }
    if (!carries_entries(out->type)) return entry_count == 0 && trailer.size == 0 ? ERR_OK : ERR_BAD_FRAME;
    if (out->type == PEER_FORWARD && entry_count != 1) return ERR_BAD_FRAME;
    enum error error = decode_entries(trailer, entry_count, out);
    if (error != ERR_OK) return error;
    if (out->type == PEER_FORWARD && entry_type_of(out->entries[0]) == ENTRY_EMPTY) {
        peer_message_release(out);
        return ERR_BAD_FRAME;
    }
    return ERR_OK;
}

enum error peer_message_decode(const struct peer_frame *frame, struct peer_message *out)
{
    if (frame->kind != PEER_FRAME_MESSAGE) return ERR_BAD_FRAME;
    *out = (struct peer_message){0};
    struct protobuf_reader reader = protobuf_reader_of(frame->message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        switch (field.tag) {
            MESSAGE_NUMBERS(READ)
        default: /* from a later version */
            break;
        }
    }
    if (reader.failed || out->type < PEER_PREVOTE || out->type >= PEER_MESSAGE_TYPE_END) return ERR_BAD_FRAME;
    if (out->reason >= ERROR_COUNT) return ERR_BAD_FRAME;
    uint32_t entry_count = out->entry_count;
    out->entry_count = 0;
    return decode_trailer(frame->trailer, entry_count, out);
}
