"""Model the disk, RAM and flash wear of an outage. The model is tested against the real store.

The store writes one compressed SQLite row per commit. What does not fit in a b-tree leaf goes to overflow pages. A
commit writes whole pages to the journal. A flush later writes its row to the write-ahead log and to the database file.

Sizes are in bytes, and a rate such as ``written_s`` is per second. ``together`` is the messages in one commit.
History is the messages that are kept for a resend.
"""

import math
from dataclasses import dataclass, replace
from typing import Final, final

from gateway.common.base.disk_limit import default_limit
from gateway.common.system.boards import Board
from gateway.common.system.commit_pacer import RESERVE_SHARE

PAGE: Final = 4096
FRAME: Final = PAGE + 24  # a page in the write-ahead log
RECORD_HEAD: Final = 120  # of a journal record beside its row
FLUSH_SHARE: Final = 200  # of each commit in the pages that every flush rewrites
JOURNAL_PAGES: Final = 1024  # a flush follows when they are full,
PENDING_BYTES: Final = 1 << 20  # or after so many bytes of rows
UNACKNOWLEDGED_S: Final = 5  # of traffic at a flush, with a collector that acknowledges every 10 s
REPLAY_S: Final = 150  # the same for a Sparkplug host: the default replay window, and the wait for a checkpoint
MAPPING_SAVE_S: Final = 30  # between two saves of the mapped devices' last values
LEAF: Final = PAGE - 8
OVERFLOW: Final = PAGE - 4
LOCAL_MAX: Final = PAGE - 35  # of a row without overflow
LOCAL_MIN: Final = (PAGE - 12) * 32 // 255 - 23
CELL: Final = 8  # head and pointer of a row in its leaf

RECORD: Final = 6  # beside topic and payload: position, set, flags, lengths
ROW: Final = 59  # of a segment beside its records: times, checksums, sets
TARGET: Final = 5  # each collector, in targets and records
PACKED_MIN: Final = 128  # of records; fewer are not compressed
PACKED_FIXED: Final = 50  # of a compressed row, however well its records compress
PARITY: Final = 1 / 16  # added to a compressed row of several messages
SMALL_PAYLOAD: Final = 300  # larger payloads repeat more names, and compress better
COMPRESSION_MAX: Final = 20  # that a measurement may claim
SPREAD: Final = (0.8, 0.85, 0.9, 0.95, 1.0, 1.05, 1.1, 1.15, 1.2)  # of row sizes around their mean
MARGIN: Final = 0.005  # of the uncompressed records, for those that compress badly
QOS0_DELAY_MS: Final = 70
HOLD_MS: Final = 450  # of a PUBACK that its publisher does not wait for
DRAINED_LEAF: Final = 1.5  # of the leaf pages in use is written again when they are given up,
DRAINED_OVERFLOW: Final = 0.08  # and of the overflow pages
DICTIONARY: Final = 34  # of each row in the two copies of its dictionary, at most

JOURNAL: Final = 8_000  # of an ext4's own for a commit by itself: descriptor, inode, commit, and some written back
BTRFS_COMMIT: Final = 111_500  # bytes that btrfs adds to each commit, because it copies its trees on every sync
IDS_PER_COMMIT: Final = 1024  # packet ids of an online collector: half of the block that the broker reserves
IDS_PER_COMMIT_MAX: Final = 8192
ID_RUSH_S: Final = 3  # ids that last no longer are doubled
STAMP_S: Final = 60  # the clock is stored so often, with all quiet
OUTPUT_BYTES_S: Final = 610  # for the copy of recent readings, and a commit when the database is late, every 10 s
SEGMENT_BYTES: Final = 65_536  # small commits are one segment in RAM up to this size
SEGMENT_S: Final = 10  # and this age
SCALE_SEGMENTS: Final = 128  # both limits grow by their initial value with each so many segments,
SCALE_MAX: Final = 32  # up to this factor
SEGMENT_RAM: Final = 500  # a segment, and an entry for it in a queue
BASE_RAM: Final = 64_000_000  # between Debian's Python and the latest one
CONNECTION_RAM: Final = 6_400
SESSION_RAM: Final = 2_500
WINDOW_RAM: Final = 2 * 1_048_576  # read ahead for a collector that drains

HISTORY_GAIN: Final = 1.25  # an exponent, so that data which does not compress gains nothing
HISTORY_SYNC_BYTES_S: Final = 200  # for one sync a minute

YEAR_S: Final = 365 * 86_400
ROOM: Final = 1.25  # of the budget over what is needed
MIB: Final = 1 << 20


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """The workload to size for."""

    rate: float  # messages/s at QoS 1 and 2 (and Sparkplug), together
    payload: float  # bytes, on average
    topic: float = 30  # bytes
    burst: float = 1  # messages that come at a time
    collectors: int = 1  # persistent sessions that get all of them
    connections: int = 20
    outage_s: int = 8 * 3600
    away_days: float = 5  # in a year, the collectors together
    prompt: bool = True  # they acknowledge before a message has to be written
    drain: float = 5_000  # messages/s that a collector takes
    compression: float = 1  # ratio for a batch of messages; 1 = they do not compress
    sparkplug: bool = False  # published at QoS 0, so that commits are batched
    qos0: bool = False  # plain QoS 0, whose commits are batched for longer on some boards
    retained: bool = False  # each message is saved as its topic's retained value
    waiting: bool = False  # the publishers wait for each PUBACK, so that commits cannot be put off
    mapped: bool = False  # a mapping turns them into Sparkplug
    replayed: bool = False  # a Sparkplug host gets them, so they are stored for its replay window
    has_output: bool = False  # one of the collectors is an output to a database
    shared: bool = True  # store.share_commits; without it, commits are paced in the long run
    btrfs: bool = False  # the data folder is on btrfs, not on ext4 or XFS
    plcs: int = 0  # that the gateway reads
    plcs_ram: int = 0  # which that takes beside the broker
    processor_share: float = 0  # of what the board carries (``processor``)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Sized:
    """The result of sizing a load, in bytes, seconds and messages."""

    messages: int
    per_commit: float
    disk_per_message: float
    disk: float
    written_per_message: float  # for a collector that is away, including the drain
    written_s_away: float  # during the outage
    written_s_online: float
    flash_year: float  # what the flash itself writes
    flash_year_away: float  # with the collectors away all the year,
    flash_year_online: float  # and never
    years: float  # until its endurance is used up, with the history off
    years_with_history: float
    ram: float
    drain_s: float | None  # None = never
    longest_s: float  # outage that the board's disk holds
    default_quota: int  # with the board's disk
    default_s: float  # outage that it holds
    unpaced_s: float  # of an outage, until publishers are paced; all of it with shared commits
    history_s: float  # how far history reaches back in the default quota, while the queues are empty
    history_written_s: float  # what history adds to ``written_s_online``
    quota: int  # the disk limit that the outage needs
    settings: dict[str, object]
    fits: bool


@final
@dataclass(frozen=True, slots=True)
class Costs:
    """The commits, disk space and bytes written per second, while every message is written."""

    commits: float
    used: float
    written: float
    drained: float  # the part of that which is written later, when the rows are deleted
    written_online: float  # with collectors that acknowledge late: most rows are deleted before their flush


def typical_compression(payload: float) -> float:
    """Return a conservative compression ratio for JSON or Sparkplug sensor data."""
    return 3 * math.sqrt(min(4.0, max(1.0, payload / SMALL_PAYLOAD)))


def history_compression(load: Load) -> float:
    """The history groups a minute's messages by topic, which compresses small ones nearly as well as large ones."""
    return max(load.compression, min(math.pow(load.compression, HISTORY_GAIN), typical_compression(math.inf)))


def measured_compression(load: Load, board: Board, stored: float) -> float:
    """Return the compression ratio at which the model's rows take ``stored`` bytes per message."""
    together = messages_per_commit(load, board)
    packed = (together * stored - ROW - TARGET * load.collectors) / (1 + PARITY if together >= 2 else 1) - PACKED_FIXED
    if packed <= 0:  # the broker's commits were larger than the model's
        return min(COMPRESSION_MAX, max(1.0, record_bytes(load) / stored))
    return min(COMPRESSION_MAX, max(1.0, together * record_bytes(load) / packed))


def messages_per_commit(load: Load, board: Board) -> float:
    """The first message starts a delay, and those that arrive meanwhile join its commit."""
    if load.qos0 or (load.sparkplug and load.shared):
        delay_ms = board.plain_qos0_delay_ms or QOS0_DELAY_MS
    elif load.sparkplug:
        delay_ms = QOS0_DELAY_MS
    elif load.shared and not load.waiting:
        delay_ms = HOLD_MS
    else:  # commits follow each other
        interval_ms = board.commit_ms if load.shared else max(board.commit_ms, board.paced_interval_ms)
        return max(load.burst, load.rate * interval_ms / 1000)
    return max(load.burst, math.floor(load.rate * delay_ms / 1000) + 1)


def costs(load: Load, board: Board) -> Costs:
    commits = load.rate / messages_per_commit(load, board)
    row = row_bytes(load, load.rate / commits)
    written = written_bytes(row) + drained_bytes(row) + BTRFS_COMMIT * load.btrfs
    journal = PAGE * journal_pages(row) + FLUSH_SHARE + BTRFS_COMMIT * load.btrfs
    flushes = commits * max(journal_pages(row) / JOURNAL_PAGES, row / PENDING_BYTES)
    queued_s = REPLAY_S if load.replayed else UNACKNOWLEDGED_S
    online = journal + min(1.0, flushes * queued_s) * (written - journal)
    return Costs(
        commits=commits,
        used=commits * disk_bytes(load, load.rate / commits),
        written=commits * written,
        drained=commits * drained_bytes(row),
        written_online=commits * online,
    )


def size(load: Load, board: Board, measured_s: float | None = None) -> Sized:
    """Estimate the disk, RAM and wear of an outage. ``measured_s`` is all that a running gateway writes with its
    collectors online, and replaces that estimate.
    """
    stored = costs(load, board)
    used_s, written_s, together = stored.used, stored.written, load.rate / stored.commits
    fixed = small_commit_bytes(load) / STAMP_S + OUTPUT_BYTES_S * load.has_output
    online = fixed + mapping_bytes_s(load) + (stored.written_online if is_always_written(load) else ids_bytes_s(load))
    history_bytes_s = load.rate * record_bytes(load) / history_compression(load)
    history_written_s = history_bytes_s + HISTORY_SYNC_BYTES_S
    if measured_s:
        share = measured_s / (online + history_written_s)
        history_written_s *= min(share, 1)
        online = measured_s - history_written_s
    away = written_s + fixed + mapping_bytes_s(load)
    away_share = min(1.0, load.away_days / 365)
    year = YEAR_S * (away_share * away + (1 - away_share) * online)
    unpaced_s: float = load.outage_s
    if not load.shared:
        unpaced = costs(replace(load, shared=True, waiting=True), board)
        unpaced_s = min(unpaced_s, board.lifetime_bytes * RESERVE_SHARE / unpaced.written)
        used_s = max(used_s, unpaced.used)
    disk = used_s * load.outage_s
    budget = disk * ROOM + 4 * MIB
    quota_mib = max(64, math.ceil(budget / MIB))
    default_quota = default_limit(board.disk_bytes, board.ram_bytes)
    larger_limit = {"store.max_bytes": f"{quota_mib}MiB"} if quota_mib * MIB > default_quota else {}
    spare = load.drain - load.rate
    flash = year * board.amplification
    flash_of_history = YEAR_S * history_written_s * board.amplification
    has_ram = ram_bytes(load, together) + load.plcs_ram <= board.ram_bytes * 0.6
    return Sized(
        messages=math.ceil(load.rate * load.outage_s),
        per_commit=together,
        disk_per_message=used_s / load.rate,
        disk=disk,
        written_per_message=written_s / load.rate,
        written_s_away=away - stored.drained,
        written_s_online=online,
        flash_year=flash,
        flash_year_away=YEAR_S * away * board.amplification,
        flash_year_online=YEAR_S * online * board.amplification,
        years=board.endurance_bytes / flash,
        years_with_history=board.endurance_bytes / (flash + flash_of_history),
        ram=ram_bytes(load, together),
        drain_s=load.rate * load.outage_s / spare if spare > 0 else None,
        longest_s=(board.disk_bytes / ROOM) / used_s,
        default_quota=default_quota,
        default_s=default_quota / used_s,
        unpaced_s=unpaced_s,
        history_s=default_quota / history_bytes_s,
        history_written_s=history_written_s,
        quota=quota_mib * MIB,
        settings={
            **larger_limit,
            "mqtt.max_waiting_bytes": f"{board.ram_bytes // 8 // MIB}MiB",
        },
        fits=budget <= board.disk_bytes and has_ram and load.processor_share <= 1,
    )


def is_always_written(load: Load) -> bool:
    """Tell whether the messages are committed even while all destinations are online."""
    if load.retained or load.replayed or not load.prompt:
        return True
    if load.shared:  # only receivers that are faster than the disk would spare a waiting publisher its commits
        return load.waiting and not load.sparkplug and not load.qos0
    return load.mapped or (load.sparkplug and load.collectors > 1)


def mapping_bytes_s(load: Load) -> float:
    """Return the write rate of saving each device's last values, and of the two small commits that follow."""
    if not load.mapped:
        return 0
    devices = min(load.connections, load.rate * MAPPING_SAVE_S)
    return (written_bytes(devices * record_bytes(load)) + 2 * small_commit_bytes(load)) / MAPPING_SAVE_S


def small_commit_bytes(load: Load) -> float:
    """Return the bytes written for a commit without messages."""
    return FRAME + JOURNAL + BTRFS_COMMIT * load.btrfs


def row_bytes(load: Load, together: float) -> float:
    """Return the row size of a commit with ``together`` messages."""
    records = together * record_bytes(load)
    if records >= PACKED_MIN:
        packed = PACKED_FIXED + records / load.compression
        records = min(records, packed * (1 + PARITY) if together >= 2 else packed)
    return ROW + TARGET * load.collectors + records


def disk_bytes(load: Load, together: float) -> float:
    """Return the disk space to plan for a commit. Pages fill in steps, but this always grows with the payload."""
    records = together * record_bytes(load)
    row = max(row_bytes(load, together), ROW + TARGET * load.collectors + min(records, PACKED_MIN))

    def taken(factor: float) -> float:
        leaf, pages = pages_of(row * factor)
        return leaf + pages * PAGE

    return max(taken(1), sum(map(taken, SPREAD)) / len(SPREAD)) + MARGIN * records + DICTIONARY


def record_bytes(load: Load) -> float:
    lengths = (1 if load.payload >= 128 else 0) + (1 if load.payload >= 16_384 else 0)
    return RECORD + lengths + load.topic + load.payload


def pages_of(row: float) -> tuple[float, int]:
    """Return a row's bytes in its leaf page and its number of overflow pages."""
    local, pages = row, 0
    if row > LOCAL_MAX:
        local = LOCAL_MIN + (row - LOCAL_MIN) % OVERFLOW
        local = LOCAL_MIN if local > LOCAL_MAX else local
        pages = math.ceil((row - local) / OVERFLOW)
    cell = local + CELL + (4 if pages else 0)
    return PAGE / max(1, LEAF // cell), pages


def journal_pages(row: float) -> float:
    return sum(math.ceil((row * factor + RECORD_HEAD) / PAGE) for factor in SPREAD) / len(SPREAD)


def written_bytes(row: float) -> float:
    """Return the bytes written for a commit with a row of this size."""
    leaf, pages = pages_of(row)
    return PAGE * journal_pages(row) + (leaf + pages * PAGE) * (1 + FRAME / PAGE) + FLUSH_SHARE


def drained_bytes(row: float) -> float:
    """Return the bytes written to delete a row of this size."""
    leaf, pages = pages_of(row)
    return DRAINED_LEAF * leaf + DRAINED_OVERFLOW * pages * PAGE


def ids_bytes_s(load: Load) -> float:
    """Return the write rate of reserving blocks of packet ids. Collectors of the same messages share these commits."""
    ids = IDS_PER_COMMIT
    while ids < IDS_PER_COMMIT_MAX and ids < load.rate * ID_RUSH_S:
        ids *= 2
    return load.rate / ids * small_commit_bytes(load)


def ram_bytes(load: Load, together: float) -> float:
    """Return the process's RAM use at the end of the outage and during the drain."""
    bytes_s = load.rate * (record_bytes(load) + ROW / together)
    smallest = load.outage_s / min(SEGMENT_S, SEGMENT_BYTES / bytes_s) if bytes_s else 0
    growing = min(smallest, SCALE_SEGMENTS * SCALE_MAX**2 / 2)
    segments = min(growing, math.sqrt(2 * SCALE_SEGMENTS * growing)) + (smallest - growing) / SCALE_MAX
    queues = 0.5 + 0.5 * load.collectors  # a segment is there once, its entries for each
    return (
        BASE_RAM
        + CONNECTION_RAM * load.connections
        + SESSION_RAM * load.collectors
        + segments * SEGMENT_RAM * queues
        + WINDOW_RAM * load.collectors
    )
