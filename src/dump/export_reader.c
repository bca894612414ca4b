#include "dump/export_reader.h"

#include <inttypes.h>

#include "dump/key_paths.h"

/* For each page, etcd counts all the remaining keys. So many small keys need large pages. */
#define PAGE_KEYS_FIRST 512u
#define PAGE_KEYS_MAX 32768u
#define PAGE_BYTES (1024u * 1024)
/* Progress is reported, and signals are noticed, after this many keys. */
#define STEP_KEYS 256u
#define BAD_KEYS_NAMED_MAX 20u

/* Returns false if a signal has arrived. */
static bool export_report_step(const struct export_source *source, const char *phase, const struct key_pages *pages)
{
    observer_progress(source->observer, phase, PROGRESS_KEYS, pages->consumed_count, pages->count);
    os_loop_poll(session_loop(source->session));
    return session_signal(source->session) == 0;
}

static enum export_outcome export_visit_pages(const struct export_source *source, const char *phase,
                                              struct key_pages *pages, export_visitor *visit, void *user,
                                              struct export_result *result)
{
    for (;;) {
        const Mvccpb__KeyValue *kv = key_pages_peek(pages);
        if (pages->failed) return EXPORT_READ_FAILED;
        result->revision = pages->revision;
        result->cluster_id = pages->cluster_id;

        /* In another cluster, the same revision stands for another state. */
        if (source->archived == NULL && pages->page->header->cluster_id != pages->cluster_id) {
            buffer_fail(&result->problem, "the cluster's ID changed during the export; check that all endpoints "
                                          "belong to one cluster, and try again");
            return EXPORT_REPLACED;
        }
        if (kv == NULL) return EXPORT_OK;
        if (pages->at % STEP_KEYS == 0 && !export_report_step(source, phase, pages)) return EXPORT_READ_FAILED;

        if (kv->lease != 0 && !source->includes_leased) {
            result->leased_count++;
        } else if (visit(user, proto_bytes(kv->key), proto_bytes(kv->value), result)) {
            result->key_count++;
            result->has_leased |= kv->lease != 0;
        } else {
            return EXPORT_WRITE_FAILED;
        }
        key_pages_advance(pages);
    }
}

enum export_outcome export_read_keys(const struct export_source *source, const char *phase, export_visitor *visit,
                                     void *user, struct export_result *result)
{
    buffer_clear(&result->problem);
    *result = (struct export_result){.problem = result->problem};

    struct key_pages pages = key_pages_of(source->session, source->prefix, source->revision);
    pages.archived = source->archived;
    pages.limit = PAGE_KEYS_FIRST;
    pages.limit_max = PAGE_KEYS_MAX;
    pages.page_bytes = PAGE_BYTES;
    pages.retries_timeouts = false;
    enum export_outcome outcome = export_visit_pages(source, phase, &pages, visit, user, result);
    key_pages_free(&pages);
    observer_progress_end(source->observer);
    if (outcome != EXPORT_OK || result->key_count > 0) return outcome;

    buffer_append_string(&result->problem, "nothing to export: ");
    buffer_append_string(&result->problem, result->leased_count > 0 ? "every key below " : "there is no key below ");
    buffer_append_quoted(&result->problem, source->prefix);
    if (result->leased_count > 0) buffer_append_string(&result->problem, " has a lease");
    if (source->revision != 0) buffer_append_format(&result->problem, " at revision %" PRId64, source->revision);
    if (result->leased_count > 0 && source->revision == 0)
        buffer_append_string(&result->problem, " (--watch --leased exports such keys)");
    return EXPORT_EMPTY;
}

/* ---- keys as files ---- */

struct path_filter {
    size_t prefix_bytes;
    export_visitor *visit;
    void *user;
    struct key_paths paths;
    uint64_t bad_count;
};

static bool export_filter_path(void *user, struct bytes key, struct bytes value, struct export_result *result)
{
    struct path_filter *filter = user;
    struct bytes path = bytes_of(key.data + filter->prefix_bytes, key.size - filter->prefix_bytes);
    const char *problem = key_path_problem(path);
    size_t file_bytes = problem == NULL ? key_paths_add(&filter->paths, path) : 0;
    if (problem == NULL && file_bytes == 0)
        return filter->bad_count > 0 || filter->visit(filter->user, path, value, result);
    if (++filter->bad_count > BAD_KEYS_NAMED_MAX) return true;

    struct buffer *out = &result->problem;
    buffer_append_string(out, "the key ");
    buffer_append_quoted(out, key);
    if (problem != NULL) {
        buffer_append_format(out, " %s\n", problem);
    } else {
        buffer_append_string(out, " needs a directory where the key ");
        buffer_append_quoted(out, bytes_of(key.data, filter->prefix_bytes + file_bytes));
        buffer_append_string(out, " needs a file\n");
    }
    return true;
}

enum export_outcome export_read_files(const struct export_source *source, const char *phase, export_visitor *visit,
                                      void *user, struct export_result *result)
{
    struct path_filter filter = {.prefix_bytes = source->prefix.size, .visit = visit, .user = user};
    enum export_outcome outcome = export_read_keys(source, phase, export_filter_path, &filter, result);
    if (outcome != EXPORT_OK || filter.bad_count == 0) return outcome;

    if (filter.bad_count == 1) {
        buffer_append_string(&result->problem, "1 key can't be a file, so nothing was written. Rename or delete it");
    } else {
        buffer_append_format(&result->problem,
                             "%" PRIu64 " keys can't be files, so nothing was written. Rename or delete them",
                             filter.bad_count);
    }
    buffer_append_string(&result->problem, ", or omit the directory: an export as JSON works for all keys");
    return EXPORT_BAD_KEYS;
}
