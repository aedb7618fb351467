"""Say how far the boot has got: on the screen, with a Raspberry Pi's LED, and in ``forebay-boot.txt`` on the card.

``forebay-boot-report.service`` runs this module from the start of systemd until the shutdown, so it imports little.
Before that, ``images/initramfs/init`` reports in the same three places.
"""

import contextlib
import math
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.appliance.fat_mount import remounted
from gateway.appliance.provisioning import emergency
from gateway.appliance.updates.network_check import FIREWALL_STATE
from gateway.common.installation import broker_state, facts, pair
from gateway.common.installation.slots import ABOUT, BOOT_ENV
from gateway.common.system.addresses import Address, addresses, interfaces
from gateway.common.system.disk_info import model
from gateway.common.util.files import replace_on_fat, text_or_empty

FILE: Final = "forebay-boot.txt"
ERRORS_FILE: Final = "forebay-errors.txt"
APPLYING: Final = "applying forebay.toml"
STARTING: Final = "starting the broker"
RUNNING: Final = "running"
STANDBY: Final = "running as the standby of a pair"
EMERGENCY: Final = "stopped in emergency mode"

LOOK_S: Final = 3.0
SETTLE_S: Final = 9.0  # for which a report stays the same before it is written
STUCK_S: Final = 90.0  # the same, if the last boot succeeded and this boot may only be on its way
PROMPT_WRITES: Final = 20  # in one boot; a loose cable must not wear the card out
LATER_WRITES_S: Final = 3600.0
ERRORS_MAX: Final = 5

_CARD: Final = "settings"
_LED: Final = "sys/class/leds/ACT"
_UNFINISHED: Final = "applying forebay.toml has failed or taken too long: switch the gateway off and on to try again"
_PROVISIONING: Final = "forebay-provision.service"
_ERRORS_HEADING: Final = ("Correct them and restart the gateway.", "shows the cause:")  # how headings end in that file


class Report(NamedTuple):
    """The state of a boot. It has no secret, and no time, so that each good boot gives the same text."""

    stage: str
    errors: Sequence[str]
    name: str
    version: str
    board: str
    ports: Sequence[str]

    @property
    def is_running(self) -> bool:
        return self.stage in (RUNNING, STANDBY)

    def text(self) -> str:
        rows = [("stage", self.stage), *(("error", error) for error in self.errors or ["none"])]
        rows += [("name", self.name), ("version", self.version), ("board", self.board)]
        rows += [("port", port) for port in self.ports or ["none was found"]]
        return "".join(f"{key + ':':9}{value}\r\n" for key, value in rows)


def observe(root: Path, stage: str, errors: Sequence[str]) -> Report:
    """Complete a report with the machine's name, board and network ports."""
    about = facts.about(root / ABOUT)
    folder, current = root / "sys/class/net", addresses()
    return Report(
        stage=stage,
        errors=errors,
        name=f"{text_or_empty(root / 'etc/hostname').partition('.')[0]}.local",
        version=about.get("version", "unknown"),
        board=f"{model(root) or 'unknown'} (image {about.get('board', 'unknown')})",
        ports=[_port(folder / name, current) for name in interfaces(folder)],
    )


def _port(folder: Path, current: Sequence[Address]) -> str:
    link = {"1": "connected", "0": "not connected"}.get(text_or_empty(folder / "carrier"), "switched off")
    ips = [address.ip for address in current if address.interface == folder.name]
    return ", ".join([folder.name, f"MAC {text_or_empty(folder / 'address')}", link, *(ips or ["no address"])])


def stage_of(root: Path) -> str:
    broker = broker_state.read(root)
    if broker == broker_state.READY:
        return RUNNING
    if pair.is_standby(root) and pair.read_status(root) is not None:
        return STANDBY
    return STARTING if broker or (root / FIREWALL_STATE).exists() else APPLYING


def errors_of(root: Path, stage: str) -> list[str]:
    errors = []
    if reason := facts.volatile_reason(root / BOOT_ENV):
        errors.append(reason)
    if stage == APPLYING:  # the card still has the errors of the last boot
        return errors
    if not (root / FIREWALL_STATE).exists():
        errors.append("the network is off, because the firewall could not be loaded")
    broker = broker_state.read(root)
    if broker == broker_state.MANAGEMENT_ONLY:
        errors.append("the broker cannot start; only management runs")
    elif broker not in ("", broker_state.READY, broker_state.STOPPED) and stage != STANDBY:
        errors.append(f"the broker has failed ({broker}), and is started again")
    return errors + card_errors(root / _CARD)


def card_errors(card: Path) -> list[str]:
    """Return the first errors that the card lists, in which secrets are already masked."""
    lines = [
        line for line in text_or_empty(card / ERRORS_FILE).splitlines() if line and not line.endswith(_ERRORS_HEADING)
    ]
    if len(lines) > ERRORS_MAX:
        return [*lines[:ERRORS_MAX], f"and {len(lines) - ERRORS_MAX} more in {ERRORS_FILE}"]
    return lines


def show_on_led(root: Path, report: Report) -> None:
    """Blink fast for an error, slowly during the boot, and like a heartbeat when the gateway runs."""
    if report.errors:
        settings = {"trigger": "timer", "delay_on": "100", "delay_off": "100"}
    elif report.is_running:
        settings = {"trigger": "heartbeat"}
    else:
        settings = {"trigger": "timer", "delay_on": "1000", "delay_off": "1000"}
    with contextlib.suppress(OSError):  # only a Raspberry Pi has this LED
        for name, value in settings.items():
            (root / _LED / name).write_text(value)


def write_to_card(card: Path, text: str) -> None:
    """Raises OSError."""
    with remounted(card, alone=True):
        replace_on_fat(card / FILE, text.encode(), 0o644)


def report_emergency(why: str, root: Path = Path("/")) -> None:
    report = observe(root, EMERGENCY, [why])
    show_on_led(root, report)
    if report.text() != _text_on(root / _CARD):
        with contextlib.suppress(OSError):  # the screen has the cause too
            write_to_card(root / _CARD, report.text())


@final
class CardCopy:
    """Decides when a report goes to the card. A boot that ends like the last one writes nothing."""

    def __init__(self, on_card: str, write: Callable[[str], None]) -> None:
        self._on_card = on_card
        self._write = write
        self._latest, self._latest_since = "", 0.0
        self._writes, self._written_at = 0, -math.inf

    def update(self, report: Report, now: float) -> None:
        """Write the report if it is due. Raises OSError; a failed write counts towards the limit."""
        text = report.text()
        if text != self._latest:
            self._latest, self._latest_since = text, now
        was_running = self._on_card.removeprefix("stage:").lstrip().startswith(RUNNING)
        is_on_its_way = was_running and not report.is_running
        if text == self._on_card or now - self._latest_since < (STUCK_S if is_on_its_way else SETTLE_S):
            return
        if self._writes >= PROMPT_WRITES and now - self._written_at < LATER_WRITES_S:
            return
        self._writes, self._written_at = self._writes + 1, now
        self._write(text)
        self._on_card = text


def main(root: Path = Path("/")) -> None:
    card = CardCopy(_text_on(root / _CARD), partial(write_to_card, root / _CARD))
    reached: set[str] = set()
    failures: list[str] = []
    last: Report | None = None
    while True:
        stage = stage_of(root)
        if stage not in reached:
            reached.add(stage)
            failures = [_UNFINISHED] if _PROVISIONING in emergency.failed_units() else []
            if reached <= {APPLYING, STARTING}:  # afterwards, the console has the screen
                print(f"forebay: {stage}", flush=True)
        report = observe(root, stage, [*failures, *errors_of(root, stage)])
        if report != last:
            show_on_led(root, report)
            last = report
        with contextlib.suppress(OSError):  # provisioning reports a card that cannot be written
            card.update(report, time.monotonic())
        time.sleep(LOOK_S)


def _text_on(card: Path) -> str:
    try:
        return (card / FILE).read_bytes().decode(errors="replace")
    except OSError:
        return ""


if __name__ == "__main__":
    main()
