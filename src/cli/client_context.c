#include "cli/client_context.h"

#include <dirent.h>
#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "client/endpoints.h"
#include "codec/json.h"
#include "codec/yaml_tree.h"
#include "os/text_file.h"

#define CONTEXT_BYTES_MAX (2u << 20)
/* Less than any context with a key, even in base64 or without its line ends. */
#define QUOTED_NAME_BYTES_MAX 512u

static const struct context_field {
    const char *name;
    size_t offset;
    enum { FIELD_PLAIN, FIELD_QUOTED, FIELD_PEM } style;
} context_fields[] = {
    {"endpoints", offsetof(struct client_context, endpoints), FIELD_PLAIN},
    {"user", offsetof(struct client_context, user), FIELD_QUOTED},
    {"password_file", offsetof(struct client_context, password_file), FIELD_QUOTED},
    {"ca_file", offsetof(struct client_context, ca_file), FIELD_QUOTED},
    {"ca", offsetof(struct client_context, ca), FIELD_PEM},
    {"certificate", offsetof(struct client_context, certificate), FIELD_PEM},
    {"key", offsetof(struct client_context, key), FIELD_PEM},
};
#define FIELD_NAMES "endpoints, ca, ca_file, certificate, key, user and password_file"

/* ---- paths ---- */

bool client_context_has_suffix(const char *path)
{
    const char *dot = strrchr(path, '.');
    return dot != NULL && strcmp(dot, CLIENT_CONTEXT_SUFFIX) == 0;
}

/* Moves `text` into the context. */
static const char *keep_text(struct client_context *context, char *text)
{
    const char *kept = arena_copy(&context->arena, text, strlen(text));
    mem_free(text);
    return kept;
}

/* Returns NULL if there is no configuration directory. The XDG Base Directory Specification ignores a relative one. */
static char *path_of_named_context(const char *name)
{
    const char *base = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");
    if (base != NULL && base[0] == '/') return mem_format("%s/coracle/%s" CLIENT_CONTEXT_SUFFIX, base, name);
    if (home != NULL && home[0] != '\0') return mem_format("%s/.config/coracle/%s" CLIENT_CONTEXT_SUFFIX, home, name);
    return NULL;
}

const char *client_context_path_of(struct client_context *context, const char *file)
{
    if (file == NULL || file[0] == '/') return file;
    const char *slash = strrchr(context->path, '/');
    if (slash == NULL) return keep_text(context, mem_format("./%s", file));
    return keep_text(context, mem_format("%.*s/%s", (int)(slash - context->path), context->path, file));
}

/* ---- reading ---- */

static bool read_context_field(struct client_context *context, const struct yaml_tree_node *name,
                               const struct yaml_tree_node *value, struct buffer *problems)
{
    for (size_t i = 0; name->text != NULL && i < ARRAY_COUNT(context_fields); i++) {
        if (strcmp(name->text, context_fields[i].name) != 0) continue;
        const char **field = (const char **)((char *)context + context_fields[i].offset);
        const char *problem = *field != NULL           ? "is given twice"
                              : value->text == NULL    ? "must be a text; separate endpoints with commas"
                              : value->text[0] == '\0' ? "is empty"
                                                       : NULL;
        *field = value->text;
        return problem == NULL ||
               buffer_fail(problems, "%s: line %zu: %s %s\n", context->path, name->line, name->text, problem);
    }
    /* The name isn't quoted, since it may be a line of the key that has lost its indentation. */
    return buffer_fail(problems, "%s: line %zu: unknown field; a context has " FIELD_NAMES "\n", context->path,
                       name->line);
}

/* Returns what is wrong with the combination of fields, or NULL. */
static const char *find_contradiction(const struct client_context *context)
{
    if (context->endpoints == NULL) return "endpoints is missing; add a line such as `endpoints: 10.0.0.1:7777`";
    if (context->ca != NULL && context->ca_file != NULL) return "ca and ca_file are mutually exclusive";
    if ((context->certificate == NULL) != (context->key == NULL)) return "certificate and key need each other";
    if (context->password_file != NULL && context->user == NULL) return "password_file needs user";
    bool has_tls = context->ca != NULL || context->ca_file != NULL || context->certificate != NULL;
    if (has_tls && client_endpoints_have_scheme(context->endpoints, "http://"))
        return "an http:// endpoint can't use a CA or a certificate; write https://, or remove them";
    return NULL;
}

static bool parse_context(struct bytes text, struct client_context *context, struct buffer *problems)
{
    const char *path = context->path;
    struct yaml_tree tree;
    if (!yaml_tree_parse(text, path, CONTEXT_BYTES_MAX, &context->arena, &tree, problems)) return false;
    if (tree.root == NULL || tree.root->kind != YAML_TREE_MAPPING || tree.next_document_line != 0) {
        return buffer_fail(problems, "%s isn't a context; expected one YAML mapping, with fields among %s\n", path,
                           FIELD_NAMES);
    }
    for (size_t i = 0; i + 1 < tree.root->child_count; i += 2) {
        if (!read_context_field(context, tree.root->children[i], tree.root->children[i + 1], problems)) return false;
    }
    const char *contradiction = find_contradiction(context);
    if (contradiction != NULL) return buffer_fail(problems, "%s: %s\n", path, contradiction);

    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    struct buffer problem = {0};
    bool good = client_endpoints_parse(context->endpoints, CLIENT_PORT_DEFAULT, endpoints, &problem) > 0 ||
                buffer_fail(problems, "%s: endpoints: %s\n", path, buffer_string(&problem));
    buffer_free(&problem);
    return good;
}

static bool read_context_file(struct client_context *context, struct buffer *problems)
{
    struct buffer text = {0};
    bool good = text_file_read(context->path, 0, CONTEXT_BYTES_MAX, &text) ||
                buffer_fail(problems, "the context %s can't be read: %s\n", context->path, strerror(errno));
    if (good && strlen(buffer_string(&text)) != text.size)
        good = buffer_fail(problems, "%s " TEXT_FILE_HAS_ZERO_BYTE "\n", context->path);
    good = good && parse_context(buffer_bytes(&text), context, problems);
    buffer_free(&text);

    struct stat status;
    context->is_regular = stat(context->path, &status) == 0 && S_ISREG(status.st_mode);
    context->is_exposed = context->is_regular && context->key != NULL && (status.st_mode & (S_IROTH | S_IWOTH)) != 0;
    return good;
}

static int is_context_entry(const struct dirent *entry)
{
    return client_context_has_suffix(entry->d_name);
}

/* Appends a line with the names of the contexts in the directory of this one, if there are any. */
static void append_context_names(struct client_context *context, struct buffer *out)
{
    struct dirent **entries;
    int count = scandir(client_context_path_of(context, "."), &entries, is_context_entry, alphasort);
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;
        buffer_append_string(out, i == 0 ? "the saved contexts are " : ", ");
        buffer_append_quoted(out, bytes_of(name, strlen(name) - strlen(CLIENT_CONTEXT_SUFFIX)));
        free(entries[i]);
    }
    if (count > 0) buffer_append_byte(out, '\n');
    if (count >= 0) free(entries);
}

bool client_context_read(const char *name, struct client_context *out, struct buffer *problems)
{
    *out = (struct client_context){0};
    /* CI systems hand out a secret as a variable, and the other messages would print it. */
    if (strchr(name, '\n') != NULL || (strlen(name) > QUOTED_NAME_BYTES_MAX && access(name, F_OK) != 0)) {
        return buffer_fail(problems, "a context is selected by its name or path, but this looks like its content. If a "
                                     "variable SECRET has the content, use --context=<(printenv SECRET)\n");
    }

    bool is_path = strchr(name, '/') != NULL || client_context_has_suffix(name);
    char *path = is_path ? mem_copy_string(name) : path_of_named_context(name);
    if (path == NULL)
        return buffer_fail(problems, "can't find the context \"%s\", since HOME isn't set; give its path\n", name);
    out->path = keep_text(out, path);

    struct stat status;
    if (!is_path && stat(out->path, &status) != 0 && errno == ENOENT) {
        buffer_append_format(problems, "there is no context \"%s\"; save it as %s, or give a path, such as ./%s\n",
                             name, out->path, name);
        append_context_names(out, problems);
        return false;
    }
    return read_context_file(out, problems);
}

void client_context_free(struct client_context *context)
{
    arena_free(&context->arena);
    *context = (struct client_context){0};
}

/* ---- PEM ---- */

enum error client_context_parse_pem(const struct client_context *context, enum certificate_part part,
                                    struct certificate_file *out, char text[static ERROR_TEXT_BYTES])
{
    const char *const names[] = {
        [CERTIFICATE_PART_CA] = "ca", [CERTIFICATE_PART_CHAIN] = "certificate", [CERTIFICATE_PART_KEY] = "key"};
    const char *const values[] = {[CERTIFICATE_PART_CA] = context->ca,
                                  [CERTIFICATE_PART_CHAIN] = context->certificate,
                                  [CERTIFICATE_PART_KEY] = context->key};
    *out = (struct certificate_file){0};
    if (values[part] == NULL)
        return error_format(text, ERR_CORRUPT_FILE, "%s has no field \"%s\"", context->path, names[part]);

    char *where = mem_format("the field \"%s\" of %s", names[part], context->path);
    enum error error = certificate_file_parse(bytes_of_string(values[part]), where, out, text);
    out->is_public = context->is_exposed;
    mem_free(where);
    return error;
}

enum error client_context_read_pem(const char *path, enum certificate_part part, struct certificate_file *out,
                                   char text[static ERROR_TEXT_BYTES])
{
    struct client_context context;
    struct buffer problems = {0};
    enum error error;
    *out = (struct certificate_file){0};
    if (client_context_read(path, &context, &problems)) {
        error = client_context_parse_pem(&context, part, out, text);
    } else {
        struct bytes line = text_file_first_line(buffer_bytes(&problems));
        error = error_format(text, ERR_CORRUPT_FILE, "%.*s", (int)line.size, (const char *)line.data);
    }
    client_context_free(&context);
    buffer_free(&problems);
    return error;
}

/* ---- writing ---- */

static void append_block_scalar(const char *text, struct buffer *out)
{
    buffer_append_byte(out, '|');
    while (*text != '\0') {
        size_t size = strcspn(text, "\n");
        buffer_append_format(out, "\n  %.*s", (int)size, text);
        text += size + (text[size] == '\n');
    }
}

void client_context_format(const struct client_context *context, struct buffer *out)
{
    for (const struct context_field *field = context_fields; field < context_fields + ARRAY_COUNT(context_fields);
         field++) {
        const char *value = *(const char *const *)((const char *)context + field->offset);
        if (value == NULL) continue;
        buffer_append_format(out, "%s: ", field->name);
        if (field->style == FIELD_PLAIN) buffer_append_string(out, value);
        if (field->style == FIELD_QUOTED) json_append_terminal_safe(out, bytes_of_string(value));
        if (field->style == FIELD_PEM) append_block_scalar(value, out);
        buffer_append_byte(out, '\n');
    }
}
