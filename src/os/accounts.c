#include "os/accounts.h"

#include <grp.h>
#include <pwd.h>
#include <stdio.h>

/* The number above it means "unchanged" to chown(2). */
#define ID_MAX (UINT32_MAX - 1)

/* Returns the name of the file's next account, or NULL. */
typedef const char *account_reader(FILE *file, id_t *id);

static const char *read_user(FILE *file, id_t *id)
{
    const struct passwd *user = fgetpwent(file);
    if (user == NULL) return NULL;
    *id = user->pw_uid;
    return user->pw_name;
}

static const char *read_group(FILE *file, id_t *id)
{
    const struct group *group = fgetgrent(file);
    if (group == NULL) return NULL;
    *id = group->gr_gid;
    return group->gr_name;
}

static bool find_account(const char *path, account_reader *read, struct bytes wanted, id_t *id, struct buffer *problem)
{
    FILE *file = fopen(path, "re");
    const char *name = NULL;
    while (file != NULL && (name = read(file, id)) != NULL && !bytes_equal(bytes_of_string(name), wanted)) continue;
    if (file != NULL) fclose(file);
    if (name != NULL) return true;

    int64_t number;
    if (bytes_parse_decimal(wanted, ID_MAX, &number)) {
        *id = (id_t)number;
        return true;
    }
    buffer_append_quoted(problem, wanted);
    return buffer_fail(problem, " isn't in %s; for an account from a directory service, give its number", path);
}

bool os_accounts_parse_owner(const char *text, uid_t *user, gid_t *group, struct buffer *problem)
{
    struct bytes user_name = bytes_of(text, strcspn(text, ":"));
    bool has_group = text[user_name.size] == ':';
    struct bytes group_name = bytes_of_string(text + user_name.size + has_group);
    if (has_group ? group_name.size == 0 : user_name.size == 0)
        return buffer_fail(problem, "a name is empty; give USER:GROUP, USER or :GROUP");

    return (user_name.size == 0 || find_account("/etc/passwd", read_user, user_name, user, problem)) &&
           (!has_group || find_account("/etc/group", read_group, group_name, group, problem));
}
