"""Two PostgreSQL servers under an unchanged Patroni, in synchronous mode, with clients that commit all the time, and one that looks for two primaries."""

import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import site
import subprocess
import tempfile
import threading
import time

from support import cluster as e2e

BUILD = e2e.REPOSITORY / "build"
(MODULES,) = BUILD.glob("patroni/lib/python*/site-packages")
(POSTGRESQL,) = BUILD.glob("postgresql/usr/lib/postgresql/*/bin")
site.addsitedir(MODULES)

import psycopg2  # noqa: E402 (it comes from Patroni's virtual environment)

POLL_S = 0.25
WAIT_S = 3 * e2e.WAIT_S  # one wait may span a lease, a recovery, and several of Patroni's loops

# A server has namespaces of its own, so that all its processes die at once, as on a machine. The shell stays, to reap them. PostgreSQL doesn't
# run as root, and other users may be unable to reach the build directory, so that is mounted at /mnt.
MACHINE = ["unshare", "--pid", "--ipc", "--mount-proc", "--kill-child", "sh", "-c"]
BOOT = 'mount --rbind "$0" /mnt && setpriv --reuid=nobody --regid=nogroup --clear-groups "$@"; exit'


def mounted(path):
    return f"/mnt/{path.relative_to(BUILD)}"


class Session:
    """A connection that is opened again after an error."""

    def __init__(self, port):
        self.port, self.connection = port, None

    def query(self, statement):
        """Returns the first column, or None after an error."""
        try:
            if self.connection is None:
                self.connection = psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres", sslmode="disable", gssencmode="disable")
                self.connection.autocommit = True
            with self.connection.cursor() as cursor:
                cursor.execute(statement)
                return [row[0] for row in cursor]
        except psycopg2.Error:
            self.connection = None
            return None

    def is_primary(self):
        return self.query("SELECT pg_is_in_recovery()") == [False]


class Server:
    def __init__(self, name, directory, store, timing):
        self.name, self.home, self.process = name, directory / name, None
        self.sql_port, self.rest_port = e2e.free_ports(2)
        shutil.copytree(store.certs, self.home)
        e2e.run("chown", "-R", "nobody", self.home)

        sql, rest = f"127.0.0.1:{self.sql_port}", f"127.0.0.1:{self.rest_port}"
        self.settings = store.settings("patroni", self.home) | {
            "scope": "shop",
            "name": name,
            "restapi": {"listen": rest, "connect_address": rest},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {**timing, "synchronous_mode": True, "postgresql": {"use_pg_rewind": True}},
                "initdb": ["no-sync", {"locale": "C"}, {"wal-segsize": "1"}],
            },
            "postgresql": {
                "listen": sql,
                "connect_address": sql,
                "bin_dir": mounted(POSTGRESQL),
                "data_dir": f"{self.home}/data",
                "pgpass": f"{self.home}/pgpass",
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator", "password": "unused"}},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                # The page cache survives these crashes, so fsync would only cost time.
                "parameters": {"fsync": "off", "jit": "off", "shared_buffers": "8MB", "dynamic_shared_memory_type": "sysv", "unix_socket_directories": ""},
            },
        }
        del self.settings["etcd3"]["hosts"][len(store.servers) :]

    def start(self):
        (self.home / "patroni.yml").write_text(json.dumps(self.settings))
        (self.home / "data/postmaster.pid").unlink(missing_ok=True)  # the new namespace reuses process ids
        command = [*MACHINE, BOOT, BUILD, mounted(BUILD / "patroni/bin/python"), "-m", "patroni", "patroni.yml"]
        environment = {"PATH": os.defpath, "TZ": "UTC"}
        with open(self.home / "log", "ab") as log:
            self.process = subprocess.Popen(command, cwd=self.home, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        e2e.kill_at_exit(self.process)

    def supervise(self):
        """Patroni exits if its first request takes 5 s, as it may on a busy machine. Then it is started again. Any later exit is a failure."""
        if self.process is not None and self.process.poll() is not None:
            assert "Lock owner" not in self.log(), f"the Patroni of {self.name} exited"
            self.start()

    def crash(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.process = None

    def log(self):
        return (self.home / "log").read_text(errors="replace") if (self.home / "log").exists() else ""

    def request(self, method, path, body=None):
        """Returns whether Patroni's REST API reports success."""
        with contextlib.suppress(e2e.Unavailable), e2e.Client("127.0.0.1", self.rest_port) as client:
            return client.request(method, path, body).status == 200
        return False


class Database:
    """A context manager. `timing` overrides Patroni's defaults. The server `first` begins as the primary."""

    def __init__(self, store, **timing):
        self.store, self.directory = store, pathlib.Path(tempfile.mkdtemp(prefix="coracle-patroni-"))
        self.directory.chmod(0o755)
        self.servers = self.first, self.second = [Server(name, self.directory, store, timing) for name in ("first", "second")]
        self.stopping, self.clients, self.row_ids = threading.Event(), [], itertools.count()
        self.commits = {server: [] for server in self.servers}  # the ids of acknowledged rows
        self.commit_times, self.had_two_primaries = [], False

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        self.stopping.set()
        for server in self.servers:
            server.crash()
            if kind is not None:
                print(f"--- the end of {server.name}'s log ---", *re.findall(r"(?m)^\S.*", server.log())[-60:], sep="\n", flush=True)
        for client in self.clients:
            client.join()
        if e2e.KEEP:
            print(f"Patroni's data and logs are in {self.directory}", flush=True)
        else:
            shutil.rmtree(self.directory, ignore_errors=True)

    def start(self):
        self.first.start()
        self.wait(lambda: self.first.request("GET", "/primary"), "a primary")
        self.wait(lambda: Session(self.first.sql_port).query("CREATE TABLE IF NOT EXISTS orders (id int); SELECT 1"), "a table")
        self.second.start()

        self.clients = [threading.Thread(target=self._commit, args=[server], daemon=True) for server in self.servers]
        self.clients.append(threading.Thread(target=self._look_for_two_primaries, daemon=True))
        for client in self.clients:
            client.start()
        self.wait_for_standby()
        return self

    def _commit(self, server):
        session = Session(server.sql_port)
        while not self.stopping.wait(POLL_S):
            if session.is_primary() and (ids := session.query(f"INSERT INTO orders VALUES ({next(self.row_ids)}) RETURNING id")):
                self.commits[server] += ids
                self.commit_times.append(time.time())

    def _look_for_two_primaries(self):
        """A demotion ends all sessions. So if one session sees a primary twice, it was one in between."""
        one, other = (Session(server.sql_port) for server in self.servers)
        while not self.stopping.wait(POLL_S):
            self.had_two_primaries |= one.is_primary() and other.is_primary() and one.is_primary()

    def wait(self, condition, what):
        def checked():
            self.store.assert_alive()
            for server in self.servers:
                server.supervise()
            assert not self.had_two_primaries, "both servers were primaries at once"
            return condition()

        return e2e.wait_until(checked, what, WAIT_S, POLL_S)

    def wait_for_commit(self):
        """Returns the server that made it. A server's first new commit may have been in flight already."""
        counts = {server: len(ids) for server, ids in self.commits.items()}
        return self.wait(lambda: next((server for server in self.servers if len(self.commits[server]) > counts[server] + 1), None), "a commit")

    def wait_for_standby(self):
        """Returns the primary and the synchronous standby."""

        def roles():
            pairs = itertools.permutations(self.servers)
            return next((pair for pair in pairs if pair[0].request("GET", "/primary") and pair[1].request("GET", "/sync")), None)

        return self.wait(roles, "a synchronous standby")

    def wait_for_renewal(self):
        """Returns just after `first` has renewed its lease."""
        count = lambda: self.first.log().count("the leader with the lock")
        before = count()
        self.wait(lambda: count() > before, "a loop of the primary")

    def used_member(self):
        """Returns the member to which `first` sends its requests."""
        endpoint = re.findall(r"Selected new etcd server https://(\S+)", self.first.log())[-1]
        return next(node for node in self.store.nodes if node.endpoint() == endpoint)

    def error_count(self):
        return sum(len(re.findall(r"(?m)^\S+ \S+ ERROR: ", server.log())) for server in self.servers)

    @contextlib.contextmanager
    def paused(self):
        def paste(command):
            environment = {"PATH": f"{BUILD}/patroni/bin"}
            done = subprocess.run(self.store.page.block(command), shell=True, cwd=self.first.home, env=environment, capture_output=True, text=True)
            assert done.returncode == 0 and "Failed" not in done.stdout, done

        paste("pause")
        yield
        self.wait_for_renewal()
        paste("resume")

    def switch_over(self):
        primary, standby = self.wait_for_standby()
        request = {"leader": primary.name, "candidate": standby.name}
        self.wait(lambda: standby.request("GET", "/primary") or primary.request("POST", "/switchover", request), "a switchover")
        assert self.check() is standby

    def fail_over(self):
        """Returns the crashed server."""
        primary, standby = self.wait_for_standby()
        self.wait_for_commit()
        primary.crash()
        self.wait(lambda: standby.request("GET", "/primary"), "a failover")
        assert self.check() is standby
        return primary

    def check(self):
        """Waits until a server commits, and returns it. It must have each commit that was ever acknowledged."""
        primary = self.wait_for_commit()
        acknowledged = set(self.commits[self.first] + self.commits[self.second])
        lost = acknowledged.difference(self.wait(lambda: Session(primary.sql_port).query("SELECT id FROM orders"), "the rows"))
        assert not lost, f"{primary.name} lacks the acknowledged rows {sorted(lost)}"
        return primary
