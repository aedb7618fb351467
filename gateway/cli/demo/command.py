"""``forebay demo``."""

import asyncio
import dataclasses
import json
import shlex
import signal
from typing import Annotated, Final

import typer

from gateway.cli.common.terminal import JsonOption
from gateway.cli.demo.outage import temporary_demo
from gateway.cli.demo.tally import Counts

_COLUMNS: Final = ("published", "acknowledged", "collected", "lost", "duplicates", "out_of_order", "wrong_time")
_CRASH_GAP: Final = (
    "The web UI asks for attention because of step 4. Sparkplug nodes send at QoS 0, so after a crash\n"
    "          the gateway cannot know whether one of their messages is missing, and reports a gap.\n"
    "          The demo has counted the values, so you can acknowledge that gap on the page Report."
)


def demo(
    keep: Annotated[
        bool, typer.Option("--keep", help="Afterwards, keep it running with the web UI until Ctrl-C.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """See data survive a collector outage and a crash, in under a minute.

    Starts a gateway in a temporary folder on free loopback ports, with simulated devices and a collector. It uses no
    other gateway, and removes its files. Exit code 1 if an acknowledged value is lost, out of order or wrongly dated.
    """
    raise typer.Exit(asyncio.run(_run(keep, as_json)))


async def _run(keep: bool, as_json: bool) -> int:
    task = asyncio.current_task()
    assert task is not None
    signals: list[int] = []
    code: int | None = None

    def interrupt(number: int) -> None:
        if not signals:  # a second signal must not interrupt the clean-up
            task.cancel()
        signals.append(number)

    def say(line: str) -> None:
        typer.echo(line, err=as_json)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, interrupt, number)
    try:
        async with temporary_demo(say) as running:
            counts = await running.run(is_plotted=keep)
            code = 0 if all(count.passed for count in counts.values()) else 1
            result = {
                "passed": not code,
                "devices": {kind: dataclasses.asdict(count) for kind, count in counts.items()},
            }
            typer.echo(json.dumps(result) if as_json else f"\n{table(counts)}\n\n{verdict(counts)}")
            if keep:
                url, config = await running.open_web_ui(), shlex.quote(str(running.gateway.config))
                say(f"\nWeb UI    {url}")
                say(f"Outage    {url}/backlog plots the queue of steps 3 to 6, and marks the crash")
                say(f"Health    {_CRASH_GAP}")
                say(f"Commands  forebay status --config {config}")
                say(f"Login     for all forms: forebay user add admin --role admin --generate --config {config}")
                say("The devices and the collector keep running. Ctrl-C stops the demo and removes its files.")
                await running.gateway.until("Ctrl-C", lambda: False, None)
            signals.append(0)  # the clean-up begins
    except asyncio.CancelledError:
        if not signals:
            raise
    return 128 + signals[0] if code is None else code


def table(counts: dict[str, Counts]) -> str:
    width = max(map(len, counts))
    lines = ["  ".join(["values".ljust(width), *(name.replace("_", " ") for name in _COLUMNS)])]
    for kind, count in counts.items():
        lines.append("  ".join([kind.ljust(width), *(f"{getattr(count, name):{len(name)},}" for name in _COLUMNS)]))
    return "\n".join(lines)


def verdict(counts: dict[str, Counts]) -> str:
    def total(name: str) -> int:
        return sum(getattr(count, name) for count in counts.values())

    if not all(count.passed for count in counts.values()):
        faults = ("lost", "out_of_order", "wrong_time", "never_published")
        found = ", ".join(f"{total(name):,} {name.replace('_', ' ')}" for name in faults if total(name))
        return f"FAILED: {found or 'one kind of device got no acknowledgement'}."
    lines = [
        f"Passed: all {total('acknowledged'):,} acknowledged values were collected, in order and with their times."
    ]
    if unconfirmed := total("published") - total("acknowledged"):
        missing = total("published") - total("collected")
        outcome = f"QoS 0 is not repeated, so {missing:,} did not arrive." if missing else "They arrived too."
        lines.append(f"The kill left {unconfirmed:,} Sparkplug values unacknowledged. {outcome}")
    return "\n".join(lines)
