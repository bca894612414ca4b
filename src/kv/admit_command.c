/* admit_command.c - decides whether a caller may propose a command. */
#include "kv/check_command.h"
#include "kv/kv_internal.h"

/* Checks whether the caller's share of the quota has room for the command. */
static enum error quota_admit(const struct kv *kv, const struct caller *caller, const struct command *command)
{
    uint64_t quota = kv->config.quota_bytes;
    if (quota == 0 || !command_may_grow(command)) return ERR_OK;
    uint64_t leases_max = quota / QUOTA_SHARE_OF_LEASES / QUOTA_LEASE_BYTES;
    bool is_grant = command->kind == COMMAND_LEASE_GRANT;
    if (is_grant && !shares_allow(&kv->lease_shares, quota_lease_owner(caller_owner(caller)), 1, leases_max)) {
        return ERR_TOO_MANY_LEASES;
    }
    if (!kv->users->enabled || quota_used_bytes(kv) <= quota - quota / QUOTA_SHARE_OF_ROOT) return ERR_OK;
    struct caller probe = *caller;
    probe.quiet = true;
    return users_check_admin(kv->users, &probe) == ERR_OK ? ERR_OK : ERR_QUOTA;
}

enum error kv_admit(const struct kv *kv, const struct caller *caller, struct entry **entry, uint64_t *work)
{
    *work = 0;
    if (entry_type_of(*entry) != ENTRY_COMMAND) return users_check_admin(kv->users, caller);
    if (!kv->users->enabled && command_kind_of(*entry) == COMMAND_PUT) return ERR_OK;
    struct arena arena = {.chunks = NULL};
    struct command command;
    enum error error = command_decode(*entry, &arena, &command);
    if (error == ERR_OK) error = users_check(kv->users, kv->store, caller, &command);
    if (error == ERR_OK) error = quota_admit(kv, caller, &command);
    if (error == ERR_OK) *work = kv_weigh(kv, &command);
    command.user = kv->users->enabled ? caller->user : command.kind == COMMAND_LEASE_GRANT ? caller_owner(caller) : 0;
    if (error == ERR_OK && command.user != 0) {
        if (command_bytes(&command) > ENTRY_PAYLOAD_BYTES_MAX) {
            error = ERR_TOO_LARGE;
        } else {
            struct entry *attributed = command_encode(&command);
            entry_unref(*entry);
            *entry = attributed;
        }
    }
    arena_free(&arena);
    return error;
}
