"""``forebay size``: limits, processor, disk, RAM, flash and drain time for an outage."""

import contextlib
import dataclasses
import json
import time
from collections.abc import Mapping
from typing import Annotated, Final

import typer
from rich.progress import Progress, TimeRemainingColumn

from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.options import UsageError
from gateway.cli.common.target import Local, Target, for_target
from gateway.cli.common.terminal import print_error, stdout, table
from gateway.cli.config.edit import print_outcome
from gateway.cli.monitor.doctor import OutageOption, seconds_of
from gateway.common.auth.passwords import AuthError
from gateway.common.base.disk_limit import BUNDLE_BYTES
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.installation.memory_need import Plc, inputs_bytes
from gateway.common.settings.groups.board import ACCEPTED_LIFE_YEARS
from gateway.common.settings.groups.collector import BATCHING
from gateway.common.settings.groups.input import INPUTS_MAX
from gateway.common.settings.groups.output import INFLUXDB, TYPES
from gateway.common.settings.kinds import Size
from gateway.common.settings.plc.protocols import PROTOCOLS, Address, parse_address
from gateway.common.status.broker import Status
from gateway.common.status.store import OFFLINE_RECEIVER
from gateway.common.system.boards import CLASSES, NONE, Board
from gateway.common.system.boards import board as board_of
from gateway.common.system.boards import names as board_names
from gateway.common.util import units
from gateway.common.util.units import size as shown_size
from gateway.common.util.units import span
from gateway.manage.commission import database_growth as growth
from gateway.manage.commission.processor import ProcessorUse, Traffic, processor_use
from gateway.manage.commission.queued_load import Measured, Reading, queued_load, values_from_plcs
from gateway.manage.commission.sizing import (
    YEAR_S,
    Load,
    Sized,
    is_always_written,
    measured_compression,
    size,
    typical_compression,
)
from gateway.manage.doctor.limits import LASTS_YEARS
from gateway.manage.operations import broker, collectors, machine
from gateway.manage.operations import config as configuration
from gateway.manage.operations import sessions as session_list

_SIZE: Final = Size(1)
_PAYLOAD: Final = 100.0
_SPARKPLUG_PAYLOAD: Final = 1250.0  # 30 named metrics
_PLC_TAGS: Final = 200
_POLLS_PER_S_MAX: Final = 10  # of one PLC; a higher rate must include other messages
_OTHER_DRAIN: Final = 5000.0  # messages/s of a destination that is no database
_TAG_BYTES: Final = 100.0  # in the message of a PLC that the gateway reads
_SPARKPLUG_METRIC_BYTES: Final = 40.0  # with its name


@edit_command()
def size_command(
    cli: Editing,
    rate: Annotated[float, typer.Option(min=0, help="Total messages per second.")] = 0.0,
    payload: Annotated[
        float | None,
        typer.Option(min=0, help="Average payload size in bytes (default: 100, or 1250 for Sparkplug)."),
    ] = None,
    tags: Annotated[
        int | None,
        typer.Option(
            "--tags-per-message",
            min=1,
            help="Tags in each message, such as one poll of a PLC. "
            "The default payload is then 100 bytes for each tag, or 40 for a named Sparkplug metric.",
        ),
    ] = None,
    topic: Annotated[float, typer.Option("--topic-bytes", min=1, help="Topic length in bytes.")] = 30.0,
    burst: Annotated[float, typer.Option(min=1, help="Messages per burst, such as one PLC cycle.")] = 1.0,
    sessions: Annotated[int, typer.Option(min=1, help="Destinations that receive every message.")] = 1,
    connections: Annotated[int, typer.Option(min=1, help="Concurrent connections.")] = 20,
    plcs: Annotated[
        list[str] | None,
        typer.Option(
            metavar="PROTOCOL=N",
            help="PLCs that the gateway reads, such as modbus=50 or opc.tcp=2; repeatable "
            "(default: those of the running gateway).",
        ),
    ] = None,
    outage: OutageOption = "8h",
    away: Annotated[float, typer.Option(min=0, max=365, help="Days per year that destinations are offline.")] = 5.0,
    batching: Annotated[
        bool | None,
        typer.Option(
            help="The destinations acknowledge in batches, later than half a second "
            "(default: if the settings have Telegraf or Redpanda Connect).",
        ),
    ] = None,
    sparkplug: Annotated[
        bool, typer.Option("--sparkplug", help="The messages are Sparkplug at QoS 0, whose commits are batched.")
    ] = False,
    qos0: Annotated[
        bool, typer.Option("--qos0", help="The messages are plain QoS 0, queued for a destination.")
    ] = False,
    retained: Annotated[bool, typer.Option("--retained", help="The messages are retained.")] = False,
    waiting: Annotated[
        bool, typer.Option("--waiting", help="The publishers wait for each PUBACK, so they cannot share commits.")
    ] = False,
    mapping: Annotated[
        bool | None,
        typer.Option(
            help="A mapping takes the messages (default: if they are plain, and the running gateway has one).",
        ),
    ] = None,
    sparkplug_host: Annotated[
        bool | None,
        typer.Option(
            help="A Sparkplug host gets the messages, so all are written "
            "(default: if they are Sparkplug or mapped, and the running gateway has one).",
        ),
    ] = None,
    compression: Annotated[
        float | None,
        typer.Option(
            min=1,
            help="Compression ratio; 1 for encrypted or binary data (default: measured, or 3 to 6 by size).",
        ),
    ] = None,
    drain: Annotated[
        float | None,
        typer.Option(
            min=1,
            help="Messages per second that a destination can receive "
            "(default: what the board can write to a database, or 5000 for other destinations).",
        ),
    ] = None,
    board: Annotated[
        str,
        typer.Option(
            help=f"One of {', '.join(board_names())} (default: this board, or x86).",
            autocompletion=board_names,
        ),
    ] = "",
    btrfs: Annotated[
        bool | None,
        typer.Option(
            help="The data folder is on btrfs, which multiplies small writes (default: if this gateway's is).",
        ),
    ] = None,
    endurance: Annotated[str, typer.Option(help="Write endurance of the storage, such as 40TiB.")] = "",
    measure: Annotated[
        str, typer.Option(metavar="TIME", help="Measure what the running broker queues for this long.")
    ] = "",
    do_write: Annotated[
        bool, typer.Option("--write", help="Save the recommended settings to the settings file.")
    ] = False,
) -> None:
    """Estimate the processor load, limits, disk, RAM, flash wear and drain time for an outage.

    Exit code 1 if the load does not fit on the board.
    """
    gateway = cli.gateway
    host = gateway.call(machine.board)
    own = host["board"]
    where = _board(board or (own if own != NONE else "x86"), endurance, host)
    notes: dict[str, str] = {}
    if payload is None:
        payload = _default_payload(tags, sparkplug)
    if batching is None:
        batching = _has_batching_destination(gateway, notes)
    status = _status(gateway)
    pacing = status["store"].get("pacing") if status and where.name == own else None
    read_plcs = _planned_plcs(plcs, tags or _PLC_TAGS, rate, notes) if plcs else _running_plcs(status)
    load = Load(
        rate=rate,
        payload=payload,
        topic=topic,
        burst=burst,
        collectors=sessions,
        connections=connections,
        outage_s=seconds_of("--outage", outage),
        away_days=away,
        prompt=not batching,
        sparkplug=sparkplug,
        qos0=qos0,
        retained=retained,
        waiting=waiting,
        has_output=status is None or bool(status.get("outputs")),
        shared=pacing is None or pacing.get("shared", False),
        btrfs=host.get("file_system") == "btrfs" if btrfs is None else btrfs,
        plcs=len(read_plcs),
        plcs_ram=inputs_bytes(read_plcs),
    )
    stored, plc_tags = None, 0.0
    if measure:
        found = _measured(load, gateway, seconds_of("--measure", measure))
        load, stored, plc_tags = found.load, found.stored, found.plc_tags
        notes["measured"] = found.source
    if mapping is None and status and status.get("mapping") and not load.sparkplug:
        mapping, notes["mapping"] = True, "assumed, since the gateway has one"
    if sparkplug_host is None and status and status.get("replays") and (load.sparkplug or mapping):
        sparkplug_host, notes["Sparkplug host"] = True, "assumed, since the gateway has one"
    load = dataclasses.replace(load, mapped=bool(mapping), replayed=bool(sparkplug_host))
    origin = "given" if compression else "assumed; set it with --compression"
    if stored and not compression:
        compression, origin = measured_compression(load, where, stored), "measured"
    if load.rate <= 0:
        raise UsageError("no rate: expected --rate MESSAGES or --measure TIME")
    load = dataclasses.replace(load, compression=compression or typical_compression(load.payload))
    written_s = None
    forecast = pacing.get("forecast") if pacing and measure else None
    if forecast and forecast["settled"] and forecast["cause"] != OFFLINE_RECEIVER:
        written_s = forecast["day_bytes"] / 86_400
        notes["writes"] = f"{shown_size(forecast['day_bytes'])} a day, measured over up to 24 hours"
    notes["compression"] = f"{units.figure(load.compression, 2)}x {origin}"
    values_per_s = load.rate * (tags or _estimated_tags(load.payload, plc_tags, notes))
    traffic = Traffic(load.rate, values_per_s, load.collectors, load.connections, load.has_output, read_plcs)
    processor = processor_use(traffic, where)
    load = dataclasses.replace(load, drain=_drain_rate(drain, load, processor), processor_share=processor.share)
    sized = size(load, where, written_s)
    warnings = _processor_warnings(processor, where)
    warnings += _warnings(load, where, sized, _accepted_years(gateway, load, is_running=pacing is not None))
    if cli.as_json:
        typer.echo(json.dumps(_document(load, values_per_s, where, sized, processor, warnings), indent=2))
    else:
        stdout().print(table(None, _lines(load, values_per_s, where, sized, processor, notes, warnings)))
    if do_write:
        _write(cli, sized, status)
    if not sized.fits:
        raise typer.Exit(1)


def _document(
    load: Load, values_per_s: float, board: Board, sized: Sized, processor: ProcessorUse, warnings: list[str]
) -> dict[str, object]:
    values_per_day = round(values_per_s * growth.DAY_S)
    return {
        "load": dataclasses.asdict(load),
        "board": board.name,
        **dataclasses.asdict(sized),
        "busiest_process": processor.busiest,
        "postgresql_bytes_day": values_per_day * _postgresql_bytes(load, values_per_s),
        "influxdb_bytes_day": values_per_day * TYPES[INFLUXDB].value_bytes,
        "longest_s": round(sized.longest_s),
        "warnings": warnings,
    }


def _postgresql_bytes(load: Load, values_per_s: float) -> int:
    return growth.postgresql_bytes(round(values_per_s / load.rate, 6) if load.rate else 1)


def _drain_rate(given: float | None, load: Load, processor: ProcessorUse) -> float:
    """No destination gets messages faster than the board can send them."""
    if given is None and load.has_output:
        return processor.drain_per_s
    return min(given or _OTHER_DRAIN, processor.drain_per_s)


def _processor_warnings(processor: ProcessorUse, board: Board) -> list[str]:
    if processor.share <= 1:
        return []
    return [
        f"The processor of the {board.title} is too slow: {processor.busiest} can handle only about "
        f"{100 / processor.share:.0f}% of this load. Polls would be missed, or messages arrive later and later."
    ]


def _estimated_tags(payload: float, plc_tags: float, notes: dict[str, str]) -> int:
    """Return the tags per message, and add their origin to ``notes``. Only the values of PLCs are counted."""
    other_bytes = max(payload - plc_tags * _TAG_BYTES, 0)
    tags = max(round(plc_tags + other_bytes / growth.PAYLOAD_BYTES_PER_VALUE), 1)
    origin = "estimated from the PLCs' counts and" if plc_tags else "guessed from"
    notes["tags per message"] = f"{tags} {origin} the payload size; set it with --tags-per-message"
    return tags


def _write(cli: Editing, sized: Sized, status: Status | None) -> None:
    """Save the recommended settings, but never lower the disk limit."""
    quota = status["store"]["max_bytes"] if status else 0
    if not status and isinstance(cli.gateway, Local):
        quota = cli.gateway.gateway.settings.store_max_bytes
    settings = dict(sized.settings)
    if sized.quota <= quota:
        settings.pop("store.max_bytes", None)
    elif quota:
        settings["store.max_bytes"] = f"{sized.quota >> 20}MiB"
    saved = cli.call(configuration.change, settings)
    if not sized.fits:
        undo = for_target("to undo it: forebay config rollback")
        print_error(f"the settings were saved although the load does not fit; {undo}")
    print_outcome(saved, err=cli.as_json)


def _has_batching_destination(gateway: Target, notes: dict[str, str]) -> bool:
    """Look at the gateway's destinations, and add the reason for the answer to ``notes``."""
    try:
        late = [collector for collector in gateway.call(collectors.list_) if collector["product"] in BATCHING]
    except NoBrokerError:  # on Windows or macOS
        return False
    except (AuthError, RefusedError) as error:  # an estimate needs no access to the users
        notes["batching"] = f"not assumed, since the destinations cannot be listed: {error}"
        return False
    if late:
        named = ", ".join(f"{collector['name']} ({collector['product']})" for collector in late)
        notes["batching"] = f"assumed for {named}"
    return bool(late)


def _planned_plcs(options: list[str], tag_count: int, rate: float, notes: dict[str, str]) -> list[Plc]:
    """Take the messages for polls if they can all be polls, and add that assumption to ``notes``."""
    plcs: list[Plc] = []
    for option in options:
        scheme, _, count = option.partition("=")
        if scheme not in PROTOCOLS or not count.isdecimal():
            raise UsageError(f"--plcs {option}: expected one of {', '.join(PROTOCOLS)} with a number, as in modbus=50")
        if len(plcs) + float(count) > INPUTS_MAX:
            raise UsageError(f"--plcs {option}: a gateway reads at most {INPUTS_MAX} PLCs")
        host = "" if PROTOCOLS[scheme].has_serial_ports else "plc"  # a serial port needs more
        plcs += [Plc(Address(scheme, host, 0, ""), tag_count)] * int(count)
    if not plcs:
        return plcs
    are_all_polls = 0 < rate <= _POLLS_PER_S_MAX * len(plcs)
    polls_per_s = rate / len(plcs) if are_all_polls else 1
    notes["polls"] = f"assumed: {tag_count} tags of each PLC every {span(1000 / polls_per_s)}"
    return [plc._replace(polls_per_s=polls_per_s) for plc in plcs]


def _running_plcs(status: Status | None) -> list[Plc]:
    plcs = []
    for row in status.get("inputs", []) if status else []:
        with contextlib.suppress(ValueError):  # a later release may have further protocols
            polls_per_s = row.get("values_per_s", row["tags"]) / max(row["tags"], 1)
            plcs.append(Plc(parse_address(row["address"]), row["tags"], polls_per_s))
    return plcs


def _default_payload(tags: int | None, is_sparkplug: bool) -> float:
    if tags:
        return tags * (_SPARKPLUG_METRIC_BYTES if is_sparkplug else _TAG_BYTES)
    return _SPARKPLUG_PAYLOAD if is_sparkplug else _PAYLOAD


def _board(name: str, endurance: str, host: machine.BoardRow) -> Board:
    """The gateway's own board has the storage that the gateway has found, and the endurance of its settings."""
    if name not in board_names():
        raise UsageError(f"--board {name}: expected one of {', '.join(board_names())}")
    storage, endurance_bytes = "", 0
    if name == host["board"]:
        endurance_bytes = host.get("endurance_bytes", 0)
        if disk := host.get("disk"):
            storage = disk["storage"] or ""
    if not endurance:
        return board_of(name, endurance_bytes, storage)
    try:
        return board_of(name, _SIZE.parse(_SIZE.from_text(endurance)), storage)
    except ValueError:
        raise UsageError(f"--endurance {endurance}: expected {_SIZE.allowed}") from None


def _status(gateway: Target) -> Status | None:
    """Return the status of the running gateway. Without one, the estimate is for a new gateway."""
    try:
        return gateway.call(broker.status)
    except NoBrokerError, RefusedError:
        return None


def _measured(load: Load, gateway: Target, seconds: int) -> Measured:
    """Measure the running broker's load."""

    def read() -> Reading:
        status, sessions = gateway.call(broker.status), gateway.call(session_list.list_)
        return Reading(status, sessions)

    before, began = read(), time.monotonic()
    with Progress(*Progress.get_default_columns()[:-1], TimeRemainingColumn(), transient=True) as progress:
        for _ in progress.track(range(seconds * 10), description="measuring"):
            time.sleep(max(0.0, min(0.1, began + seconds - time.monotonic())))
    after, passed = read(), time.monotonic() - began
    published = measured(load, before.status, after.status, passed)
    found = queued_load(published, before, after, gateway.call(broker.facts)["flows"], passed)
    plc_values_s = values_from_plcs(before.status, after.status) / passed
    return dataclasses.replace(found, plc_tags=plc_values_s / published.rate)


def measured(load: Load, before: Status, after: Status, seconds: float) -> Load:
    """Compute the published load between two status reports. Raises UsageError if nothing was published."""

    def grown(name: str) -> int:
        return int(after["counters"][name]) - int(before["counters"][name])

    count = sum(grown(f"received_qos{qos}") for qos in (0, 1, 2))
    if not count:
        raise UsageError(f"nothing was published in {seconds:.0f} s: expected --rate, or another time to measure")
    payload = sum(grown(f"received_bytes_qos{qos}") for qos in (0, 1, 2)) / count
    sessions = after["sessions"]
    return dataclasses.replace(
        load,
        rate=count / seconds,
        payload=payload,
        connections=max(1, after["connections"]),
        collectors=max(1, min(load.collectors, sessions["persistent"])),
    )


def _accepted_years(gateway: Target, load: Load, is_running: bool) -> int:
    """Return the storage's life below which the gateway would report this load."""
    if not load.shared:
        return LASTS_YEARS
    if is_running:
        return int(gateway.call(configuration.running).get("store.accepted_life_years", ACCEPTED_LIFE_YEARS))
    return ACCEPTED_LIFE_YEARS


def _wear_warning(load: Load, sized: Sized) -> str:
    """Return the warning for a short flash life. It assumes the history, which is on by default."""
    life, life_without_history = units.years(sized.years_with_history), units.years(sized.years)
    warning = f"The storage wears out in about {life}"
    if life_without_history != life:
        warning += f" ({life_without_history} with the history off)"
    if is_always_written(load):
        warning += ", because every message is written even while the destinations are online"
    return f"{warning}. Use storage with more endurance, such as an SSD (--endurance), or send fewer messages."


def _warnings(load: Load, board: Board, sized: Sized, accepted_years: int) -> list[str]:
    """Return warnings for the costs that ``fits`` does not cover."""
    found = []
    if load.btrfs:
        times = sized.written_s_away / size(dataclasses.replace(load, btrfs=False), board).written_s_away
        found.append(f"btrfs writes {times:.1f} times as much as ext4 or XFS for this load (--no-btrfs).")
    if sized.years_with_history < accepted_years:
        found.append(_wear_warning(load, sized))
    if sized.fits and sized.quota > sized.default_quota:
        left = max(0, board.disk_bytes - sized.quota)
        cost = (
            "With a full queue, a salvage, a restore or a local backup has no room for its second copy of the "
            "database, and an update bundle may not fit."
            if left < sized.quota + BUNDLE_BYTES
            else "With a full queue, less room is left for backups and updates, and a salvage takes longer."
        )
        found.append(
            f"The disk limit of {shown_size(sized.quota)} exceeds the default of "
            f"{shown_size(sized.default_quota)} and leaves {shown_size(left)} free. {cost} "
            "Use a larger disk or plan for a shorter outage."
        )
    if load.plcs and not sized.fits and size(dataclasses.replace(load, plcs_ram=0), board).fits:
        found.append(f"The board has too little RAM for {load.plcs} PLCs. Use a larger board or a second gateway.")
    if sized.drain_s is None and load.processor_share <= 1:
        found.append("The queue never drains: the gateway or the destination (--drain) is not faster than the sources.")
    return found


def _lines(
    load: Load,
    values_per_s: float,
    board: Board,
    sized: Sized,
    processor: ProcessorUse,
    notes: Mapping[str, str],
    warnings: list[str],
) -> list[tuple[str, str]]:
    drain = "never: the sources are faster than the drain" if sized.drain_s is None else span(sized.drain_s * 1000)
    speed_origin = "measured on a PC" if board.speed == 1 else "from an imitation of the board, not from a real one"
    kind = "Sparkplug messages" if load.sparkplug else "messages"
    yes = "yes, but read the warnings" if warnings else "yes"
    if sized.drain_s is None:
        yes = "only while nothing fails: after an outage, the queue would never drain"
    plcs_ram = f"allow {shown_size(load.plcs_ram)} for {load.plcs}"
    room = f"{shown_size(board.disk_bytes)} of {CLASSES[board.storage]}"

    def worn(year: float) -> str:
        return f"{shown_size(round(year))} a year, lasts {units.years(board.endurance_bytes / year)}"

    return [
        (
            "load",
            f"{units.figure(load.rate, 4)} {kind}/s of {load.payload:.0f} bytes for {load.collectors} destination(s)",
        ),
        *notes.items(),
        ("outage", f"{span(load.outage_s * 1000)}: {sized.messages} messages"),
        ("board", f"{board.title}, {shown_size(board.ram_bytes)} RAM, {room}"),
        ("processor", f"{100 * processor.share:.0f}% used by {processor.busiest}; {speed_origin}"),
        ("on disk", f"{shown_size(round(sized.disk))}, {sized.disk_per_message:.0f} bytes a message"),
        ("disk limit", f"{shown_size(sized.default_quota)} by default, for {span(sized.default_s * 1000)}"),
        ("longest outage", f"{span(sized.longest_s * 1000)} fit on this disk"),
        ("RAM", f"{shown_size(round(sized.ram))} for the broker, plus 60 MiB for each database"),
        ("  for PLCs", plcs_ram if load.plcs else "none; count them with --plcs"),
        ("writes, offline", f"{shown_size(round(sized.written_s_away))}/s"),
        ("  with the drain", f"{sized.written_per_message:.0f} bytes a message"),
        ("commits spaced", "no" if sized.unpaced_s >= load.outage_s else f"after {span(sized.unpaced_s * 1000)}"),
        ("writes, online", f"{shown_size(round(sized.written_s_online))}/s"),
        ("flash endurance", f"{shown_size(board.endurance_bytes)}, write amplification {board.amplification:g}x"),
        ("  destinations online", worn(sized.flash_year_online)),
        ("  destinations offline", worn(sized.flash_year_away)),
        (f"  offline {load.away_days:g} days", worn(sized.flash_year)),
        ("history", f"reaches back {span(sized.history_s * 1000)} in the default disk limit"),
        ("  adds writes", f"up to {shown_size(round(sized.history_written_s))}/s"),
        ("  online with it", worn(sized.flash_year_online + sized.history_written_s * YEAR_S * board.amplification)),
        ("drained in", f"{drain}, at {units.figure(load.drain, 4)} messages/s"),
        ("PostgreSQL grows", growth.growth_text(_postgresql_bytes(load, values_per_s), values_per_s)),
        ("InfluxDB grows", growth.growth_text(TYPES[INFLUXDB].value_bytes, values_per_s)),
        *((f"set {name}", json.dumps(value)) for name, value in sized.settings.items()),
        ("fits", yes if sized.fits else "no: needs a larger disk or board, a shorter outage or fewer messages"),
        *(("WARNING", warning) for warning in warnings),
    ]
