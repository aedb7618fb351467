"""The hardware settings, and the defaults that a board gives to other settings (docs/reference/boards.md)."""

import platform
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from gateway.common.settings.entry import core_setting, group, setting
from gateway.common.settings.groups.bridge import AutoBoolean
from gateway.common.settings.kinds import Choice, Duration, Integer, Size
from gateway.common.settings.sources import flat
from gateway.common.system.boards import AUTO, NONE, board, detect, names
from gateway.common.system.commit_pacer import AUTO_ALLOWANCE
from gateway.common.system.disk_info import compatible, disk_of

ACCEPTED_LIFE_YEARS: Final = 10


@group("Board and safe mode")
class BoardSettings:
    board: str = setting(
        "board",
        Choice(AUTO, NONE, *names()),
        AUTO,
        'Hardware board, which sets the defaults of other settings (see forebay board); "auto" = detect it.',
        restart=True,
    )
    store_cache_bytes: int = setting(
        "store.cache_bytes", Size(65_536, 1 << 32), "4MiB", "Size of the database page cache.", restart=True
    )
    store_share_commits: bool | str = setting(
        "store.share_commits",
        AutoBoolean(),
        AUTO,
        "Reduce flash wear without spaced commits: hold a PUBACK for up to 0.5 s while that does not slow its "
        'publisher, and give Sparkplug the crash window of plain QoS 0. "auto" = on, unless a '
        "commit window, commit interval or wear allowance is set.",
    )
    store_accepted_life_years: int = setting(
        "store.accepted_life_years",
        Integer(0, 100),
        ACCEPTED_LIFE_YEARS,
        "Report a load that would wear out new storage in fewer years; 0 = never. Needs a board and shared commits.",
    )
    store_commit_interval_ms: int = setting(
        "store.commit_interval_ms",
        Integer(0, 1000),
        0,
        "Fixed minimum time between group commits, in ms. If set, even to 0, the wear allowance spaces no commits.",
    )
    store_paced_interval_ms: int = setting(
        "store.paced_interval_ms",
        Integer(0, 1000),
        100,
        "Longest time between commits while a board's wear allowance is spent, in ms. Higher values reduce flash wear "
        "but delay acknowledgements; 0 = never space commits, the default with store.share_commits.",
    )
    store_wear_allowance: int = setting(
        "store.wear_allowance",
        Size(0, words={"auto": AUTO_ALLOWANCE}),
        "auto",
        'Most writes that can be saved up before commits are spaced; "auto" = a twentieth of what the storage endures, '
        "0 = always space commits. It also limits the reserve for outages.",
    )
    store_endurance: int = setting(
        "store.endurance",
        Size(0, words={"board": 0}),
        "board",
        "Rated lifetime writes of the storage, from its data sheet. Used on a board, for the wear allowance and the "
        "estimate of remaining life.",
        restart=True,
    )
    store_qos0_delay_ms: int = core_setting(
        "store.qos0_delay_ms",
        Integer(0, 500),
        "qos0_delay_ms",
        "How long stored QoS 0 messages, such as Sparkplug data, are batched before their commit, in ms. A crash "
        "loses those not yet committed or delivered; 0 = commit at once. With store.share_commits, the default is "
        "that of store.plain_qos0_delay_ms.",
    )
    store_plain_qos0_delay_ms: int = core_setting(
        "store.plain_qos0_delay_ms",
        Integer(0, 1000),
        "plain_qos0_delay_ms",
        "The same for other QoS 0 messages, which a collector or uplink queues because of its queue_qos0. Boards with "
        "flash cards default to 900, to reduce wear.",
    )
    safe_mode_crashes: int = setting(
        "safe_mode.crashes",
        Integer(0, 1000, {"never": 0}),
        5,
        "Number of crashes in safe_mode.within that triggers safe mode: last good settings and no uplinks.",
        restart=True,
    )
    safe_mode_within: int = setting(
        "safe_mode.within",
        Duration(1, 86_400),
        "10m",
        "Time window for counting crashes. A run this long does not count as a crash, and ends safe mode.",
        restart=True,
    )


PACING_KEYS: Final = frozenset({"store.paced_interval_ms", "store.wear_allowance"})
COMMIT_TIMING_KEYS: Final = PACING_KEYS | {"store.commit_interval_ms", "store.commit_window_ms"}


def board_of(given: Iterable[tuple[str, str, object]]) -> str:
    """Resolve the board from (source, name, value) settings, where the last wins; "none" if unknown."""
    values: dict[str, object] = {name: value for _, name, value in given if name in ("board", "data_dir")}
    wanted, folder = str(values.get("board", AUTO)).lower(), values.get("data_dir", "var")
    if wanted == AUTO:
        return found(Path(folder)) if isinstance(folder, str) else NONE
    return wanted if wanted in names() else NONE


def found(data_dir: Path) -> str:
    """Detect the board from the machine and its data disk; "none" if unknown."""
    disk = disk_of(data_dir)
    return detect(compatible(), platform.machine(), disk.storage() if disk is not None else "") or NONE


def defaults_of(name: str) -> Iterator[tuple[str, str, object]]:
    """Return (source, name, value) for each setting that the board has a default for."""
    if name != NONE:
        for key, value in flat(board(name).settings).items():
            yield f"board {name}", key, value
