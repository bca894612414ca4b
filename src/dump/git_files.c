#include "dump/git_files.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "base/utf8.h"
#include "dump/dump.h"
#include "dump/file_tree.h"
#include "os/child.h"
#include "os/file.h"

#define GIT_ARGUMENTS_MAX 16
#define GIT_MESSAGE_BYTES_MAX 400u
#define SUBMODULE_MODE "160000 "

/* ---- sets of paths ---- */

struct known_path {
    struct hash_link link;
    struct bytes path;
};

static uint64_t hash_of_known_path(const struct hash_link *link, uint64_t seed)
{
    return bytes_hash(CONTAINER_OF(link, struct known_path, link)->path, seed);
}

static bool path_set_has(const struct hash_table *set, struct bytes path)
{
    for (struct hash_link *link = hash_table_chain(set, bytes_hash(path, 0)); link != NULL; link = link->next) {
        if (bytes_equal(CONTAINER_OF(link, struct known_path, link)->path, path)) return true;
    }
    return false;
}

static void path_set_add(struct hash_table *set, struct bytes path, struct arena *arena)
{
    struct known_path *known = arena_alloc(arena, sizeof *known);
    known->path = bytes_of(arena_copy(arena, path.data, path.size), path.size);
    hash_table_insert(set, &known->link, hash_of_known_path, 0);
}

/* ---- running Git ---- */

/* A hook has these set for its own repository, and they would take precedence over the directory. */
static char *const repository_variables[] = {
    "GIT_DIR",    "GIT_WORK_TREE",         "GIT_INDEX_FILE",     "GIT_COMMON_DIR",       "GIT_OBJECT_DIRECTORY",
    "GIT_PREFIX", "GIT_LITERAL_PATHSPECS", "GIT_GLOB_PATHSPECS", "GIT_NOGLOB_PATHSPECS", "GIT_ICASE_PATHSPECS",
    NULL};

/* Returns the exit code, or -1 with errno set. */
static int run_git(char *const *arguments, char *const *secret_variables, int output_fd, int error_fd)
{
    char **unset = NULL;
    size_t count = 0, capacity = 0;
    for (char *const *name = secret_variables; *name != NULL; name++) MEM_APPEND(unset, count, capacity, *name);
    for (size_t i = 0; i < ARRAY_COUNT(repository_variables); i++)
        MEM_APPEND(unset, count, capacity, repository_variables[i]);
    char **environment = os_child_environment(unset);

    /* PATH may have ".", and the working directory may be the checkout that is being reviewed. */
    struct os_child child = {.arguments = arguments,
                             .environment = environment,
                             .directory = "/",
                             .fds = {OS_CHILD_NULL, output_fd, error_fd},
                             .fd_count = 3};
    pid_t pid;
    int reason = os_child_start(&child, &pid);
    mem_free(environment);
    mem_free(unset);
    errno = reason;
    return reason == 0 ? os_child_wait(pid) : -1;
}

/* The message becomes one line, since it may have the name of a file. */
static void append_git_message(int error_fd, int exit_code, struct buffer *problem)
{
    char text[GIT_MESSAGE_BYTES_MAX + 1] = "";
    ssize_t size = pread(error_fd, text, GIT_MESSAGE_BYTES_MAX, 0);
    buffer_append_format(problem, "git failed with exit code %d%s", exit_code, size > 0 ? ":" : "");

    char *rest;
    for (char *word = strtok_r(text, " \t\r\n", &rest); word != NULL; word = strtok_r(NULL, " \t\r\n", &rest)) {
        utf8_sanitize(word);
        buffer_append_format(problem, " %s", word);
    }
}

/* Runs Git in `directory`, and replaces `out` with what it prints. `words` ends with NULL. Returns the exit code, or -1
   after a failure, which includes any code above `exit_code_max`. */
static int ask_git(const struct git_files *files, const char *directory, const char *const *words, int exit_code_max,
                   struct buffer *out, struct buffer *problem)
{
    const char *arguments[GIT_ARGUMENTS_MAX] = {"git", "-c", "core.fsmonitor=false", "-C",
                                                directory[0] != '\0' ? directory : "/"};
    for (size_t count = 5; *words != NULL; count++) arguments[count] = *words++;

    buffer_clear(out);
    int output_fd = memfd_create("git-output", MFD_CLOEXEC), error_fd = memfd_create("git-errors", MFD_CLOEXEC);
    int exit_code = output_fd < 0 || error_fd < 0
                        ? -1
                        : run_git((char *const *)arguments, files->secret_variables, output_fd, error_fd);
    if (exit_code >= 0 && (lseek(output_fd, 0, SEEK_SET) != 0 || !os_read_all(output_fd, DUMP_BYTES_MAX, out)))
        exit_code = -1;

    if (exit_code < 0) buffer_append_format(problem, "can't run git: %s", strerror(errno));
    if (exit_code > exit_code_max) append_git_message(error_fd, exit_code, problem);
    if (output_fd >= 0) close(output_fd);
    if (error_fd >= 0) close(error_fd);
    if (exit_code >= 0 && exit_code <= exit_code_max) return exit_code;

    buffer_append_string(problem, ". In a work tree, only Git can tell which files it ignores. To import those, too, "
                                  "add --all-files");
    return -1;
}

/* Returns the next path of a list with a zero byte after each, or NULL. */
static const char *next_listed(struct buffer *list, size_t *at)
{
    if (*at >= list->size) return NULL;
    const char *path = buffer_string(list) + *at;
    *at += strlen(path) + 1;
    return path;
}

/* ---- one work tree ---- */

static bool has_entry(const char *directory, const char *name)
{
    struct stat status;
    char *path = mem_format("%s/%s", directory, name);
    bool exists = lstat(path, &status) == 0;
    mem_free(path);
    return exists;
}

static bool is_git_name(void *user, const char *name)
{
    (void)user;
    return strcmp(name, ".git") == 0;
}

/* `git clone` leaves an empty directory. After `--no-checkout`, there is only .git. */
static bool is_checked_out(const char *directory, const char *submodule)
{
    char *path = mem_format("%s/%s", directory, submodule);
    int fd = has_entry(path, ".git") ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    bool has_files = fd >= 0 && !file_tree_list(fd, is_git_name, NULL);
    if (fd >= 0) close(fd);
    mem_free(path);
    return has_files;
}

static bool check_submodules(struct git_files *files, const char *top, const char *directory, struct buffer *problem)
{
    struct buffer list = {0};
    size_t problem_bytes = problem->size, at = 0;
    bool good = ask_git(files, directory, (const char *[]){"ls-files", "-z", "--stage", NULL}, 0, &list, problem) == 0;
    if (!good && files->ignores_nothing) {
        buffer_clear(&list);
        buffer_truncate(problem, problem_bytes);
        good = files->has_unknown_submodules = true;
    }

    for (const char *line; good && (line = next_listed(&list, &at)) != NULL;) {
        const char *tab = strchr(line, '\t');
        if (tab == NULL || strncmp(line, SUBMODULE_MODE, strlen(SUBMODULE_MODE)) != 0) continue;
        if (is_checked_out(directory, tab + 1)) continue;

        buffer_append_string(problem, "the submodule ");
        buffer_append_quoted(problem, bytes_of_string(tab + 1));
        const char *remedy =
            has_entry(top, ".gitmodules")
                ? "Run `git submodule update --init --recursive`"
                : "Git can't fetch it without .gitmodules. To import the files that are there, add --all-files";
        good = buffer_fail(problem, " isn't checked out, so its keys would be missing. %s", remedy);
    }
    buffer_free(&list);
    return good;
}

struct ignored_directory {
    struct git_files *files;
    const char *path;
};

static bool add_ignored_name(void *user, const char *name)
{
    const struct ignored_directory *directory = user;
    char *path = mem_format("%s/%s", directory->path, name);
    size_t size = strlen(path);
    path_set_add(&directory->files->ignored, bytes_of(path, size - (path[size - 1] == '/')), &directory->files->arena);
    mem_free(path);
    return true;
}

static bool list_ignored(struct git_files *files, const char *directory, struct buffer *problem)
{
    const char *words[] = {"ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory", NULL};
    struct ignored_directory here = {files, directory};
    struct buffer list = {0};
    size_t at = 0;
    bool good = ask_git(files, directory, words, 0, &list, problem) == 0;
    for (const char *name; good && (name = next_listed(&list, &at)) != NULL;) {
        if (strcmp(name, "./") != 0) {
            add_ignored_name(&here, name);
            continue;
        }

        /* Git names a directory in place of its files if it ignores all of them. */
        int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        good = (fd >= 0 && file_tree_list(fd, add_ignored_name, &here)) || buffer_fail(problem, "%s", strerror(errno));
        if (fd >= 0) close(fd);
    }
    buffer_free(&list);
    return good;
}

static bool ask_about_directory(struct git_files *files, const char *top, const char *directory, struct buffer *problem)
{
    path_set_add(&files->asked, bytes_of_string(directory), &files->arena);
    if (files->ignores_nothing)
        return !has_entry(top, ".gitmodules") || check_submodules(files, top, directory, problem);

    /* For "." or a path with a slash at its end, a pattern for the directory's files would match, too. */
    if (strcmp(top, directory) != 0) {
        struct buffer nothing = {0};
        const char *words[] = {"check-ignore", "--quiet", "--", directory, NULL};
        int exit_code = ask_git(files, top, words, 1, &nothing, problem);
        buffer_free(&nothing);
        if (exit_code != 1) return exit_code == 0;
    }
    return check_submodules(files, top, directory, problem) && list_ignored(files, directory, problem);
}

/* Shortens the path to the top of its work tree. Like Git, this doesn't leave the file system. */
static bool find_work_tree(char *path)
{
    struct stat first, status;
    if (stat(path[0] != '\0' ? path : "/", &first) != 0) return false;
    while (!has_entry(path, ".git")) {
        if (path[0] == '\0') return false;
        *strrchr(path, '/') = '\0';
        if (stat(path[0] != '\0' ? path : "/", &status) != 0 || status.st_dev != first.st_dev) return false;
    }
    return true;
}

bool git_files_begin(struct git_files *files, const char *directory, struct buffer *problem)
{
    char *top = mem_copy_string(directory);
    bool good = !find_work_tree(top) || ask_about_directory(files, top, directory, problem);
    mem_free(top);
    return good;
}

bool git_files_enter(struct git_files *files, const char *directory, struct buffer *problem)
{
    if (!has_entry(directory, ".git") || path_set_has(&files->asked, bytes_of_string(directory))) return true;
    return ask_about_directory(files, directory, directory, problem);
}

bool git_files_is_ignored(const struct git_files *files, struct bytes path)
{
    return path_set_has(&files->ignored, path);
}

void git_files_free(struct git_files *files)
{
    hash_table_free(&files->asked);
    hash_table_free(&files->ignored);
    arena_free(&files->arena);
}
