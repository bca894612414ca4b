#!/usr/bin/env python3
"""Follows docs/guides/kubeadm-archive.md on the machines of kubeadm_machines.py: archives a real etcd, deletes a namespace, and
gets it back, first with the undo of kubernetes-undo.md, and then with a restore. test_undo.py tries the undo with real pods.

The commands are those of the pages, except for the time. A second restore with --keep-revisions shows what the jump of the revisions prevents.
"""

# suite: named
# needs: ca-certificates go mmdebstrap promtool python3-venv

import json
import pathlib
import re
import shutil

import kubeadm_machines
from kubeadm_machines import ADDRESSES, KUBECTL
from support import cluster as e2e
from support.guide import Page
from support.kubernetes_module import BUILD_FLAGS, GO
from support.machine_guides import at_once

HERE = pathlib.Path(__file__).resolve().parent
PKI = "/etc/kubernetes/pki/etcd"
ETCD = f"--endpoints=https://127.0.0.1:2379 --cacert={PKI}/ca.crt --cert={PKI}/server.crt --key={PKI}/server.key"
ETCDCTL = f"etcdctl {ETCD} --dial-timeout=30s --command-timeout=30s"
SHOP = f"{KUBECTL} get deployments,pods,secrets --namespace=shop --output=custom-columns=:.kind,:.metadata.uid,:.data"
# One informer keeps trying to reconnect. The other is paused while the API is down, as if it were cut off, and so gets no error that makes it list again.
INFORMERS = "running", "paused"
# A client that keeps creating objects, and notes those that were acknowledged.
WRITER = f"""
while sleep 1; do
    {KUBECTL} create configmap written-$(date +%s) --request-timeout=5s --output=name >>/run/acknowledged
done
"""


class GuideTest(e2e.TestCase):
    def setUp(self):
        system = kubeadm_machines.make_system(type(self))
        shutil.copy(e2e.REPOSITORY / "build/promtool/usr/bin/prometheus", system / "usr/bin")
        e2e.run(*GO, "-C", HERE, "build", *BUILD_FLAGS, "-o", system / "usr/bin", "./informer")
        self.machines = kubeadm_machines.start_machines(self, system, compaction_interval="20s")
        self.first, self.page = self.machines[0], Page(self, "guides/kubeadm-archive")

    def test_a_deleted_namespace_returns(self):
        for step in (
            self.start_archiver,
            self.start_prometheus,
            self.create_shop,
            self.restart_and_defragment_etcd,
            self.undo_deletion,
            self.get_shop_back,
            self.continue_archive,
            self.see_alert_for_dead_archiver,
            self.see_stale_informer_without_jump,
        ):
            print(step.__name__, flush=True)
            step()
        at_once(self.machines, self.page.block("rm -r restore.db"))
        self.assertEqual(at_once(self.machines, "ls -A /var/lib/etcd"), ["member\n"] * 3)

    # ---- The steps ----

    def start_archiver(self):
        self.first.paste(self.page.block("openssl rand"))
        self.first.paste(self.page.block("systemctl enable"))
        self.first.paste_until(self.page.block("archive check"), "can be restored")
        self.assertIn("encrypted", self.first.paste("! coracle archive check /var/lib/coracle-archive"))

    def start_prometheus(self):
        scrape = {"job_name": "node", "static_configs": [{"targets": ["127.0.0.1:9100"]}]}
        config = {"global": {"scrape_interval": "5s", "evaluation_interval": "5s"}, "rule_files": ["rules.yaml"], "scrape_configs": [scrape]}
        (self.first.root / "etc/prometheus.yaml").write_text(json.dumps(config))
        (self.first.root / "etc/rules.yaml").write_text(self.page.block("alert:", "yaml"))
        self.first.paste("systemd-run prometheus --config.file=/etc/prometheus.yaml")
        self.wait_for_alert("pending|firing")  # the metric is absent

        flag = re.search(r"`(--collector\.textfile\S+)`", self.page.text)[1]
        self.first.paste(f"systemd-run --uid=prometheus prometheus-node-exporter --collector.disable-defaults --collector.textfile {flag}")
        self.wait_for_alert("inactive")

    def create_shop(self):
        for name in INFORMERS:
            output = f"-p StandardOutput=file:/run/{name} -p StandardError=journal"
            self.first.paste(f"systemd-run --unit={name} {output} informer /etc/kubernetes/super-admin.conf /v1/namespaces")
        self.first.paste(f"{KUBECTL} create namespace shop; {KUBECTL} create deployment web --namespace=shop --image=web --replicas=2")
        self.first.paste_until(SHOP, r"Pod .*\nPod ")
        for name in INFORMERS:
            self.cache_with(name, "shop")

    def restart_and_defragment_etcd(self):
        for machine in self.machines:
            machine.paste("systemctl restart pod-etcd")
            machine.paste_until(f"{ETCDCTL} endpoint health")
            machine.paste(f"{ETCDCTL} defrag")
        self.wait_for_compaction()
        kubeadm_machines.wait_for_api_servers(self.machines)
        self.assert_archive_equals_etcd(timelines=[1])

    def undo_deletion(self):
        secret = f"{KUBECTL} get secret password --namespace=shop --output=custom-columns=:.metadata.uid,:.data"
        self.first.paste(f"{KUBECTL} create secret generic password --namespace=shop --from-literal=password=swordfish")
        before = self.first.paste(secret)
        self.delete_shop()
        self.find_the_second()

        page = Page(None, "guides/kubernetes-undo")
        self.first.paste(page.block('"holderIdentity":"undo"'))
        variables = f"pki={PKI}; before=--to=$at\n" + "".join(map(page.block, ("CORACLE_ENDPOINTS", "coracle-archive", "lost=--namespace")))
        undo = page.block("coracle undo $lost $before $archive\n").strip()
        print(self.first.paste(f"{variables}{undo} --yes"))
        self.first.paste(page.block('"holderIdentity":""'))
        self.first.paste_until(SHOP, r"(?s)Deployment .*Pod .*Pod .*Secret ")
        self.assertEqual(self.first.paste(secret), before)
        self.first.paste(f"{KUBECTL} delete namespace lost")

    def get_shop_back(self):
        self.first.paste(f"{KUBECTL} create secret generic last-second --namespace=shop --from-literal=password=swordfish")
        shop = self.first.paste(SHOP)
        self.delete_shop()
        self.wait_for_compaction()
        self.assertIn("--archive", self.first.paste(f"! coracle history /registry/namespaces/shop {ETCD}"))

        self.find_the_second()
        self.restore()
        self.assertEqual(at_once(self.machines, SHOP), [shop] * 3)
        self.first.paste(f"{KUBECTL} create namespace after-jump")
        for name in INFORMERS:
            self.assertEqual(self.cache_with(name, "after-jump") & {"shop", "lost"}, {"shop"}, name)

    def continue_archive(self):
        self.first.wait_for_log("--new-timeline=2", "coracle-archive")
        self.wait_for_alert("firing")
        self.first.paste(Page(None, "guides/archive").block("--new-timeline"))
        self.wait_for_alert("inactive")
        self.wait_for_compaction()
        self.assert_archive_equals_etcd(timelines=[1, 2])
        self.assertIn("lost", self.first.paste("coracle get /registry/namespaces/ --prefix --keys-only --timeline=1 $archive"))

    def see_alert_for_dead_archiver(self):
        self.first.paste("systemctl kill --signal=STOP coracle-archive")
        self.wait_for_alert("firing")
        self.first.paste("systemctl kill --signal=CONT coracle-archive")
        self.wait_for_alert("inactive")

    def see_stale_informer_without_jump(self):
        """Once the revisions have caught up, the informer gets events again. But it has missed the restore."""
        self.delete_shop()
        seen = self.revision()
        self.find_the_second()
        self.restore("--keep-revisions")
        while self.revision() < seen:
            self.use_revisions()
        self.first.paste(f"{KUBECTL} create namespace after-rewind")
        self.assertEqual(self.cache_with("paused", "after-rewind") & {"shop", "lost"}, {"lost"})

    # ---- The accident and the restore ----

    def delete_shop(self):
        """The cluster goes on afterward, and gets the namespace `lost`."""
        self.wait_until_archived()
        self.first.paste(f"sleep 1; {KUBECTL} delete namespace shop --wait=false")  # not in the second of the last good change
        self.first.paste_until(f"! {KUBECTL} get namespace shop", "NotFound")
        self.assertEqual(self.first.paste(SHOP).strip(), "")
        self.use_revisions()
        self.first.paste(f"{KUBECTL} create namespace lost")
        for name in INFORMERS:
            self.assertNotIn("shop", self.cache_with(name, "lost"))
        self.wait_until_archived()

    def find_the_second(self):
        history = self.first.paste(self.page.block("coracle history"))
        print(history)
        history = history.partition(" create ")[0]  # the namespace may have been deleted before
        (deleted,), changed = re.findall(r"(\S+) +delete ", history), re.findall(r"(\S+) +change  ", history)
        for time, phase in (deleted, "Terminating\n"), (changed[-1], "Active\n"):
            self.assertEqual(self.first.paste(re.sub(r"export at=\S+", f"export at={time}", self.page.block("export at="))), phase)

    def restore(self, flags=""):
        """The guide gives up what is written until the API servers stop. A client that isn't stopped must lose nothing else."""
        (self.first.root / "root/writer").write_text(WRITER)
        self.first.paste("systemd-run --unit=writer bash /root/writer")
        print(self.first.paste(self.page.block("coracle backup").replace("$archive", f"$archive {flags}")))
        for output in at_once(self.machines, self.page.block("etcdutl")):
            self.assertIn("restored snapshot", output.splitlines()[-1])

        self.first.paste("systemctl kill --signal=STOP paused")
        at_once(self.machines, self.page.block("crictl ps"))
        self.first.paste("sleep 1; : >/run/acknowledged")
        at_once(self.machines, self.page.block("mv stopped/"))
        kubeadm_machines.wait_for_api_servers(self.machines)
        self.first.paste("systemctl kill --signal=CONT paused")
        self.assertRegex(self.first.paste(self.page.block("kubectl get")), r"(?s)shop +Active.*/web .*secret/last-second")
        for machine in self.machines:
            machine.paste_until(self.page.block("/health\n"), '"health":"true"')
        at_once(self.machines, self.page.block("restart kubelet"))

        self.first.paste_until("cat /run/acknowledged", "configmap/")
        acknowledged = self.first.paste("systemctl stop writer; cat /run/acknowledged").split()
        self.assertLessEqual(set(acknowledged), set(self.first.paste(f"{KUBECTL} get configmaps --output=name").split()))

    # ---- Observations ----

    def cache_with(self, informer, namespace):
        """Waits until the informer knows the namespace, and returns all that it knows."""
        return set(self.first.paste_until(f"tail -n 1 /run/{informer}", namespace).split())

    def revision(self):
        return json.loads(self.first.run(f"{ETCDCTL} get any --write-out=json"))["header"]["revision"]

    def use_revisions(self):
        self.first.paste(f"coracle bench --grpc --target=first --connections=16 --keys=16 --count=1000 --timeout=60000 {ETCD}")

    def wait_for_compaction(self):
        """Waits until the API servers have compacted all that has happened so far."""
        self.first.paste_until(f"! {ETCDCTL} get any --rev={self.revision()}", "has been compacted")

    def wait_until_archived(self):
        safe = "$(sed -n 's/^coracle_archive_safe_revision //p' /var/lib/coracle-metrics/archive.prom)"
        self.first.paste_until(f"test {safe} -ge {self.revision()}")

    def wait_for_alert(self, state):
        self.first.paste_until("curl -fsS http://127.0.0.1:9090/api/v1/rules", f'"state":"({state})","name":"EtcdArchiveBehind"')

    def assert_archive_equals_etcd(self, timelines):
        """A gap would divide a timeline into two spans."""
        self.wait_until_archived()
        check = self.page.block("archive check").strip()
        self.assertEqual([span["timeline"] for span in json.loads(self.first.run(f"{check} --json"))["spans"]], timelines)
        for address in ADDRESSES.values():
            self.assertIn("restore drill passed", self.first.paste(f"{check} --restore {ETCD.replace('127.0.0.1', address)}"))


if __name__ == "__main__":
    e2e.main()
