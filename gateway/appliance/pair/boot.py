"""The boot steps of a box that is in a pair, or whose card asks for one."""

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.appliance.pair import election, link, memory, partition, units, volume
from gateway.appliance.provisioning import boot_steps, pair_section
from gateway.appliance.provisioning.applying import Outcome, Scope
from gateway.appliance.provisioning.boot_steps import PLACES
from gateway.appliance.provisioning.host import HOSTNAME
from gateway.common.installation.facts import Facts
from gateway.common.installation.pair import FIREWALL_RULES, ROOT, RUNTIME
from gateway.common.util.files import make_folder, replace_durably

_FOLDER: Final = PLACES.own / pair_section.FOLDER
_LINK_NETWORK: Final = Path("/run/systemd/network/05-forebay-pair.network")


def start(facts: Facts, now_ms: int, stamp: str, say: Callable[[str], None]) -> Outcome:
    """Run all steps for one boot, and prepare forebay-pair.service."""
    if not _is_member(facts):
        return boot_steps.start(facts, now_ms, stamp, say)
    make_folder(ROOT / RUNTIME)
    units.hold_back()
    scope = Scope.HOST if memory.load(_FOLDER).volume_id else Scope.NEW_BOX
    outcome = boot_steps.start(facts, now_ms, stamp, say, scope, partition.DATA_BYTES)
    section = pair_section.stored(PLACES.own)
    if section is None:
        say("pair: this box runs no gateway until [pair] in its setup file is valid")
        return outcome
    make_folder(_LINK_NETWORK.parent)
    _LINK_NETWORK.write_text(link.network_file(section))
    (ROOT / FIREWALL_RULES).write_text("\n".join([*link.firewall_rules(section), election.firewall_rule(section)]))
    election.configure(section, ROOT / RUNTIME)
    return outcome


def _is_member(facts: Facts) -> bool:
    """Decide at the first boot, before the data partition grows. The choice is open until [pair] has been valid."""
    if partition.free_extent(facts) is None:
        return False
    if not facts.is_writable:  # it may only look new
        return True
    if not (PLACES.own / HOSTNAME).exists() and pair_section.stored(PLACES.own) is None:
        make_folder(volume.MOUNT)
        make_folder(_FOLDER, 0o700)
        replace_durably(_FOLDER / memory.BLANK, b"")
    if (_FOLDER / memory.BLANK).exists() and not pair_section.is_on_card(PLACES.fat):
        shutil.rmtree(_FOLDER)
        return False
    return True
