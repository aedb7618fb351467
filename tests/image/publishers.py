"""The lock on the publishers of updates, as the gateway's user meets it on a booted image. It needs ``allow_ssh``."""

import shlex

from gateway.appliance.image.keys import create_signing
from tests.image.laptop import ssh
from tests.image.machine import Machine

AS_GATEWAY = "setpriv --reuid=forebay --regid=forebay --clear-groups"
ASK_RAUC = "busctl get-property de.pengutronix.rauc / de.pengutronix.rauc.Installer Compatible"
OF_THE_LOCK = "/data/appliance /data/appliance/publishers /data/appliance/update /etc/rauc /etc/rauc/keyring.pem"
ASK_ROOT_SERVICE = """
import sys
from gateway.common.installation import privileged

before = privileged.update_trusted()
try:
    privileged.update_trust(sys.argv[1])
except privileged.PrivilegedError as error:
    print(error)
assert before and privileged.update_trusted() == before
"""


def check_that_the_gateways_user_cannot_add_a_ca(gateway: Machine) -> None:
    """That user has three ways: the root service, RAUC itself and the files."""
    certificate = create_signing(gateway.disk.with_name("stranger")).authority.read_text()
    command = shlex.join(["/opt/forebay/bin/python3", "-I", "-c", ASK_ROOT_SERVICE, certificate])
    assert "the publishers of updates are locked" in ssh(gateway, f"{AS_GATEWAY} {command}")
    assert "forebay-" in ssh(gateway, ASK_RAUC)
    assert "Access denied" in ssh(gateway, f"! {AS_GATEWAY} {ASK_RAUC} 2>&1")
    ssh(gateway, f"ls -d {OF_THE_LOCK}")
    assert ssh(gateway, f"for path in {OF_THE_LOCK}; do ! {AS_GATEWAY} test -w $path || echo $path; done") == ""
