"""Follows docs/guides/from-etcd.md, in both directions, with a real etcd that has random contents. etcd's own tools check the
result: `bbolt check`, `etcdutl`, and an etcd that starts from it."""

import json
import random
import re
import shutil
import subprocess

from support import cluster as e2e
from support import etcd_interface as coracle
from support.archiver import encoded
from support.etcd_in_place import Clients, Machines
from support.guide import Page
from support.loopback_hosts import Hosts
from support.real_etcd import Etcd, build_programs

OPERATIONS = 300 if e2e.QUICK else 3000
PINNED_ETCDUTL = e2e.REPOSITORY / "build/etcd-programs/etcdutl"  # the one whose output ours imitates
ETCD_USERS = """
etcdctl put /app/key latest
etcdctl role add app
etcdctl role grant-permission app readwrite /app/ --prefix
etcdctl user add ann:word
etcdctl user grant-role ann app
etcdctl user add root:secret
etcdctl user grant-role root root
etcdctl auth enable
"""


class Migration(coracle.TestCase):
    release = None

    @classmethod
    def setUpClass(cls):
        cls.programs = build_programs(cls.release)

    def setUp(self):
        super().setUp()
        self.place = self.directory()

    def etcd(self, name="old.etcd"):
        etcd = Etcd(self.programs, self.place / name)
        self.addCleanup(etcd.end)
        return etcd

    def run_text(self, text):
        """Runs the text in a shell that finds this program and etcd's programs."""
        links = self.place / "bin"
        links.mkdir(exist_ok=True)
        if not (links / "coracle").exists():
            (links / "coracle").symlink_to(e2e.BINARY)
        environment = {**e2e.clean_environment(), "PATH": f"{links}:{self.programs}:/usr/bin:/bin"}
        environment |= {f"ETCDCTL_{kind}_TIMEOUT": f"{e2e.WAIT_S}s" for kind in ("DIAL", "COMMAND")}  # for a login on a busy machine
        done = subprocess.run(
            ["bash", "-ec", text], cwd=self.place, env=environment, capture_output=True, text=True, timeout=e2e.WAIT_S
        )
        self.assertEqual(done.returncode, 0, f"{text}\n{done.stdout}{done.stderr}")
        return done.stdout

    def node(self, directory):
        api, rpc = e2e.free_ports(2)
        flags = [f"--api-port={api}", f"--rpc-port={rpc}"]
        node = e2e.Node("node-1", self.place, ("127.0.0.1", api), ("127.0.0.1", rpc), flags)
        node.data_dir = self.place / directory
        self.addCleanup(node.end)
        return node

    def fill(self, target, seed, operations=OPERATIONS):
        """Sends random puts, deletes, transactions, leases and compactions over etcd's JSON gateway."""
        chance = random.Random(seed)
        keys = [f"/registry/{chance.choice(['pods', 'nodes', 'leases'])}/{i}" for i in range(60)]
        revision = compacted = 1
        with e2e.Client(target.api_host, target.api_port) as client:

            def call(path, **body):
                response = client.request("POST", f"/v3/{path}", body)
                self.assertEqual(response.status, 200, response)
                return response.json()

            leases = [call("lease/grant", TTL=chance.randint(1000, 9000))["ID"] for _ in range(5)]
            for _ in range(operations):
                key, value = encoded(chance.choice(keys)), encoded("x" * chance.choice([0, 1, 50, 50, 3000, 20000]))
                kind = chance.random()
                if kind < 0.6:
                    reply = call("kv/put", key=key, value=value, lease=chance.choice([0, 0, *leases]))
                elif kind < 0.8:
                    reply = call("kv/deleterange", key=key, range_end=encoded(chance.choice(keys)))
                elif kind < 0.99:
                    other = encoded(chance.choice(keys) + "/other")
                    put = {"request_put": {"key": key, "value": value}}
                    compare = {"key": key, "target": "VERSION", "result": "GREATER", "version": chance.randint(0, 3)}
                    failure = [put, {"request_delete_range": {"key": other}}]
                    success = [put, {"request_put": {"key": other, "value": value}}]
                    reply = call("kv/txn", compare=[compare], success=success, failure=failure)
                elif revision > compacted + 10:
                    compacted = revision - chance.randint(1, 9)
                    call("kv/compaction", revision=compacted)
                    continue
                revision = int(reply["header"]["revision"])

    def test_the_guides(self):
        way_back = Page(self, "guides/from-etcd", "Move back to etcd")
        self.replace_in_place(Page(self, "guides/from-etcd", "Replace etcd in place"), way_back)
        self.move_to_new_clusters(Page(self, "guides/from-etcd", "Move to a new cluster"), way_back)

    def replace_in_place(self, page, way_back):
        """Replaces an etcd and then Coracle, while clients keep running. Each time, the member that has just been deposed lacks the newest writes."""
        machines = Machines(self, page, self.programs)
        computer, clients = machines.computer, Clients(machines, megabytes=1)
        list_members, delete_old_data = page.block("member list"), page.block("rm -r")
        blocks = {"coracle": page.block("move.sh"), "etcd": way_back.block("move.sh")}
        machines.save_settings(way_back)
        machines.overwrite_a_key()

        def assert_script_changes_nothing(*programs):
            for program in programs:
                done = machines.shell(computer, blocks[program])
                self.assertEqual((done.returncode, done.stdout), (1, "1. Checking the machines\n"), done.stderr)

        for program, block in blocks.items():
            computer.paste(list_members)
            for member in machines.members:
                assert_script_changes_nothing(*blocks)  # the last machine isn't prepared yet
                machines.edit_unit(member, program)
                (member.root / "restarts").touch()
                running = machines.shell(member, "coracle debug log /var/lib/etcd")
                self.assertEqual((running.returncode, running.stdout), (1, ""))
                self.assertIn("is in use by", running.stderr)

            deposed = machines.leader()
            machines.pause(deposed)
            clients.wait_for_writes()
            output = machines.run_script(block)
            self.assertRegex(output, rf"newest log\nlast_entry .* https://{deposed.address}:")
            self.assertNotIn(f"Converting the data of https://{deposed.address}:", output)
            clients.check()
            machines.assert_old_revision_is_readable()
            self.assertEqual(computer.paste(page.block("endpoint health")).count("is healthy"), 3)
            assert_script_changes_nothing(*blocks)

            for member in machines.members:
                machines.shell(member, "coracle debug log /var/lib/etcd/move-*/old").check_returncode()
                machines.shell(member, delete_old_data).check_returncode()
                self.assertEqual([path.name for path in (member.root / "var/lib/etcd").iterdir()], ["member"])
        clients.check()
        clients.process.kill()
        for member in machines.members:
            machines.systemctl(member, "stop")

    def move_to_new_clusters(self, page, way_back):
        """Moves an etcd three times: without TLS and users, from its files, and with both. Then moves back."""
        self.hosts = Hosts(self)
        self.computer, self.machines = computer, machines = self.hosts.three_machines(users=False)
        old = self.etcd()
        self.hosts.ports["10.0.0.11:2379"] = old.api_port
        self.fill(old.start(), 1)
        put = f"etcdctl --endpoints={old.endpoint} put /versioned"
        old_revision = json.loads(self.run_text(f"{put} old --write-out=json"))["header"]["revision"]
        self.run_text(f"{put} new")
        computer.paste(page.block('etcd="--endpoints=http://'))
        self.move(page)
        self.assertEqual(computer.paste(f"coracle get /versioned --rev={old_revision}"), "old\n")

        self.run_text(f"export ETCDCTL_ENDPOINTS={old.endpoint}; {ETCD_USERS}")
        old.end()
        for machine in machines:
            shutil.copytree(old.directory, machine.home / "etcd-data")
        self.restore(page, page.block("restore etcd-data"))
        self.assertIn("latest", computer.paste("coracle get /app/key"))

        certificates = self.make_certificates(client="operator")
        self.start_with_tls(old, certificates)
        for source, target in (("ca.crt", "etcd-ca.crt"), ("operator.crt", "etcd.crt"), ("operator.key", "etcd.key")):
            shutil.copy(certificates / source, computer.home / target)
        computer.paste("umask 077; echo secret >etcd.password")
        computer.paste(page.block("--endpoints=https://"))
        for machine in machines:
            machine.paste(page.block("install -m 644"))
            machine.change_setting(page.block("trusted_ca_file", "json"))
        computer.paste(page.block("--password-file=etcd.password"))
        self.move(page)
        self.assertEqual(page.block("systemctl disable"), "systemctl disable --now etcd\n")  # this etcd is no service
        old.end()

        # A client keeps its certificate, its password and its permissions.
        ann = "--cert=etcd.crt --key=etcd.key --user=ann:word"
        computer.paste(f"coracle put /app/key moved {ann}")
        self.assertIn("permission_denied", computer.paste(f"coracle put /other 1 {ann}", status=1))
        self.move_back(way_back)

    def start_with_tls(self, etcd, certificates):
        etcd.command = [str(word).replace(f"http://{etcd.endpoint}", f"https://{etcd.endpoint}") for word in etcd.command]
        etcd.command += [f"--cert-file={certificates}/node-1.crt", f"--key-file={certificates}/node-1.key"]
        etcd.command += [f"--trusted-ca-file={certificates}/ca.crt", "--client-cert-auth"]
        etcd.tls = self.context(certificates / "ca.crt", certificates)
        etcd.start()

    def restore(self, page, block):
        outputs = [machine.paste(block) for machine in self.machines]
        self.assertEqual(len({output.splitlines()[-1] for output in outputs}), 1, outputs)
        for machine in self.machines:
            machine.paste(page.block("systemctl start coracle"))
        self.hosts.wait_until_ready()

    def move(self, page):
        count = int(self.computer.paste(page.block("--count-only")))
        self.computer.paste(page.block("coracle backup last.db"))
        self.restore(page, page.block("coracle restore last.db"))
        self.assertRegex(self.computer.paste(page.block("coracle compare")), rf"^equal: {count} keys, .* 5 leases")

    def move_back(self, page):
        hosts = [self.hosts.add(f"10.0.0.{10 + i}") for i in (1, 2, 3)]
        self.computer.paste(page.block("user add"))
        file = hosts[0].home / "last.db"
        convert = page.block("--format=etcd")
        self.assertIn("is in use", self.machines[0].paste(convert, status=1))
        self.assertFalse(file.exists())

        def last_entry(machine):
            return [int(number) for number in re.findall(r"(?:term|index)=(\d+)", machine.paste(page.block("systemctl stop coracle")))]

        revision = re.search(r"revision (\d+)", max(self.machines, key=last_entry).paste(convert))[1]
        self.run_text(f"bbolt check {file}")
        # An etcd doesn't start if the storage version is newer than its own, and 3.5 has none.
        self.assertNotIn("storageVersion", self.run_text(f"bbolt keys {file} meta"))
        for form in ("simple", "fields", "json", "table"):
            status = f"snapshot status {file} -w {form}"
            self.assertEqual(self.run_text(f"coracle etcdutl {status}"), self.run_text(f"{PINNED_ETCDUTL} {status}"))

        members = []
        for i, host in enumerate(hosts, 1):
            (host.root / "usr/local/bin/etcdutl").symlink_to(self.programs / "etcdutl")
            own = page.block("etcdutl snapshot").replace("etcd-1", f"etcd-{i}", 1).replace("10.0.0.11", host.address, 1)
            host.paste(own)
            members.append(Etcd(self.programs, host.root / "var/lib/etcd", [self.hosts.port(f"{host.address}:{port}") for port in (2379, 2380)]))
            self.addCleanup(members[-1].end)
            members[-1].launch()
        for member in members:
            e2e.wait_until(member.serves, "the etcd serves")
        self.assertEqual(self.computer.paste(page.block("endpoint status")), f'"Revision" : {revision}\n')

        # Nobody has written to the etcd, so Coracle may start again.
        for machine in self.machines:
            machine.paste("systemctl start coracle\n")
        self.hosts.wait_until_ready()
        self.assertIn("equal: ", self.computer.paste("coracle compare http://10.0.0.11:2379 --user=admin --password-file=admin.password"))
        # The password was converted in both directions.
        self.assertIn("moved", self.run_text(f"etcdctl --endpoints={members[0].endpoint} --user=ann:word get /app/key"))

    def test_what_a_killed_member_left(self):
        """The database contains none of the data yet, so all of it comes from the log."""
        old, node = self.etcd().start(), self.node("new.coracle")
        self.fill(old, 3)
        self.run_text(f"etcdctl --endpoints={old.endpoint} role add reader")
        self.run_text(f"etcdctl --endpoints={old.endpoint} role grant-permission reader read a b")
        self.run_text(f"etcdctl --endpoints={old.endpoint} user add ann --new-user-password=secret")
        self.run_text(f"etcdctl --endpoints={old.endpoint} user grant-role ann reader")
        rejected = e2e.coracle("restore", old.directory, "--keep-revisions", "--id=node-1", f"--data-dir={node.data_dir}")
        self.assertEqual(rejected.returncode, 1, rejected)
        self.assertIn("is in use by an etcd", rejected.stderr)
        old.end()
        self.run_text(f"coracle restore {old.directory} --keep-revisions --id=node-1 --data-dir={node.data_dir}")
        self.run_text(f"coracle etcdutl snapshot restore {old.directory} --data-dir=as-etcd")
        self.serve(node)
        old.start()
        self.assert_equal(old, node)
        self.run_text(f"etcdctl --endpoints={node.endpoint()} user add root --new-user-password=r")
        self.run_text(f"etcdctl --endpoints={node.endpoint()} user grant-role root root")
        self.run_text(f"etcdctl --endpoints={node.endpoint()} auth enable")
        self.run_text(f"etcdctl --endpoints={node.endpoint()} --user=ann:secret get a")

    def serve(self, node):
        node.start()

        def is_ready():
            try:
                return node.request("GET", "/readyz").status == 200
            except e2e.Unavailable:
                return False

        e2e.wait_until(is_ready, "the node serves")

    def assert_equal(self, etcd, node):
        self.assertIn("equal: ", self.run_text(f"coracle compare {node.endpoint()} --endpoints={etcd.endpoint}"))
