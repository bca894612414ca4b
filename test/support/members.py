"""Machines on which members come and go, changes of the membership, and waits for their results."""

import json
import re
import time

from support import cluster as e2e

FAST = {"election-timeout": 300, "heartbeat": 50, "rpc-timeout": 500}


def peer_address(node):
    return f"{node.rpc_host}:{node.rpc_port}"


class Machines:
    """Hosts, each with its own address. A node can be started on any of them, as an initial member or a joining node. With `secret`, all nodes have the
    cluster secret, so they need no join token."""

    def __init__(self, test, count, settings=None, network=None, secret=False):
        self.directory = test.directory()
        self.network = network
        self.settings = [f"--{name}={value}" for name, value in (settings or FAST).items()]
        if secret:
            self.settings.append(f"--cluster-secret-file={e2e.write_secret(self.directory / 'secret')}")
        ports = iter(e2e.free_ports(2 * count))
        self.nodes = []
        for i in range(count):
            api = ("127.0.0.1", next(ports)) if network is None else (network.client_address(i), 7777)
            rpc = ("127.0.0.1", next(ports)) if network is None else (network.peer_address(i), 6666)
            node = e2e.Node("nobody", self.directory / f"machine-{i}", api, rpc, prefix=network.prefix(i) if network else ())
            self.nodes.append(node)
            test.addCleanup(node.assert_clean)
            test.addCleanup(node.end)
        test.addCleanup(test._show_logs, self)

    def tails(self):
        return "\n".join(node.tail() for node in self.nodes if node.log())

    def start(self, node, name, *flags):
        node.name = name
        node.flags = [*self.settings, f"--api-port={node.api_port}", f"--rpc-port={node.rpc_port}", *flags]
        if self.network is not None:
            node.flags.append("--listen-host=0.0.0.0")
            node.environment.update(e2e.TRUSTED_NETWORK)
        node.start()
        return node

    def join(self, node, name, others, *flags):
        """Starts an empty node, which asks these other nodes to add it."""
        return self.start(node, name, "--join=" + ",".join(map(peer_address, others)), *flags)

    def bootstrap(self, count):
        """Bootstraps a cluster of node-1 … node-N on the first machines."""
        initial_members = self.nodes[:count]
        path = self.write_configuration({f"node-{i + 1}": node for i, node in enumerate(initial_members)})
        for i, node in enumerate(initial_members):
            node.is_experiment = count == 1
            self.start(node, f"node-{i + 1}", f"--cluster-config-path={path}")
        for node in initial_members:
            e2e.wait_until_writable(node)
        return initial_members

    def write_configuration(self, nodes):
        rows = [{"node_id": name, "rpc_url": peer_address(node), "api_url": node.endpoint()} for name, node in nodes.items()]
        path = self.directory / f"cluster-{time.time_ns()}.json"
        path.write_text(json.dumps(rows))
        return path


def members(node):
    """Returns the members that a node reports, or an empty list if it doesn't respond."""
    status = node.cluster()
    return status["members"] if status is not None else []


def wait_for_members(nodes):
    """Waits until all of these nodes report that they are the members, and all vote. A node that replaced another one has a new
    id."""

    def settled():
        for node in nodes:
            node.assert_alive()
        statuses = [node.cluster() for node in nodes]
        if None in statuses:
            return False
        expected = sorted((status["member_id"], node.name) for status, node in zip(statuses, nodes))
        for status in statuses:
            rows = status["members"]
            if any(row["learner"] or row.get("joining") or row.get("replaces") for row in rows):
                return False
            if sorted((row["member_id"], row["node_id"]) for row in rows) != expected:
                return False
        return True

    e2e.wait_until(settled, f"{[node.name for node in nodes]} are the members")


def wait_until_durable(node):
    """Waits until the node has persisted all entries that it has applied. It applies an entry as soon as any quorum has persisted it."""

    def durable():
        status = node.cluster()
        return status and any(row["node_id"] == node.name and row.get("match_index", 0) >= status["applied_index"] for row in status["members"])

    e2e.wait_until(durable, f"{node.name} has persisted its log")


def readyz_fields(node):
    """Returns the lines that follow etcd's in /readyz, as a dictionary."""
    node.assert_alive()
    try:
        lines = node.request("GET", "/readyz").body.decode().splitlines()
    except e2e.Unavailable:
        return {}
    return dict(line.split(": ", 1) for line in lines if ": " in line and not line.startswith("["))


def wait_for_obstacle(node, reason, missing=None):
    """Waits until the node names this reason why it doesn't take part. Returns the command that it suggests."""

    def named():
        fields = readyz_fields(node)
        return fields.get("reason", "").startswith(f"{reason}: ") and missing in (None, fields.get("missing", "")) and fields["command"]

    return e2e.wait_until(named, f"{node.name} names the reason {reason}")


def stop_once_it_says(node, reason, text=""):
    """Waits until the node names the reason, and has logged the text. Then stops it."""
    wait_for_obstacle(node, reason)
    e2e.wait_until(lambda: text in node.tail(), f"{node.name} logs {text!r}")
    assert node.stop() == 0, node.tail()


def is_ready(node):
    try:
        return node.request("GET", "/readyz").status == 200
    except e2e.Unavailable:
        node.assert_alive()
        return False


def member_command(*arguments, nodes, **named):
    return e2e.coracle("member", *arguments, "--endpoints=" + ",".join(node.endpoint() for node in nodes), **named)


def join_flags(printed):
    """Returns the flags for a new node in what `member add` or `member replace` printed."""
    return re.findall(r"--\S+", printed)


def change_members(*arguments, nodes):
    """Retries a membership change, which is rejected until the members have been connected for 5 s. Returns the output."""

    def done():
        result = member_command(*arguments, nodes=nodes)
        assert result.returncode == 0 or "unhealthy_cluster" in result.stderr, result
        return result if result.returncode == 0 else None

    return e2e.wait_until(done, f"member {arguments}").stdout


def use_listed_ports(members):
    """Gives the nodes the peer ports that their files list."""
    state = e2e.run(e2e.BINARY, "debug", "state", members.nodes[0].data / "state", "--json")
    ports = dict(re.findall(r"(node-\d)@127.0.0.1:(\d+)", state))
    rows = json.loads(members.config_file.read_text())
    for node, row in zip(members.nodes, rows):
        node.rpc_port = int(ports[node.name])
        row["rpc_url"] = peer_address(node)
    members.config_file.write_text(json.dumps(rows))
