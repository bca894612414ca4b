#include "client/login.h"

#include "base/mem.h"
#include "client/methods.h"
#include "codec/base64.h"

void client_write_basic(const char *name, const char *password, struct buffer *out)
{
    struct buffer both = {0};
    buffer_append_format(&both, "%s:%s", name, password);
    buffer_append_string(out, "Basic ");
    base64_encode(buffer_bytes(&both), out);
    buffer_free(&both);
}

void client_login_set_user(struct client_login *login, const char *user, const char *password)
{
    mem_free(login->user);
    login->user = mem_copy_string(user);
    client_login_set_password(login, password);
}

void client_login_set_password(struct client_login *login, const char *password)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    request.name = login->user;
    request.password = (char *)password;
    buffer_clear(&login->request);
    protobuf_pack(&request.base, &login->request);

    buffer_clear(&login->authorization);
    client_write_basic(login->user, password, &login->authorization);
}

void client_login_set_token(struct client_login *login, const char *token)
{
    mem_free(login->user);
    login->user = NULL;
    buffer_clear(&login->request);

    buffer_set(&login->token, bytes_of_string(token));
    buffer_clear(&login->authorization);
    buffer_append_format(&login->authorization, "Bearer %s", token);
}

void client_login_read_response(struct client_login *login, struct bytes response)
{
    struct arena arena = {0};
    const ProtobufCMessage *message = client_unpack(&etcdserverpb__authenticate_response__descriptor, response, &arena);
    buffer_clear(&login->token);
    if (message != NULL)
        buffer_append_string(&login->token, ((const Etcdserverpb__AuthenticateResponse *)message)->token);
    arena_free(&arena);
}

void client_login_free(struct client_login *login)
{
    mem_free(login->user);
    buffer_free(&login->request);
    buffer_free(&login->token);
    buffer_free(&login->authorization);
}
