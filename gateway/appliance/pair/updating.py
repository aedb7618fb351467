"""Updates of a pair: the standby first, then the active box, whose reboot is the one switch.

The updater of the active box calls the functions here, which raise OSError. The handlers answer on the other box.
"""

import contextlib
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from gateway.appliance.pair import channel, drbd, units
from gateway.appliance.pair.channel import Channel, Handler
from gateway.appliance.pair.link import Ends, ends_of
from gateway.appliance.pair.rules import Link
from gateway.appliance.provisioning import pair_section
from gateway.appliance.provisioning.boot_steps import PLACES, USER
from gateway.appliance.updates.bundle import Bundle
from gateway.appliance.updates.health import wait_for_health
from gateway.appliance.updates.update_history import CONFIRMED, release_numbers
from gateway.appliance.updates.update_steps import download_path, forget_download
from gateway.appliance.updates.updater import Progress, Updater
from gateway.common.installation.pair import ROOT, is_standby, read_status
from gateway.common.installation.slots import appliance
from gateway.common.status.pair import ABSENT, ACTIVE, PairStatus
from gateway.common.util.files import make_folder

FIRST_RELEASE: Final = "0.6.0"  # an earlier one would grow the data partition over the volume
TRIAL_S: Final = 2400.0  # an unconfirmed version reboots after 30 minutes
POLL_S: Final = 5.0


def install_on_standby(bundle: Bundle, no_rollback: bool, progress: Progress) -> None:
    """Return when the standby, if there is one, has confirmed the version and can take over."""
    version = bundle.holds.version
    if release_numbers(version) < release_numbers(FIRST_RELEASE):
        raise OSError(f"version {version} cannot run a pair: expected {FIRST_RELEASE} or later")
    pair = _with_standby()
    if pair is None or pair["this"]["version"] != version == pair["other"]["version"]:
        return
    with channel.request(_ends(), "install", size=bundle.path.stat().st_size, no_rollback=no_rollback) as standby:
        standby.send_file(bundle.path)
        while step := standby.receive():
            progress(step["percent"], f"standby: {step['step']}")
    _wait_for_standby(progress)


def roll_back_standby(data_min_reader: int) -> bool:
    """Roll the standby back unless it is the older box. Return whether this box has to be rolled back too."""
    pair = _with_standby()
    if pair is None:
        return True
    own, other = release_numbers(pair["this"]["version"]), release_numbers(pair["other"]["version"])
    if other >= own:
        channel.ask(_ends(), "rollback", data_min_reader=data_min_reader)
        _wait_for_standby(lambda _percent, _step: None)
    return own >= other


def _with_standby() -> PairStatus | None:
    """Return the status if this box is active and has a standby."""
    pair = read_status()
    if pair is None or pair["this"]["role"] != ACTIVE or pair["other"]["role"] == ABSENT:
        return None
    if not pair["can_switch"]:
        raise OSError(f"the standby cannot take over ({pair['reason']}): wait until it can, or switch it off")
    return pair


def _wait_for_standby(progress: Progress) -> None:
    end = time.monotonic() + TRIAL_S
    while time.monotonic() < end:
        progress(0, "standby: rebooting and checking the version")
        time.sleep(POLL_S)
        try:
            update = channel.ask(_ends(), "update_status")
        except OSError:  # it boots
            continue
        if update["pending"] is not None:
            continue
        trial = update["ended"][-1]
        if trial["outcome"] != CONFIRMED:
            raise OSError(
                f"version {trial['version']} on the standby: {trial['outcome']}: {trial['reason']}; "
                "the active box is unchanged"
            )
        if (pair := read_status()) and pair["can_switch"]:
            return
    raise OSError(f"the standby is not back after {TRIAL_S / 60:g} minutes; the active box is unchanged")


def trial_problem(gateway_problem: Callable[[float], str], seconds: float) -> str:
    """Return why the version on trial fails on this box, or "". ``gateway_problem`` checks a gateway that runs here."""
    end = time.monotonic() + seconds
    if is_standby() and (problem := _scratch_problem(seconds)):
        return problem
    while is_standby():
        try:
            return _standby_problem(max(end - time.monotonic(), 0))
        except OSError as error:
            if time.monotonic() > end:
                return str(error)
            time.sleep(1)
    return gateway_problem(seconds)


def _standby_problem(seconds: float) -> str:
    """The second box keeps a version only if that works on the real store. Raises OSError while it cannot tell."""
    pair = read_status()
    if pair is None or drbd.read().link != Link.CONNECTED or pair["other"]["role"] != ACTIVE:
        raise OSError("the disk does not connect to an active box")
    if pair["other"]["version"] != pair["this"]["version"]:
        return ""
    problem = channel.ask(_ends(), "health", seconds=seconds)["problem"]
    return f"on the active box, {problem}" if problem else ""


def _scratch_problem(seconds: float) -> str:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        config = Path(name, "forebay.toml")
        config.write_text(f'listen = ["127.0.0.1:0"]\ndata_dir = "{name}"\n')
        for path in (config, config.parent):
            shutil.chown(path, USER, USER)
        command = [sys.executable, "-P", "-m", "gateway", "run", "--config", str(config)]
        with subprocess.Popen(command, cwd=name, user=USER, group=USER, extra_groups=[]) as broker:
            end = time.monotonic() + seconds
            try:
                while problem := wait_for_health(config.with_name("control.sock"), POLL_S):
                    if broker.poll() is not None:
                        return f"the broker does not start (exit status {broker.returncode})"
                    if time.monotonic() > end:
                        break
                return problem
            finally:
                broker.kill()


def _ends() -> Ends:
    section = pair_section.stored(PLACES.own)
    if section is None:
        raise OSError("this box has no valid [pair]")
    return ends_of(section)


def _install(active: Channel, request: dict[str, Any]) -> None:
    def progress(percent: int, step: str) -> None:
        with contextlib.suppress(OSError):
            active.send(percent=percent, step=step)

    machine = appliance(ROOT)
    make_folder(machine.state_dir)
    try:
        active.receive_file(download_path(machine), request["size"])
        Updater().install(str(download_path(machine)), request["no_rollback"], progress)
    finally:
        forget_download(machine)
    _reboot(active)


def _roll_back(active: Channel, request: dict[str, Any]) -> None:
    Updater().rollback(data_min_reader=request["data_min_reader"])
    _reboot(active)


def _reboot(active: Channel) -> None:
    active.send()
    if is_standby():  # it may have taken over meanwhile
        Updater().reboot()


def _check_health(standby: Channel, request: dict[str, Any]) -> None:
    problem = Updater().gateway_problem(request["seconds"])
    if problem:  # so that the other box takes over when it has rolled back
        units.FAILURE.write_text(problem)
    standby.send(problem=problem)


STANDBY_HANDLERS: Final[dict[str, Handler]] = {
    "install": _install,
    "rollback": _roll_back,
    "update_status": lambda active, _: active.send(**Updater().status()),
}
ACTIVE_HANDLERS: Final[dict[str, Handler]] = {"health": _check_health}
