"""The health check that confirms an update on a box of a pair, which is usually the standby then."""

import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from gateway.appliance.pair import channel, drbd
from gateway.appliance.pair.channel import Channel
from gateway.appliance.pair.rules import Link
from gateway.appliance.pair.updating import own_ends
from gateway.appliance.provisioning.boot_steps import USER
from gateway.appliance.updates.health import wait_for_health
from gateway.appliance.updates.updater import Updater
from gateway.common.installation.pair import is_standby, note_failure, read_status
from gateway.common.status.pair import ACTIVE

VERB: Final = "health"
_POLL_S: Final = 5.0
_TAKEOVER_S: Final = 120.0  # for the broker of a box that has become active late in its trial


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
    return gateway_problem(max(end - time.monotonic(), min(seconds, _TAKEOVER_S)))


def _standby_problem(seconds: float) -> str:
    """The second box keeps a version only if that works on the real store. Raises OSError while it cannot tell."""
    pair = read_status()
    if pair is None or drbd.read().link != Link.CONNECTED or pair["other"]["role"] != ACTIVE:
        raise OSError("the disk does not connect to an active box")
    if pair["other"]["version"] != pair["this"]["version"]:
        return ""
    problem = channel.ask(own_ends(), VERB, seconds=seconds)["problem"]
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
                while problem := wait_for_health(config.with_name("control.sock"), _POLL_S):
                    if broker.poll() is not None:
                        return f"the broker does not start (exit status {broker.returncode})"
                    if time.monotonic() > end:
                        break
                return problem
            finally:
                broker.kill()


def answer(standby: Channel, request: dict[str, Any]) -> None:
    problem = Updater().gateway_problem(request["seconds"])
    if problem:  # so that the other box takes over when it has rolled back
        note_failure(problem)
    standby.send(problem=problem)
