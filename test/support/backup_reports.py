"""Sends the reports of an archiver or a restore drill (src/api/status/backup_status.h) to a node."""

from support import calls
from support.protobuf import field

VERIFYING, SAFE, UNRESTORABLE, DRILL_PASSED, DRILL_FAILED = range(1, 6)


def send(node, message, token=None):
    """Returns True if the call has succeeded."""
    response, _ = calls.first_grpc_response(node, "/coracle.Backups/Report", message, {"token": token} if token else {})
    return response is not None


def report(node, kind, target, problem="", age_s=0, token=None):
    fields = field(1, kind) + field(2, target.encode()) + field(3, problem.encode()) + field(4, 1) + field(5, age_s * 1000)
    return send(node, field(1003, fields), token)
