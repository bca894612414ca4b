"""Requests for a node that must not serve data yet, and those that it may respond to."""

from support import calls
from support import cluster as e2e

KEY, VALUE = "classified/key", "confidential"
LOCAL_READ = f"/v1/data/{KEY}?serializable=true"

# Everything else must be rejected, also routes and methods that are added later.
OPEN_ROUTES = {"/v1/cluster", "/v1/findings", "/health", "/livez", "/livez/", "/readyz", "/readyz/", "/version", "/metrics", "/",
               "/openapi.yaml", "/console", "/console/"}
OPEN_METHODS = {"Maintenance/Status", "Health/Check", "Health/List", "Health/Watch"}


def send(node, user, method, path, body=None, headers=None):
    with e2e.Client(node.api_host, node.api_port, user=user) as client:
        return client.request(method, path, body, headers)


def call(node, path):
    """Sends an empty message over gRPC, as jetcd. Returns the first message of the response, or None, and the trailers."""
    return calls.first_grpc_response(node, path, metadata=calls.JETCD)


def is_live(node):
    try:
        return send(node, None, "GET", "/livez").status == 200
    except e2e.Unavailable:
        return False
