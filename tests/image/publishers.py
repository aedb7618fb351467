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
# RAUC's service cannot start until an installation has written its configuration.
CONFIGURE_RAUC = """
from pathlib import Path
from gateway.appliance.updates import rauc
from gateway.common.installation.slots import appliance

rauc.write_conf(appliance(Path("/")))
"""


def python(*words: str) -> str:
    return shlex.join(["/opt/forebay/bin/python3", "-I", "-c", *words])


def check_that_the_root_service_adds_no_ca(gateway: Machine) -> None:
    certificate = create_signing(gateway.disk.with_name("stranger")).authority.read_text()
    answer = ssh(gateway, f"{AS_GATEWAY} {python(ASK_ROOT_SERVICE, certificate)}")
    assert "the signers of updates are locked" in answer


def check_that_only_root_reaches_rauc_and_the_cas(gateway: Machine) -> None:
    ssh(gateway, python(CONFIGURE_RAUC))
    assert "forebay-" in ssh(gateway, ASK_RAUC)
    assert "Access denied" in ssh(gateway, f"! {AS_GATEWAY} {ASK_RAUC} 2>&1")
    ssh(gateway, f"ls -d {OF_THE_LOCK}")
    assert ssh(gateway, f"for path in {OF_THE_LOCK}; do ! {AS_GATEWAY} test -w $path || echo $path; done") == ""
