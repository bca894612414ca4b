#include "tls_files.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "../unit.h"
#include "base/mem.h"

#define PATHS_MAX 200

static char directory[64];
static char *paths[PATHS_MAX];
static size_t path_count;

void tls_files_begin(void)
{
    snprintf(directory, sizeof directory, "/tmp/coracle-test-tls.XXXXXX");
    assert_non_null(mkdtemp(directory));
}

void tls_files_end(void)
{
    DIR *stream = opendir(directory);
    assert_non_null(stream);
    for (struct dirent *entry; (entry = readdir(stream)) != NULL;) {
        if (entry->d_name[0] != '.') unlink(tls_files_path(entry->d_name));
    }
    closedir(stream);
    assert_int_equal(rmdir(directory), 0);
    for (size_t i = 0; i < path_count; i++) mem_free(paths[i]);
    path_count = 0;
}

const char *tls_files_path(const char *name)
{
    char path[256];
    snprintf(path, sizeof path, "%s/%s", directory, name);
    for (size_t i = 0; i < path_count; i++) {
        if (strcmp(paths[i], path) == 0) return paths[i];
    }
    assert_true(path_count < PATHS_MAX);
    return paths[path_count++] = mem_copy_string(path);
}

static void write_pair(const char *name, const struct certificate_pair *pair)
{
    char file[128], text[ERROR_TEXT_BYTES] = "";
    snprintf(file, sizeof file, "%s.crt", name);
    enum error error = certificate_write(pair->certificate, tls_files_path(file), true, text);
    snprintf(file, sizeof file, "%s.key", name);
    if (error == ERR_OK) error = certificate_write_key(pair->key, tls_files_path(file), true, text);
    if (error != ERR_OK) fail_msg("%s", text);
}

static struct certificate_pair make(const char *name, const struct certificate_request *request,
                                    const struct certificate_pair *ca)
{
    struct certificate_pair pair;
    char text[ERROR_TEXT_BYTES];
    if (certificate_create(request, ca, &pair, text) != ERR_OK) fail_msg("%s", text);
    write_pair(name, &pair);
    return pair;
}

struct certificate_pair tls_files_ca(const char *name)
{
    /* The CA is old, because some of its certificates have already expired. */
    const struct certificate_request request = {
        .common_name = name, .uses = CERTIFICATE_CA, .now_s = (int64_t)time(NULL) - 100 * 86400, .days = 3650};
    return make(name, &request, NULL);
}

void tls_files_certificate_at(const char *name, const struct certificate_pair *ca, const char *hosts, unsigned uses,
                              int64_t now_s, uint64_t days)
{
    const char *list[8];
    size_t count = 0;
    char *copy = mem_copy_string(hosts != NULL ? hosts : ""), *rest = copy;
    for (char *host; (host = strsep(&rest, ",")) != NULL;) {
        if (host[0] != '\0') list[count++] = host;
    }
    const struct certificate_request request = {
        .common_name = name, .hosts = list, .host_count = count, .uses = uses, .now_s = now_s, .days = days};
    struct certificate_pair pair = make(name, &request, ca);
    certificate_pair_free(&pair);
    mem_free(copy);
}

void tls_files_certificate(const char *name, const struct certificate_pair *ca, const char *hosts, unsigned uses)
{
    tls_files_certificate_at(name, ca, hosts, uses, (int64_t)time(NULL), 365);
}

struct os_tls_settings tls_files_settings(const char *ca, const char *certificate)
{
    struct os_tls_settings settings = {0};
    char file[128];
    if (ca != NULL) {
        snprintf(file, sizeof file, "%s.crt", ca);
        settings.ca_file = tls_files_path(file);
    }
    if (certificate != NULL) {
        snprintf(file, sizeof file, "%s.crt", certificate);
        settings.certificate_file = tls_files_path(file);
        snprintf(file, sizeof file, "%s.key", certificate);
        settings.key_file = tls_files_path(file);
    }
    return settings;
}
