"""Read PLCs from the unmodified image, through its firewall and the service's sandbox."""

import sys
from pathlib import Path

import pytest

from tests.image.laptop import Laptop, boot, fingerprint_on, setup_code_on
from tests.image.machine import Machine
from tests.image.plcs import read_plcs
from tests.support.peers.plc import Libmodbus, NodeOpcua

pytestmark = pytest.mark.timeout(2400)
PLC = "10.0.2.100"  # as the guest sees it


def test_values_of_both_protocols_reach_a_collector(isolated, built, tmp_path):
    laptop, gateway = Laptop(tmp_path), Machine(tmp_path, "amd64", built.manifest)
    (tmp_path / "admin.pw").write_text("admin-password\n")
    with NodeOpcua(tmp_path / "opcua") as opcua, Libmodbus(tmp_path / "modbus") as modbus:
        relay = f"{sys.executable} -I {Path(__file__).with_name('relay.py')}"
        for port, server in ((4840, opcua), (502, modbus)):
            gateway.network += [f"guestfwd=tcp:{PLC}:{port}-cmd:{relay} {server.port}"]
        try:
            laptop.run(f"image flash {built.image} {gateway.disk}")
            gateway.grow(4 << 30)
            console = boot(gateway)
            laptop.until(
                f"login 127.0.0.1:{gateway.ports[8443]} --name line-4 --fingerprint {fingerprint_on(console)} "
                f"--setup-code {setup_code_on(console)} --password-file admin.pw"
            )
            read_plcs(laptop, "line-4", f"opc.tcp://{PLC}", f"modbus://{PLC}", gateway.ports[8883])
        finally:
            gateway.kill()
            gateway.disk.unlink(missing_ok=True)
