#include "base/setting_names.h"

static const struct {
    const char *for_serve, *for_etcd;
} setting_names[] = {
    [NAME_OF_NO_SETTING] = {"", ""},
    [NAME_OF_AUDIT_LOG] = {"--audit-log", "CORACLE_AUDIT_LOG"},
    [NAME_OF_AUDIT_READS] = {"--audit-reads", "CORACLE_AUDIT_READS"},
    [NAME_OF_CLUSTER_SECRET] = {"--cluster-secret-file", "CORACLE_CLUSTER_SECRET_FILE"},
    [NAME_OF_CONNECTION_MEMORY] = {"--connection-memory-bytes", "CORACLE_CONNECTION_MEMORY_BYTES"},
    [NAME_OF_HISTORY] = {"--history-bytes", "CORACLE_HISTORY_BYTES"},
    [NAME_OF_MAX_CONNECTIONS] = {"--max-connections", "CORACLE_MAX_CONNECTIONS"},
    [NAME_OF_MEMORY_LIMIT] = {"--memory-limit-bytes", "CORACLE_MEMORY_LIMIT_BYTES"},
    [NAME_OF_PEER_TLS_OPTIONAL] = {"--peer-tls-optional", "CORACLE_PEER_TLS_OPTIONAL"},
    [NAME_OF_QUOTA] = {"--quota-bytes", "--quota-backend-bytes"},
};

const char *setting_name(enum named_setting setting, bool as_etcd)
{
    return as_etcd ? setting_names[setting].for_etcd : setting_names[setting].for_serve;
}
