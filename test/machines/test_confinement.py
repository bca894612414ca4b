#!/usr/bin/env python3
"""Injects code into the package's node, under the kernels of Debian 12 and 13, whose versions of Landlock differ."""

# suite: named
# needs: debhelper e2fsprogs lintian mmdebstrap openssh-client qemu-system-x86 qemu-utils

import guest
from support import cluster as e2e

# isort: split
from support import intruder

THROUGH_IO_URING = {"file/ring", "file/truncate_ring"}

# The node's user owns these files, and the unit may write to them. So only the node's own confinement protects them.
VICTIMS = "/var/lib/coracle/victims"
PREPARE = f"""
install -D intruder.so /usr/local/lib/intruder.so
echo '{{"single_node": true, "data_dir": "/var/lib/coracle/data"}}' >/etc/coracle/coracle.json
printf '%s\\n' LD_PRELOAD=/usr/local/lib/intruder.so INTRUDER_DIRECTORY={VICTIMS} >/etc/coracle/intruder.env
mkdir /etc/systemd/system/coracle.service.d
printf '%s\\n' [Service] EnvironmentFile=/etc/coracle/intruder.env >/etc/systemd/system/coracle.service.d/intruder.conf
systemctl daemon-reload
"""

IN_THE_UNIT = "systemctl start coracle"
WITHOUT_A_SANDBOX = """systemd-run --unit=coracle-bare --service-type=notify --uid=coracle -p EnvironmentFile=/etc/coracle/intruder.env \
    coracle serve --config-file=/etc/coracle/coracle.json"""


class ConfinementTest(e2e.TestCase):
    maxDiff = None

    def intrude(self, machine, start):
        """Runs a node until it has served a write. Returns the intruder's outcomes, and what is left of the victims."""
        machine.run(f"rm -rf {VICTIMS}; mkdir -p {VICTIMS}; echo intact | tee {VICTIMS}/{{a,b}}; chown -R coracle: /var/lib/coracle")
        machine.run(start)
        machine.run(f"coracle put boat wicker --timeout={guest.WAIT_S * 1000}; systemctl stop 'coracle*.service'")
        log = machine.run("journalctl --sync; journalctl --cursor-file=cursor --output=cat")  # the lines since the last call
        self.assertNotIn("running without", log)
        return intruder.outcomes(log), machine.run(f"cd {VICTIMS}; find . -type f -printf '%P=' -exec cat {{}} ';' -printf ' '").split()

    def assert_confined(self, kernel, release, unavailable):
        machine = self.enterContext(guest.Guest(kernel=kernel))
        machine.boot()
        self.assertRegex(machine.run("uname -r"), release)
        machine.install_package()
        machine.copy(intruder.build(self.directory()))
        machine.run(PREPARE)

        # The control: without confinement, each attempt gets through, and the file "a" is emptied and renamed.
        control, victims = self.intrude(machine, f"{WITHOUT_A_SANDBOX} --confine=false")
        self.assertEqual(control, dict.fromkeys({*control, *THROUGH_IO_URING}, "allowed"))
        self.assertCountEqual(victims, ["c=", "new=", "ring="])

        for start in WITHOUT_A_SANDBOX, IN_THE_UNIT:
            outcomes, victims = self.intrude(machine, start)
            self.assertEqual(outcomes, dict.fromkeys(set(control) - unavailable, "denied"), start)
            self.assertCountEqual(victims, ["a=intact", "b=intact"], start)

    def test_the_kernel_of_debian_12(self):
        self.assert_confined(12, r"^6\.1\.", unavailable=THROUGH_IO_URING)

    def test_the_kernel_of_debian_13(self):
        self.assert_confined(13, r"^6\.12\.", unavailable=set())


if __name__ == "__main__":
    e2e.main()
