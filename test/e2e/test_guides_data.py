"""Follows the guides on users, data and topologies. Each block must print what the page shows."""

# suite: nightly
# needs: nginx

import json
import re
import shutil

from support import cluster as e2e
from support import nginx
from support.guide import Page
from support.loopback_hosts import Hosts
from support.members import members
from support.writer import Writer


class Clients(e2e.TestCase):
    """These guides need only a client. A single node stands for the local cluster, so there are no elections."""

    def setUp(self):
        hosts = Hosts(self)
        self.host = hosts.add("localhost")
        self.node, self.paste = self.host.node, self.host.paste
        self.host.environment["CORACLE_ENDPOINTS"] = self.node.endpoint()

    def serve(self):
        self.host.serve("coracle serve --single-node")

    def keys(self):
        return {item["k"]: item["v"] for item in self.node.request("GET", "/v1/data").json()["data"]}

    def test_users(self):
        page = Page(self, "guides/users", "Manage users by hand")
        self.serve()
        for step in ("role add", "auth enable", "put shop/color"):
            self.paste(page.block(step))
        self.assertEqual(self.node.request("GET", "/v1/data/shop/color").status, 401)
        self.paste(page.block("put other/color"), status=1)
        for block in page.remaining():
            self.paste(block)
        self.assertEqual(self.paste("coracle user list"), "root\n")
        self.assertEqual(self.keys(), {"shop/color": "blue"})

    def test_provision(self):
        page = Page(self, "guides/users", "Declare users and quotas in a file")
        self.host.serve(page.block("coracle serve"))
        self.assertEqual(self.node.request("GET", "/v1/data").status, 401)
        for block in page.remaining():
            self.paste(block)
        self.assertIn("permission_denied", self.paste("coracle put other 1 --user=app --password-file=app.password", status=1))

    def test_undo(self):
        page = Page(self, "guides/undo")
        self.serve()
        mistake, *preparations, undo = page.remaining()
        menu = {"menu/soup": "tomato", "menu/dessert": "cake"}
        for block in mistake, *preparations:
            self.paste(block)
        self.assertEqual(self.keys(), {})
        self.paste(undo)
        self.assertEqual(self.keys(), menu)

        # The page lets the clients of other keys keep running, and with --only-deleted also those below the prefix.
        for prefix, flag in ("other/", ""), ("menu/written/", " --only-deleted"):
            self.paste(mistake)
            with Writer([self.node.api_port], prefix) as writer:
                writer.wait_for_progress()
                self.paste(undo.replace("--yes", f"--yes{flag}"))
                writer.wait_for_progress()
            self.assertEqual(writer.missing(self.node.api_port), set())
            self.assertLessEqual(menu.items(), self.keys().items())

    def test_storage(self):
        def history_bytes():
            return self.node.request("GET", "/v1/usage?prefix=site/").json()["bytes_with_history"]

        page = Page(self, "guides/storage", "Find and free used space")
        self.serve()
        *preparations, compaction = page.remaining()
        for block in preparations:
            self.paste(block)
        self.assertGreater(history_bytes(), 300_000)
        self.paste(compaction)
        self.assertLess(history_bytes(), 1000)

    def test_load(self):
        page = Page(self, "guides/monitoring", "Find out who causes the load")
        self.serve()
        culprit, clients, requests, slowest = page.remaining()
        request = "list of shop/orders/ in pages"
        self.assertIn(request, page.block("127.0.0.1 reports/1.4", "text"))
        self.host.start(culprit)
        e2e.wait_until(lambda: "127.0.0.1 reports/1.4" in self.paste(clients).splitlines()[4], "the culprit in the first row", interval=0.25)
        self.assertIn(request, self.paste(requests).splitlines()[4])
        self.assertIn("shop/orders/", self.paste(slowest))

    def test_quotas(self):
        page = Page(self, "guides/storage", "Quotas")
        self.serve()
        self.paste(page.block("quota set events/ "))
        self.paste(page.block("put events/1"), status=1)
        self.assertEqual(list(self.keys()), ["events/1", "events/2"])
        for block in page.remaining():
            self.paste(block)
        self.assertIn("events/3", self.keys())
        self.assertEqual(self.node.request("GET", "/v1/quotas").json()["quotas"], [])

    def test_scripts(self):
        page = Page(self, "guides/scripts")
        self.serve()
        self.paste(page.block("lock deploy"))
        self.paste(page.block("--if-revision"))
        self.paste(page.block("config/missing"))

        watch = page.block("coracle watch")
        output, stop = self.host.start(watch)
        e2e.wait_until(lambda: self.node.metrics()["etcd_debugging_mvcc_watcher_total"] > 0, "the watch has begun")
        self.paste(page.block("put config/color"))
        position = self.host.home / "last-revision"
        e2e.wait_until(lambda: position.exists() and position.read_text(), "the change is handled")
        self.assertEqual(output(), "PUT config/color green\n")
        stop()
        self.paste("coracle put config/color missed")
        output, _ = self.host.start(watch)
        e2e.wait_until(lambda: output() == "PUT config/color green\nPUT config/color missed\n", "the watch resumes")

        report = self.host.root / "usr/local/bin/report"
        report.write_text("#!/bin/sh\ncoracle get nightly/ --prefix --keys-only\n")
        report.chmod(0o755)
        output, _ = self.host.start(page.block("nightly", "crontab").removeprefix("0 2 * * *"))
        e2e.wait_until(lambda: output().startswith("nightly/"), "the job runs under the lock")


class Machines(e2e.TestCase):
    def setUp(self):
        self.hosts = Hosts(self)

    def test_audit_log(self):
        page = Page(self, "guides/audit-log")
        computer, machines = self.hosts.three_machines()
        for machine in machines:
            machine.add_setting(page.block("audit_log", "json"))
            machine.paste(page.block("systemctl restart"))
        self.assertIn("root@127.0.0.1", computer.paste(page.block("coracle put")))

        files = [machine.root / "var/log/coracle/audit.log" for machine in machines]
        e2e.wait_until(lambda: any("shop/color" in file.read_text() for file in files), "the line is written")
        for machine in machines:
            machine.paste(page.block("systemctl restart"))
        e2e.wait_until(lambda: "root@127.0.0.1" in computer.paste("coracle history shop/color"), "the author is read back")
        self.assertIn("root@127.0.0.1", computer.paste(page.block("--audit-log=")))
        self.assertEqual(json.loads(computer.paste(page.block("grep")))["action"], "put")

    def test_reverse_proxy(self):
        page = Page(self, "guides/reverse-proxy")
        computer, machines = self.hosts.three_machines()
        proxy = self.hosts.add("10.0.0.7")
        computer.paste(page.block("cert client proxy"))
        for machine in machines:
            machine.add_setting(page.block("trusted_proxies", "json").replace("10.0.0.7", "127.0.0.1"))
            machine.add_setting('"audit_log": "/var/log/coracle/audit.log",')
            machine.paste(page.block("systemctl restart"))

        server = "server { listen localhost:80; %s }"
        log = nginx.start(proxy, server % "return 404;")
        nginx.configure(proxy, server % page.block("location", "nginx"))
        proxy.paste(page.block("nginx -s reload"))
        e2e.wait_until(lambda: "exited with code 0" in log(), "the old worker has exited")

        proxy.paste(page.block("curl").replace("localhost/", "localhost:80/"))

        def status(path, flags=""):
            return int(proxy.paste(f"curl -s -o /dev/null -w '%{{http_code}}' --interface 127.0.0.9 {flags} localhost:80/coracle/{path}"))

        computer.paste("coracle role add app; coracle role grant-permission app readwrite app/ --prefix")
        computer.paste("coracle user add bob --new-user-password-file=-; coracle user grant-role bob app", stdin="secret\n")
        (proxy.home / "large").write_bytes(b"x" * 1_500_000)
        self.assertEqual(status("console/"), 200)
        self.assertIn(status("v1/data/app/color"), (401, 403))
        self.assertEqual(status("v1/data/app/a", "-u bob:secret -X PUT -d 1 -H 'Origin: http://example.org'"), 403)
        self.assertEqual(status("v1/data/app/large", "-u bob:secret -T large -H 'Origin: http://localhost:80'"), 200)
        audit = machines[0].root / "var/log/coracle/audit.log"
        (line,) = e2e.wait_until(lambda: [line for line in audit.read_text().split("\n")[:-1] if "app/large" in line], "the line is written")
        self.assertEqual([json.loads(line)[field] for field in ("user", "address")], ["bob", "127.0.0.9"])

    def first_site(self, count):
        """Returns servers that have joined one by one. All hosts that exist get the cluster secret."""
        servers = [self.hosts.add(f"10.0.0.{i + 1}") for i in range(count)]
        secret = e2e.write_secret(self.directory() / "cluster.secret")
        for host in self.hosts.hosts:
            shutil.copy(secret, host.home)
        for i, server in enumerate(servers):
            server.serve(f"coracle serve --id=node-{i + 1} --cluster-secret-file=cluster.secret" + (" --join=10.0.0.1:6666" if i > 0 else " --single-node"))
        return servers

    def test_witness(self):
        page = Page(self, "guides/witness", "Two servers and a witness")
        self.try_a_witness(page.block("cluster init"))
        self.set_up_with_a_witness(page.block("node-3", "json"))

        self.hosts = Hosts(self)
        old, new = self.hosts.add("10.0.0.3"), self.hosts.add("10.0.0.9")
        first, second = self.first_site(2)

        def wait_for_witness(host):
            def witnesses():
                rows = members(first.node)
                return len(rows) == 3 and [row["rpc_address"].split(":")[1] for row in rows if row.get("witness") and not row["learner"]]

            e2e.wait_until(lambda: witnesses() == [str(host.node.rpc_port)], f"the witness is at {host.address}")

        def move_witness(host):
            printed = first.paste(page.block("member replace").replace("10.0.0.9", host.address)).replace("localhost", "127.0.0.1")
            host.serve("coracle serve --id=node-3 " + " ".join(word for word in printed.split() if word.startswith("--")))
            wait_for_witness(host)

        with Writer([first.node.api_port, second.node.api_port]) as writer:
            stop_old = old.serve(page.block("coracle serve"))
            wait_for_witness(old)
            self.assertRegex(first.paste(page.block("member list")), r"node-3 .* witness")
            writer.wait_for_progress()
            move_witness(new)
            stop_old()
            old.paste("mv node-3.coracle node-3.old")
            move_witness(old)
            writer.wait_for_progress()
        self.assertEqual(writer.missing(first.node.api_port), set())

    def try_a_witness(self, block):
        host = self.hosts.add("localhost")
        del host.environment["CORACLE_ELECTION_TIMEOUT"]
        api, rpc = e2e.free_ports(6)[::3]
        self.addCleanup(e2e.coracle, "cluster", "down", cwd=host.home)
        output = host.paste(block.replace("cluster init", f"cluster init --api-port-start={api} --rpc-port-start={rpc}"))
        self.assertRegex(output, r"node-3 +\S+ +\S+ +witness ")
        self.assertIn("\nok\n", output)

    def set_up_with_a_witness(self, cluster_json):
        computer, machines = self.hosts.three_machines(cluster_json)
        self.assertRegex(computer.paste("coracle status"), r"node-3 +\S+ +\S+ +witness ")
        machines[0].paste("systemctl stop coracle\n")
        self.hosts.wait_until_ready()
        self.assertEqual(computer.paste("coracle get app/color"), "blue\n")
        for machine in machines:
            machine.node.end()

    def test_second_site(self):
        page = Page(self, "guides/witness", "A learner at a second site")
        far = self.hosts.add("10.0.0.9")
        (voter,) = self.first_site(1)
        stop_learner = far.serve(page.block("coracle serve"))
        self.assertEqual({row["node_id"]: row["learner"] for row in members(voter.node)}, {"node-1": False, "far": True})
        output, stop_watcher = far.start(page.block("coracle watch"))
        e2e.wait_until(lambda: far.node.metrics()["etcd_debugging_mvcc_watcher_total"] > 0, "the watch has begun")
        for block in page.remaining():
            far.paste(block)
        e2e.wait_until(lambda: output() == "PUT\nmessage\nhello\n", "the watcher has the change")
        stop_watcher()

        # The learner's disk is lost, twice.
        remove = re.search(r"`(coracle member remove .*?)`", page.text)[1]
        with Writer([voter.node.api_port, far.node.api_port]) as writer:
            for _ in range(2):
                writer.wait_for_progress()
                stop_learner()
                shutil.rmtree(far.home / "far.coracle")
                voter.paste(f"{remove} --endpoints=10.0.0.1:7777")
                stop_learner = far.serve(page.block("coracle serve"))
            writer.wait_for_progress()
        self.assertEqual(writer.missing(far.node.api_port), set())


if __name__ == "__main__":
    e2e.main()
