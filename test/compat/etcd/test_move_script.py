#!/usr/bin/env python3
"""Tests deploy/move.sh where something goes wrong, and measures its pause. test_migration.py follows docs/guides/from-etcd.md."""

# suite: nightly, optimized
# needs: go

import shutil
import time

from support import cluster as e2e
from support.etcd_in_place import Clients, Machines, install_script
from support.guide import Page
from support.real_etcd import build_programs

MEGABYTES = 5 if e2e.QUICK else 100


class MoveScript(e2e.TestCase):
    def setUp(self):
        page, way_back = Page(None, "guides/from-etcd", "Replace etcd in place"), Page(None, "guides/from-etcd", "Move back to etcd")
        self.machines = Machines(self, page, build_programs())
        self.blocks = {"coracle": page.block("move.sh"), "etcd": way_back.block("move.sh")}
        self.list_members, self.delete_old_data = page.block("member list"), page.block("rm -r")
        self.machines.computer.paste(self.list_members)
        self.machines.save_settings(way_back)

    def prepare(self, program):
        for member in self.machines.members:
            self.machines.edit_unit(member, program)

    def assert_script_fails(self, step, reason, program="coracle"):
        done = self.machines.shell(self.machines.computer, self.blocks[program])
        self.assertNotEqual(done.returncode, 0, done)
        self.assertIn(f"{step}. ", done.stdout)
        self.assertNotIn(f"{step + 1}. ", done.stdout)
        self.assertIn(reason, done.stderr)
        return done.stdout

    def intercept(self, member, arguments, commands):
        """Runs the commands before each call of coracle on this machine whose arguments begin like this."""
        (member.root / "usr/local/bin/coracle").unlink()
        install_script(member, "coracle", f'#!/bin/bash\nif [[ $* == "{arguments}"* ]]; then {commands}; fi\nexec {e2e.BINARY} "$@"\n')

    def test_the_pauses_to_coracle_back_and_to_coracle_again(self):
        """The clients log in as a user, and write all the time. Each check fails if an acknowledged write is missing."""
        clients = Clients(self.machines, MEGABYTES)
        self.machines.overwrite_a_key()
        for program in "coracle", "etcd", "coracle":
            self.machines.computer.paste(self.list_members)
            self.prepare(program)
            clients.check()
            began = time.monotonic()
            self.machines.run_script(self.blocks[program])
            script_s = time.monotonic() - began
            print(f"\n{MEGABYTES} MB to {program}: {clients.check()}; the script took {script_s:.1f} s", flush=True)
            print(f"CPU seconds of its steps, on all machines together: {self.machines.cpu_of_steps()}", flush=True)
            self.machines.assert_old_revision_is_readable()
            for member in self.machines.members:
                self.assertEqual((member.root / "var/lib/etcd/member/state").exists(), program == "coracle")

    def test_the_term_counts_before_the_index(self):
        self.prepare("coracle")
        for member, (term, index) in zip(self.machines.members, [(10, 99), (10, 100), (9, 5000)]):
            self.intercept(member, "", f'[ $1 = debug ] && echo "last_entry cluster_id=1 term={term} index={index}" && exit; echo chosen >&2; exit 1')
        self.assertIn("Converting the data of https://127.0.0.12:", self.assert_script_fails(4, "chosen"))

    def test_the_terms_of_two_forks_are_not_compared(self):
        self.prepare("coracle")
        for member, fields in zip(self.machines.members, ["fork_id=7 term=3", "term=4", "term=4"]):
            self.intercept(member, "", f'[ $1 = debug ] && echo "last_entry cluster_id=1 {fields} index=9" && exit')
        self.assert_script_fails(3, "of different forks")

    def test_the_clients_notice_if_an_older_log_is_taken(self):
        """Checks the other tests' judge, with a script that takes the lowest instead of the highest."""
        machines, clients = self.machines, Clients(self.machines, 1)
        self.prepare("coracle")
        machines.computer.paste("sed 's/sort --version-sort/& --reverse/' /usr/share/coracle/move.sh >wrong.sh")
        machines.pause(machines.leader())
        clients.wait_for_writes()
        machines.run_script("bash wrong.sh to-coracle.env")
        self.assertRaisesRegex(AssertionError, "the watcher saw|was acknowledged at revision", clients.check)

    def test_a_learner_is_rejected_before_anything_stops(self):
        self.prepare("coracle")
        self.machines.computer.paste("sed -i '1s/false$/true/' members")
        self.assert_script_fails(1, "these members can't be moved")

    def wait_until_healthy(self):
        e2e.wait_until(lambda: self.machines.shell(self.machines.computer, "coracle etcdctl endpoint health").returncode == 0, "all serve", interval=0.2)

    def test_an_outdated_list_is_rejected_in_both_directions(self):
        """While the members run, that happens before anything stops. Once they are stopped, it happens before the conversion."""
        machines, computer = self.machines, self.machines.computer
        extra = "echo '#1, started, etcd-4, https://10.0.0.14:2380, , false' >>members"
        changes = "sed -i '2,$d' members", "sed -i 3d members", "sed -i s/etcd-2/other/ members", extra
        for program in "coracle", "etcd":
            self.wait_until_healthy()
            computer.paste(f"{self.list_members}\ncp members all")
            self.prepare(program)
            without_endpoints = machines.shell(computer, f"{changes[0]}; ETCDCTL_ENDPOINTS= {self.blocks[program]}")
            self.assertEqual(without_endpoints.stdout, "1. Checking the machines\n")
            self.assertIn("the file members is outdated", without_endpoints.stderr)
            for stage in 1, 3:
                for change in changes:
                    computer.paste(f"cp all members; {change}")
                    self.assert_script_fails(stage, "the file members is outdated", program)
                for member in machines.members:
                    machines.systemctl(member, "stop")
            computer.paste("cp all members")
            machines.run_script(self.blocks[program])

    def test_a_member_that_denies_the_list_is_not_taken_for_a_stopped_one(self):
        self.prepare("coracle")
        self.machines.computer.paste("export ETCDCTL_USER=root:wrong")
        self.assert_script_fails(1, "the cluster's members can't be listed")

    def test_unusable_names_are_rejected_before_anything_stops(self):
        self.prepare("coracle")
        self.machines.computer.paste("cp members all")
        for name in "etcd:1", "a,b", "a, b", "a b", "a=b", "büro-1":
            self.machines.computer.paste(f"sed 's/etcd-2/{name}/' all >members")
            self.assert_script_fails(1, f'the member "{name}" can\'t keep its name')
        self.machines.computer.paste("sed s/etcd-2/etcd-1/ all >members")
        self.assert_script_fails(1, 'two members are called "etcd-1"')

    def add_to_unit(self, member, before="", after=""):
        unit = member.root / "unit"
        unit.write_text(f"{before} {unit.read_text()} {after}")

    def test_flags_that_the_other_side_rejects_are_found_before_anything_stops(self):
        machines, member = self.machines, self.machines.members[1]
        for program, flag in ("coracle", "--feature-gates=Unknown=true"), ("etcd", "--experimental-initial-corrupt-check"):
            self.prepare(program)
            self.add_to_unit(member, after=flag)
            self.assert_script_fails(1, flag[2:].split("=")[0], program)
            self.prepare(program)
            machines.run_script(self.blocks[program])
            self.wait_until_healthy()

    def test_the_running_members_variables_and_log_directory_are_checked(self):
        machines, member = self.machines, self.machines.members[1]
        for before, after, reason in (
            ("env MORE=--feature-gates=Unknown=true", "", "Unknown=true"),
            ("env ETCD_LISTEN_METRICS_URLS=" + ",".join(f"http://127.0.0.12:{port}" for port in e2e.free_ports(5)), "", "too many URLs"),
            ("", "--wal-dir=../wal", "remove --wal-dir"),
        ):
            machines.systemctl(member, "stop")
            machines.edit_unit(member, "etcd")
            self.add_to_unit(member, before, after)
            if after:
                shutil.copytree(member.root / "var/lib/etcd/member/wal", member.root / "wal")
            machines.systemctl(member, "start")
            self.wait_until_healthy()
            self.prepare("coracle")
            self.add_to_unit(member, after="$MORE")
            self.assert_script_fails(1, reason)

    def test_an_old_copy_of_the_data_is_rejected_before_anything_stops(self):
        self.prepare("coracle")
        for member in self.machines.members:
            shutil.copytree(member.root / "var/lib/etcd/member", member.root / "var/lib/etcd/copy/member")
        self.machines.computer.paste("sed 's|^data=/var/lib/etcd|&/copy|' to-coracle.env >wrong.env")
        done = self.machines.shell(self.machines.computer, "bash /usr/share/coracle/move.sh wrong.env")
        self.assertIn("may be an old copy", done.stderr)
        self.assertNotIn("2. ", done.stdout)

    def test_incomplete_settings_are_rejected_before_anything_stops(self):
        self.prepare("coracle")
        for change, reason in ("/^start=/d", "must set data, ready"), ("/^data=/d", "must set data, ready"), ("s/^to=coracle/to=Coracle/", "must set to="):
            done = self.machines.shell(self.machines.computer, f"sed '{change}' to-coracle.env >wrong.env; bash /usr/share/coracle/move.sh wrong.env")
            self.assertEqual((done.returncode, done.stdout), (1, ""), done)
            self.assertIn(reason, done.stderr)

    def test_a_members_name_isnt_run_as_a_command(self):
        self.prepare("coracle")
        self.machines.computer.paste("sed -i 's/etcd-2/$(>injected)/' members")
        self.machines.shell(self.machines.computer, self.blocks["coracle"])
        self.assertEqual(list(self.machines.directory.rglob("injected")), [])

    def test_a_restore_without_a_result_switches_no_machine(self):
        self.prepare("coracle")
        self.intercept(self.machines.members[1], "etcdutl", 'mkdir "${5#--data-dir=}"; exit 0')
        self.assert_script_fails(5, "failed on 127.0.0.12")

    def test_members_that_are_started_meanwhile(self):
        """Their clients write again, so the converted data is outdated. The next run has those writes."""
        machines, clients = self.machines, Clients(self.machines, 1)
        self.prepare("coracle")
        self.intercept(machines.members[0], "etcdutl", "touch ../waiting; until [ -e ../go ]; do sleep 0.1; done")
        output, _ = machines.computer.start(f"{self.blocks['coracle']}\n".replace(".env", ".env || echo failed") + "sleep infinity")
        e2e.wait_until((machines.members[0].root / "waiting").exists, "the script restores")

        self.prepare("etcd")
        for member in machines.members:
            machines.systemctl(member, "start")
        clients.wait_for_writes()
        for member in machines.members:
            machines.systemctl(member, "stop")
        (machines.members[0].root / "go").touch()
        e2e.wait_until(lambda: "\nfailed" in output() or "6. " in output(), "the script ends")
        self.assertIn("a member was started meanwhile", output())

        self.prepare("coracle")
        machines.run_script(self.blocks["coracle"])
        clients.check()

    def test_a_lost_machine(self):
        machines, clients = self.machines, Clients(self.machines, 1)
        self.prepare("coracle")
        lost = machines.leader()
        machines.systemctl(lost, "stop")
        lost.home.rmdir()
        self.addCleanup(lost.home.mkdir)
        self.assert_script_fails(1, f"failed on {lost.address}")

        machines.computer.paste("cp members all; sed -i '2,$s/^/#/' members")
        self.assert_script_fails(1, "more than half")
        machines.computer.paste(f"sed '/{lost.address}:/s/^/#/' all >members")
        machines.run_script("bash /usr/share/coracle/move.sh to-coracle.env")
        clients.check()

    def start_watch_on_etcd(self):
        """Returns a function that returns its output. etcd rejects a watch if the member hasn't yet applied the login on another member."""
        for remaining in reversed(range(5)):
            output, _ = self.machines.computer.start(f"{self.machines.programs}/etcdctl watch --prefix /app/written/0/")
            try:
                e2e.wait_until(lambda output=output: "PUT" in output(), "the watch has begun")
                return output
            except AssertionError as error:
                if not remaining or "invalid auth token" not in str(error):
                    raise

    def test_a_watch_that_requires_a_leader_outlasts_members_that_start_late(self):
        machines, clients = self.machines, Clients(self.machines, 1)
        output = self.start_watch_on_etcd()
        self.prepare("coracle")
        for member in machines.members[1:]:
            self.intercept(member, "etcd ", "sleep 5")
        machines.run_script(self.blocks["coracle"])
        clients.check()
        machines.computer.paste("coracle etcdctl put /app/written/0/last 1")
        e2e.wait_until(lambda: "/app/written/0/last" in output() or "canceled" in output(), "the watch continues")
        self.assertNotIn("canceled", output())

    def test_members_with_the_wrong_data_directory_start_no_empty_cluster(self):
        machines = self.machines
        self.prepare("coracle")
        for unit in (member.root / "unit" for member in machines.members):
            unit.write_text(unit.read_text().replace("/var/lib/etcd", "/var/lib/etcd/wrong"))
        machines.run_script(self.blocks["coracle"])
        self.assertNotEqual(machines.shell(machines.computer, "ETCDCTL_USER= ETCDCTL_COMMAND_TIMEOUT=5s coracle etcdctl put key value").returncode, 0)

        self.prepare("coracle")
        for member in machines.members:
            self.assertNotIn("bootstrapped", (member.root / "log").read_text().rpartition("starting version")[2])
            machines.systemctl(member, "stop")
            machines.systemctl(member, "start")
        self.assertIn("true", machines.computer.paste("coracle etcdctl auth status"))

    def test_an_interrupted_switch_is_completed_with_the_printed_command(self):
        machines, clients = self.machines, Clients(self.machines, 1)
        self.prepare("coracle")
        install_script(machines.members[1], "mv", '#!/bin/bash\n[[ $1 != */new/member ]] && exec /bin/mv "$@"\n')
        switch = self.assert_script_fails(6, "failed on 127.0.0.12").rpartition("directories: ")[2]

        (machines.members[1].root / "usr/local/bin/mv").unlink()
        for member in machines.members:
            machines.shell(member, switch).check_returncode()
            machines.systemctl(member, "start")
        clients.check()

    def test_the_way_back_if_coracle_never_starts(self):
        machines, clients = self.machines, Clients(self.machines, 1)
        self.prepare("coracle")
        for member in machines.members:
            self.intercept(member, "etcd ", "exit 1")
        machines.run_script(self.blocks["coracle"])
        for member in machines.members:
            machines.systemctl(member, "stop")
            machines.shell(member, self.delete_old_data)
            machines.shell(member, "coracle debug log /var/lib/etcd/move-*/old").check_returncode()

        self.prepare("etcd")
        machines.run_script(self.blocks["etcd"])
        clients.check()


if __name__ == "__main__":
    e2e.main()
