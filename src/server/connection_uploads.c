/*
 * connection_uploads.c - admission control for large requests, so that they wait at the client and not in this node's
 * memory.
 *
 * If 300 clients each sent 500 kB at once, the parts of their requests would fill the heap and the socket buffers, and
 * none would be complete. So a large request, an *upload*, must be *admitted*. It then counts until its result has arrived,
 * or a slow disk would let such requests pile up in the log. The admitted uploads together get as much memory as the
 * clients' minimum (api/client_memory.h), and one is always admitted. In HTTP/2, a waiting stream gets no flow-control
 * credit, and the connection's other requests continue. In HTTP/1.1, the socket isn't read.
 *
 * An upload begins only once its own call's credentials were found valid (api_check_request_size). So a client without
 * credentials can't delay the users, even if it shares a proxy's connection with them.
 *
 * Three rules keep slow and frozen hosts from delaying everybody else's uploads:
 *
 * - If the admitted uploads together arrive at less than a minimum speed, they have *stalled*, and no longer count. They
 *   may continue, but the backstop may close them. The speed of a single upload says nothing: behind a slow link or on a
 *   starved node, all are slow, and admitting more would only make each one slower.
 * - The oldest and the newest waiting connection take turns. So a new request needn't wait behind all others, and an old
 *   one doesn't starve. Under overload, some requests then also finish before their deadlines.
 * - While the upload whose turn it is doesn't fit, smaller ones that do fit *overtake* it. They must not delay it, so
 *   they count neither against it, nor toward the minimum speed. Together they are smaller than it, so the limit is exceeded
 *   by less than one request.
 */
#include <sys/param.h>

#include "base/check.h"
#include "server/connection.h"

/* The minimum speed of all admitted uploads together. */
#define UPLOAD_BYTES_PER_SECOND_MIN (64u * 1024)

/* ---- phases ---- */

static void leave_phase(struct upload *upload)
{
    struct client_connection *client = upload->client;
    struct upload_admission *admission = &client->clients->uploads;
    if (upload->phase == UPLOAD_WAITING) {
        TAILQ_REMOVE(&client->waiting_uploads, upload, in_client);
        if (TAILQ_EMPTY(&client->waiting_uploads)) TAILQ_REMOVE(&admission->waiting_uploaders, client, in_uploaders);
    }
    if (upload->phase == UPLOAD_ARRIVING) TAILQ_REMOVE(&client->arriving_uploads, upload, in_client);
    if (upload->phase == UPLOAD_ARRIVING || upload->phase == UPLOAD_COMPLETE) {
        client->upload_bytes -= upload->bytes;
        admission->counted_bytes -= upload->bytes;
        if (upload->has_overtaken) admission->overtaking_bytes -= upload->bytes;
    }
}

static void set_upload_phase(struct upload *upload, enum upload_phase phase)
{
    struct client_connection *client = upload->client;
    struct upload_admission *admission = &client->clients->uploads;
    leave_phase(upload);
    upload->phase = phase;

    if (phase == UPLOAD_WAITING) {
        if (TAILQ_EMPTY(&client->waiting_uploads))
            TAILQ_INSERT_TAIL(&admission->waiting_uploaders, client, in_uploaders);
        TAILQ_INSERT_TAIL(&client->waiting_uploads, upload, in_client);
        admission->waiting_bytes_min = MIN(admission->waiting_bytes_min, upload->bytes);
    }
    if (phase == UPLOAD_ARRIVING) TAILQ_INSERT_TAIL(&client->arriving_uploads, upload, in_client);
    if (phase == UPLOAD_ARRIVING || phase == UPLOAD_COMPLETE) {
        client->upload_bytes += upload->bytes;
        admission->counted_bytes += upload->bytes;
        if (upload->has_overtaken) admission->overtaking_bytes += upload->bytes;
    }
}

void upload_complete(struct upload *upload)
{
    if (upload->phase != UPLOAD_NONE) set_upload_phase(upload, UPLOAD_COMPLETE);
}

void upload_end(struct upload *upload)
{
    if (upload->phase != UPLOAD_NONE) set_upload_phase(upload, UPLOAD_NONE);
}

void connection_cancel_uploads(struct client_connection *client)
{
    while (!TAILQ_EMPTY(&client->waiting_uploads)) upload_end(TAILQ_FIRST(&client->waiting_uploads));
    while (!TAILQ_EMPTY(&client->arriving_uploads)) upload_end(TAILQ_FIRST(&client->arriving_uploads));
}

/* ---- admission ---- */

static bool fits_in_turn(const struct connections *clients, size_t bytes)
{
    size_t counted_bytes = clients->uploads.counted_bytes - clients->uploads.overtaking_bytes;
    return counted_bytes == 0 || counted_bytes + bytes <= clients->api->memory.minimum_bytes;
}

static bool fits_out_of_turn(const struct connections *clients, size_t bytes)
{
    return bytes <= saturating_excess(clients->api->memory.minimum_bytes, clients->uploads.counted_bytes);
}

/* Returns the waiting upload whose turn it is, if it fits now. Otherwise returns NULL. */
static struct upload *next_in_turn(const struct connections *clients)
{
    const struct client_queue *waiting = &clients->uploads.waiting_uploaders;
    if (TAILQ_EMPTY(waiting)) return NULL;
    struct client_connection *client =
        clients->uploads.is_turn_of_newest ? TAILQ_LAST(waiting, client_queue) : TAILQ_FIRST(waiting);
    struct upload *next = TAILQ_FIRST(&client->waiting_uploads);
    return fits_in_turn(clients, next->bytes) ? next : NULL;
}

bool connections_can_admit_upload(const struct connections *clients)
{
    return next_in_turn(clients) != NULL;
}

static void admit_upload(struct upload *upload, bool overtakes)
{
    upload->has_overtaken = overtakes;
    upload->judged_from = connection_now(upload->client);
    set_upload_phase(upload, UPLOAD_ARRIVING);
    upload->on_admitted(upload);
}

size_t *upload_progress_counter(const struct upload *upload)
{
    return upload->has_overtaken ? NULL : &upload->client->clients->uploads.received_bytes;
}

void upload_begin(struct upload *upload, struct client_connection *client, size_t bytes,
                  void (*on_admitted)(struct upload *upload))
{
    const struct connections *clients = client->clients;
    CHECK(upload->phase == UPLOAD_NONE);
    if (connection_is_dead(client)) return;
    *upload = (struct upload){.bytes = bytes, .client = client, .on_admitted = on_admitted};

    bool others_wait = !TAILQ_EMPTY(&clients->uploads.waiting_uploaders);
    if (!others_wait && fits_in_turn(clients, bytes)) {
        admit_upload(upload, false);
    } else if (others_wait && next_in_turn(clients) == NULL && fits_out_of_turn(clients, bytes)) {
        admit_upload(upload, true);
    } else {
        set_upload_phase(upload, UPLOAD_WAITING);
    }
}

static void admit_overtaking_uploads(struct connections *clients)
{
    struct upload_admission *admission = &clients->uploads;
    if (!fits_out_of_turn(clients, admission->waiting_bytes_min)) return;

    admission->waiting_bytes_min = SIZE_MAX;
    struct client_connection *client = TAILQ_FIRST(&admission->waiting_uploaders), *next_client;
    for (; client != NULL; client = next_client) {
        next_client = TAILQ_NEXT(client, in_uploaders);
        for (struct upload *upload = TAILQ_FIRST(&client->waiting_uploads), *next; upload != NULL; upload = next) {
            next = TAILQ_NEXT(upload, in_client);
            work_add_key_visits(1);
            if (fits_out_of_turn(clients, upload->bytes)) {
                admit_upload(upload, true);
            } else {
                admission->waiting_bytes_min = MIN(admission->waiting_bytes_min, upload->bytes);
            }
        }
    }
}

void connections_admit_uploads(struct connections *clients)
{
    struct upload_admission *admission = &clients->uploads;
    for (struct upload *upload; (upload = next_in_turn(clients)) != NULL;) {
        struct client_connection *client = upload->client;
        admit_upload(upload, false);
        admission->is_turn_of_newest = !admission->is_turn_of_newest;

        /* A connection with further uploads gets in line again. */
        if (TAILQ_EMPTY(&client->waiting_uploads)) continue;
        TAILQ_REMOVE(&admission->waiting_uploaders, client, in_uploaders);
        TAILQ_INSERT_TAIL(&admission->waiting_uploaders, client, in_uploaders);
    }
    admit_overtaking_uploads(clients);
}

/* ---- stalls ---- */

void connections_review_uploads(struct connections *clients, time_ns now)
{
    struct upload_admission *admission = &clients->uploads;
    if (now < admission->interval_began + TIME_NS_PER_S) return;

    /* The minimum doesn't grow if this review is late, because a node that was paused has read nothing meanwhile. */
    if (admission->received_bytes < UPLOAD_BYTES_PER_SECOND_MIN)
        admission->slow_interval_began = admission->interval_began;
    admission->interval_began = now;
    admission->received_bytes = 0;
}

void connection_review_uploads(struct client_connection *client, time_ns now)
{
    /* If input waits for the scheduler, then this node is slow, and not the client. */
    bool waits_for_scheduler = client->resume.number != 0;
    for (struct upload *upload = TAILQ_FIRST(&client->arriving_uploads), *next; upload != NULL; upload = next) {
        next = TAILQ_NEXT(upload, in_client);
        if (waits_for_scheduler) upload->judged_from = now;
        if (upload->judged_from < client->clients->uploads.slow_interval_began)
            set_upload_phase(upload, UPLOAD_STALLED);
    }
}
