"""``forebay sparkplug republish``: forward local nodes to another broker as one edge node."""

import asyncio
import contextlib
import json
import math
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Final

import typer

from gateway.cli.common import completion
from gateway.cli.common.command import with_options
from gateway.cli.common.mqtt_options import BrokerOptions, expiry_seconds, password_of, run_client, tls_with
from gateway.cli.common.options import ConfigOption, UsageError, settings_from
from gateway.common.errors import reraised
from gateway.connectors.republish.driver import BrokerEndpoint, RepublishDriver
from gateway.connectors.republish.state_file import StateFileError, load
from gateway.manage.editing.row_editor import UPLINKS
from sparkplug.actions import Refused
from sparkplug.model import PayloadError
from sparkplug.republish import Republisher
from sparkplug.topic import NAMESPACE, NodeId, TopicError, check_id
lazy from gateway.broker.services.uplink.connect import DialError, tls_context
lazy from gateway.broker.services.uplink.core_config import password_of as uplink_password

FIRST_RETRY_S: Final = 60.0  # for the gateway at the start, so that a wrong address ends in an error
PAUSE_MS: Final = 2000  # a busy host takes up to a second from the first births to its rebirth request
REPORT_S: Final = 10.0

ToOption = Annotated[str | None, typer.Option("--to", help="The destination broker.")]
UplinkOption = Annotated[
    str | None,
    typer.Option(
        "--uplink",
        metavar="NAME",
        help="Use this uplink's broker (from --config) as the destination.",
        autocompletion=completion.uplinks,
    ),
]
ToPortOption = Annotated[int, typer.Option("--to-port", min=1, max=65535)]
ToUserOption = Annotated[str | None, typer.Option("--to-user", help="User name at the destination.")]
ToPasswordFileOption = Annotated[
    Path | None,
    typer.Option("--to-password-file", help="File with the destination password on its first line."),
]
ToTlsOption = Annotated[
    Path | None, typer.Option("--to-tls-ca", help="Use TLS to the destination, with this CA (PEM).")
]
StateOption = Annotated[Path, typer.Option("--state", help="File for bdSeq and births.")]
PrimaryOption = Annotated[
    str | None,
    typer.Option("--primary-host", help="Wait for this primary host to be online at the destination."),
]
SourceOption = Annotated[
    list[str] | None,
    typer.Option("--source", metavar="GROUP[/NODE]", help="Republish only this group or node; may be repeated."),
]
RateOption = Annotated[
    float, typer.Option("--rate", min=0, help="Backlog messages per second on top of the live traffic; 0 = no limit.")
]
LiveOption = Annotated[
    float, typer.Option("--live", min=0, help="Messages older than this many seconds count as backlog.")
]
WindowOption = Annotated[
    float,
    typer.Option(
        "--replay-window", min=0, help="With --primary-host: seconds of data to resend when the host returns."
    ),
]
RetryOption = Annotated[
    float | None,
    typer.Option("--retry", min=0, help="Give up after reconnecting for this many seconds; by default, never."),
]
ExpiryOption = Annotated[str, typer.Option("--expiry", help="Expiry of the local session: 2h, 7d, never.")]


@with_options(BrokerOptions)
def republish(
    broker: BrokerOptions,
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE", help="Edge node to publish as.")],
    state: StateOption,
    to: ToOption = None,
    uplink: UplinkOption = None,
    config: ConfigOption = None,
    to_port: ToPortOption = 1883,
    to_user: ToUserOption = None,
    to_password_file: ToPasswordFileOption = None,
    to_tls_ca: ToTlsOption = None,
    primary_host: PrimaryOption = None,
    source: SourceOption = None,
    rate: RateOption = 200,
    live: LiveOption = 10,
    commands: Annotated[bool, typer.Option("--commands", help="Forward commands to the source nodes.")] = False,
    expiry: ExpiryOption = "7d",
    keep_alive: Annotated[int, typer.Option(min=1, max=65535, help="MQTT keep alive in seconds.")] = 30,
    duration: Annotated[float | None, typer.Option(min=0, help="Exit after this many seconds.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print the summary as JSON.")] = False,
    *,
    retry: RetryOption = None,
    replay_window: WindowOption = 120,
) -> None:
    """Republish local edge nodes to another broker as the devices of one edge node.

    Sends births, then live values, then the backlog as historical data with its original timestamps. Runs until Ctrl-C.
    """
    id = _node_id("GROUP/NODE", node)
    if primary_host is not None:
        _check("--primary-host", primary_host)
    expiry_s = expiry_seconds(expiry)
    filters = [_filter(source_name) for source_name in source or ()] or [f"{NAMESPACE}/#"]
    if to_user is None and to_password_file is not None:
        raise UsageError("--to-password-file: expected --to-user too")
    if (to is None) == (uplink is None):
        raise UsageError("expected either --to HOST or --uplink NAME")
    name, password = f"{id.group}-{id.node}", password_of(broker.user, broker.password_file)
    tls = tls_with(broker.tls_ca)
    local = BrokerEndpoint(
        broker.host, broker.port, f"forebay-republish-{name}", broker.user, password, tls, keep_alive
    )
    if to is not None:
        password = password_of(to_user, to_password_file)
        destinations = [
            BrokerEndpoint(to, to_port, f"forebay-edge-{name}", to_user, password, tls_with(to_tls_ca), keep_alive)
        ]
    else:
        destinations = _of_uplink(str(uplink), config, f"forebay-edge-{name}")
    with (
        reraised((TopicError, PayloadError), as_=UsageError, about=f"{state}: a birth in it cannot be read"),
        reraised(StateFileError, as_=UsageError),
    ):
        known = load(state)
        machine = Republisher(
            id,
            bd_seq=known.bd_seq,
            primary_host=primary_host,
            rate=rate,
            live_ms=int(live * 1000),
            commands=commands,
            replay_window_ms=int(replay_window * 1000) if primary_host else 0,
            servers=len(destinations),
            pause_ms=PAUSE_MS,
        )
        machine.restore(known.births, time.time_ns() // 1_000_000, known.early)
        run_client(_run(machine, local, destinations, filters, state, expiry_s, retry, duration, as_json))


def _of_uplink(name: str, config: Path | None, client_id: str) -> list[BrokerEndpoint]:
    """Build destinations from an uplink's addresses and credentials. Raises UsageError and SettingsError."""
    row = UPLINKS.named(settings_from(config, None), name)
    for remote in row.addresses:
        if remote.websocket:
            raise UsageError(f"uplink {name}: {remote}: expected mqtt:// or mqtts:// for an edge node")
    with reraised(DialError, as_=UsageError, about=f"uplink {name}"):
        tls = tls_context(row) if any(remote.tls for remote in row.addresses) else None
        user, password = row.user or None, uplink_password(row)
    return [
        BrokerEndpoint(
            address.host,
            address.port,
            client_id,
            user,
            password,
            tls if address.tls else None,
            row.keep_alive_s,
            row.version,
        )
        for address in row.addresses
    ]


async def _run(
    machine: Republisher,
    local: BrokerEndpoint,
    destinations: list[BrokerEndpoint],
    filters: list[str],
    state: Path,
    expiry_s: int,
    retry_s: float | None,
    duration_s: float | None,
    as_json: bool,
) -> None:
    """Republish until stopped, then print the summary. Raises LostError, RefusedError, StateFileError."""
    running = RepublishDriver(
        machine,
        local,
        destinations[0],
        filters=filters,
        state=state,
        expiry_s=expiry_s,
        others=destinations[1:],
        report=_reporter(machine),
        retry_s=math.inf if retry_s is None else retry_s,
        first_retry_s=FIRST_RETRY_S if retry_s is None else retry_s,
    )
    start, loop = time.monotonic(), asyncio.get_running_loop()
    with contextlib.suppress(NotImplementedError):  # Windows has no signal handlers
        loop.add_signal_handler(signal.SIGTERM, running.stop)
    stopping = None if duration_s is None else loop.call_later(duration_s, running.stop)
    try:
        await running.run()
    finally:
        if stopping is not None:
            stopping.cancel()
        totals = running.totals
        summary = {
            "taken": totals.taken,
            **{kind: totals.sent[kind] for kind in ("NBIRTH", "DBIRTH", "DDATA", "DDEATH", "NDEATH")},
            "sessions": totals.sessions,
            "lost": totals.lost,
            "commands": totals.commands,
            "refused": machine.refused,
            "waiting": machine.waiting,
            "seconds": round(time.monotonic() - start, 1),
        }
        typer.echo(json.dumps(summary) if as_json else ", ".join(f"{name} {value}" for name, value in summary.items()))


def _reporter(machine: Republisher) -> Callable[[Refused], None]:
    """Return a function that prints the first rejection, then another whenever the count has doubled or enough time has
    passed.
    """
    printed, printed_at = 0, 0.0

    def report(refused: Refused) -> None:
        nonlocal printed, printed_at
        if machine.refused >= 2 * printed or time.monotonic() - printed_at >= REPORT_S:
            printed, printed_at = machine.refused, time.monotonic()
            with contextlib.suppress(OSError):  # a closed terminal must not stop the data
                typer.echo(f"refused {refused.topic!r}: {refused.reason} ({printed} so far)", err=True)

    return report


def _check(what: str, id: str) -> str:
    try:
        return check_id(what, id)
    except TopicError as error:
        raise UsageError(f"{error}: expected text without + / #") from None


def _node_id(what: str, text: str) -> NodeId:
    group, slash, node = text.partition("/")
    if not slash:
        raise UsageError(f'{what} "{text}": expected two ids with a / between them')
    return NodeId(_check(what, group), _check(what, node))


def _filter(text: str) -> str:
    """Return the topic filter for a group, or for one of its nodes."""
    if "/" not in text:
        return f"{NAMESPACE}/{_check('--source', text)}/#"
    id = _node_id("--source", text)
    return f"{NAMESPACE}/{id.group}/+/{id.node}/#"
