"""forebay-pair.service. If it fails, systemd resets the box, so that the other one can take over."""

import os
import signal
import sys
from functools import partial

from gateway.appliance.pair.box import Box
from gateway.appliance.pair.supervisor import Supervisor
from gateway.appliance.provisioning import pair_section
from gateway.appliance.provisioning.boot_steps import PLACES
from gateway.common.installation.pair import ROOT
from gateway.common.installation.slots import appliance
from gateway.common.system.sd_daemon import Systemd


def main() -> None:
    section, machine = pair_section.stored(PLACES.own), appliance(ROOT)
    if section is None:
        sys.exit("this box is not in a pair")
    systemd, box = Systemd(os.environ), Box(section, machine.facts)
    supervisor = Supervisor(box, machine.version, machine.boot_id)
    signal.signal(signal.SIGTERM, lambda *_: supervisor.end())
    box.open()
    systemd.ready(f"box {section.box}")
    supervisor.run(partial(systemd.tell, "WATCHDOG=1"))
    box.close()


if __name__ == "__main__":
    main()
