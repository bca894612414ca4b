#include "node/config_check.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/auth_token.h"
#include "node/credentials.h"
#include "node/tls_config.h"
#include "replog/files/disk_tools.h"

struct created_directory {
    char *path;
    struct created_directory *next;
};

/* Makes the directory and its parents, and notes what it made, the deepest first. Returns 0 or an errno. */
static int create_probe_directories(const char *path, struct created_directory **created)
{
    char *partial = mem_copy_string(path);
    int failure = 0;
    for (char *at = partial + 1; failure == 0; at++) {
        if (*at != '/' && *at != '\0') continue;
        bool last = *at == '\0';
        *at = '\0';
        if (mkdir(partial, 0700) == 0) {
            struct created_directory *item = mem_alloc(sizeof *item);
            *item = (struct created_directory){.path = mem_copy_string(partial), .next = *created};
            *created = item;
        } else if (errno != EEXIST) {
            failure = errno;
        } else if (!config_is_directory(partial)) {
            failure = ENOTDIR;
        }
        if (last) break;
        *at = '/';
    }
    mem_free(partial);
    return failure;
}

static const char *remedy_for_errno(int failure)
{
    switch (failure) {
    case EACCES:
    case EPERM:
        return "let this user write there, or choose another path";
    case EROFS:
        return "mount it writable, or choose another path";
    case ENOTDIR:
        return "a part of the path is a file; choose another path";
    case ENOSPC:
        return "make room on that file system";
    default:
        return "choose another path";
    }
}

static void check_directory_setting(const struct config *config, enum setting_id id, const char *directory,
                                    struct created_directory **created, struct buffer *problems)
{
    if (!config->values[id].valid) return; /* its problem was reported already, and others would only follow from it */
    int failure = create_probe_directories(directory, created);
    if (failure == 0 && access(directory, R_OK | W_OK | X_OK) != 0) failure = errno;
    if (failure == 0) return;
    char what[640];
    snprintf(what, sizeof what, "can't be used: %.500s: %s", directory, strerror(failure));
    config_problem(config, problems, id, what, remedy_for_errno(failure));
}

static void check_file_setting(const struct config *config, enum setting_id id, const char *file,
                               struct created_directory **created, struct buffer *problems)
{
    if (!config->values[id].valid) return;
    char *directory = path_directory(file);
    check_directory_setting(config, id, directory, created, problems);
    mem_free(directory);
    struct stat about;
    if (stat(file, &about) != 0) return;
    if (!S_ISREG(about.st_mode)) {
        config_problem(config, problems, id, "is not a regular file", "choose another path");
    } else if (access(file, R_OK | W_OK) != 0) {
        char what[128];
        snprintf(what, sizeof what, "can't be used: %s", strerror(errno));
        config_problem(config, problems, id, what, remedy_for_errno(errno));
    }
}

static void check_auth_token_setting(const struct config *config, struct buffer *problems)
{
    struct os_signer *signer;
    char text[ERROR_TEXT_BYTES] = "";
    enum error error = credentials_open_jwt_signer(config_text(config, SETTING_AUTH_TOKEN), &signer, text);
    if (error != ERR_OK) buffer_append_format(problems, "%s\n", text);
    os_signer_free(signer);
}

bool config_check_paths(const struct config *config, struct buffer *problems)
{
    const struct {
        enum setting_id id;
        const char *path;
        void (*check)(const struct config *config, enum setting_id id, const char *path,
                      struct created_directory **created, struct buffer *problems);
    } paths[] = {
        {SETTING_LOG_ENTRY_PATH, config->log_directory, check_directory_setting},
        {SETTING_LOG_METADATA_PATH, config->log_metadata_file, check_file_setting},
        {SETTING_RAFT_STATE_PATH, config->raft_state_file, check_file_setting},
        {SETTING_SNAPSHOT_PATH, config->snapshot_directory, check_directory_setting},
    };
    size_t problems_before = problems->size;
    struct created_directory *created = NULL;
    char *data = config_data_directory(config_text(config, SETTING_DATA_DIR));
    bool is_checked = false, is_good = true;
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        bool is_inside = strncmp(paths[i].path, data, strlen(data)) == 0 && paths[i].path[strlen(data)] == '/';
        if (is_inside && !is_checked) {
            size_t size = problems->size;
            check_directory_setting(config, SETTING_DATA_DIR, data, &created, problems);
            is_checked = true;
            is_good = problems->size == size;
        }
        /* A problem with the data directory is reported once. */
        if (!is_inside || is_good) paths[i].check(config, paths[i].id, paths[i].path, &created, problems);
    }
    mem_free(data);
    while (created != NULL) {
        struct created_directory *next = created->next;
        rmdir(created->path); /* fails only if another program uses it by now, which is fine */
        mem_free(created->path);
        mem_free(created);
        created = next;
    }
    tls_config_check(config, problems);
    check_auth_token_setting(config, problems);
    struct credentials credentials;
    char text[ERROR_TEXT_BYTES];
    if (credentials_load(config, &credentials, text) != ERR_OK) buffer_append_format(problems, "%s\n", text);
    return problems->size == problems_before;
}
