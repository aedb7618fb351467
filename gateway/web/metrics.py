"""Convert a broker report to Prometheus metrics (docs/reference/metrics.md).

Counters start at zero with each broker process. A crash can lose some stored counts, and Prometheus would read a small
decrease as a reset.
"""

import functools
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple, final

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics_core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    InfoMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from gateway.common.status.broker import Report
from gateway.common.status.drop_reasons import DROP_REASONS
from gateway.common.status.health import VERDICTS, Health
from gateway.common.status.inputs import CONNECTED, Delivery
from gateway.common.status.pair import PROTECTED
from gateway.common.status.uplinks import UPLINK_UP

type _Record = Mapping[str, Any]
type _Labelled = Mapping[tuple[str, ...], _Record]  # by the values of their labels

PREFIX: Final = "forebay_"
ACKS: Final = ("puback", "pubrec", "pubrel", "pubcomp")

# name, help, label, and for each of its values the ledger's counter
COUNTERS: Final = (
    ("messages_received", "Messages published to the broker.", "qos", {q: f"received_qos{q}" for q in "012"}),
    ("messages_sent", "Messages delivered, including retransmissions.", "qos", {q: f"sent_qos{q}" for q in "012"}),
    ("message_received_bytes", "Payload bytes received.", "qos", {q: f"received_bytes_qos{q}" for q in "012"}),
    ("message_sent_bytes", "Payload bytes delivered.", "qos", {q: f"sent_bytes_qos{q}" for q in "012"}),
    ("messages_unmatched", "Messages received that matched no subscription.", "", {"": "no_subscriber"}),
    ("ties_guessed", "Values that may have doubled a row.", "", {"": "ties_guessed"}),
    ("timestamps_omitted", "Messages sent without their configured arrival time.", "", {"": "timestamps_omitted"}),
    ("values_unconverted", "Messages sent whole instead of as values.", "", {"": "values_unconverted"}),
    ("device_times_rejected", "Device times replaced by the arrival time.", "", {"": "device_times_rejected"}),
    ("messages_doubtful", "QoS 2 messages discarded by packet id that may be new.", "", {"": "qos2_doubtful"}),
    ("acknowledgements_received", "Acknowledgements from clients.", "type", {t: f"{t}_received" for t in ACKS}),
    ("acknowledgements_sent", "Acknowledgements to clients.", "type", {t: f"{t}_sent" for t in ACKS}),
    ("packets_received", "MQTT packets received.", "", {"": "packets_received"}),
    ("packets_sent", "MQTT packets sent.", "", {"": "packets_sent"}),
    ("network_received_bytes", "Bytes received, excluding TLS overhead.", "", {"": "bytes_received"}),
    ("network_sent_bytes", "Bytes sent, excluding TLS overhead.", "", {"": "bytes_sent"}),
    ("connections_accepted", "CONNECT packets accepted.", "", {"": "connections"}),
    ("connections_refused", "CONNECT packets refused.", "", {"": "connections_refused"}),
    ("takeovers", "Connections closed by a session takeover.", "", {"": "takeovers"}),
)


class Figure(NamedTuple):
    """A metric that is a number of a status record. It is a gauge, unless ``_counter`` makes it."""

    name: str
    help: str
    path: str  # the keys that lead to it, with dots between them
    divisor: int = 1
    kind: type[GaugeMetricFamily | CounterMetricFamily] = GaugeMetricFamily


_counter: Final = functools.partial(Figure, kind=CounterMetricFamily)

GAUGES: Final = (
    Figure("connections", "Open connections.", "connections"),
    Figure("subscriptions", "Subscriptions of all sessions.", "subscriptions"),
    Figure("retained_messages", "Retained messages.", "retained"),
    Figure("queue_messages", "Queued messages.", "queue.messages"),
    Figure("queue_bytes", "Size of queued messages.", "queue.bytes"),
    Figure("queue_oldest_seconds", "Age of the oldest pending message.", "queue.oldest_ms", 1000),
    Figure("inflight_messages", "Messages sent and not acknowledged yet.", "inflight"),
    Figure("slow_client_bytes", "RAM held for clients that read slowly.", "waiting_bytes"),
    Figure("publishers_held_back", "Publishers paused by backpressure.", "parked"),
    Figure("delayed_messages", "Pending delayed messages.", "delayed.messages"),
    Figure("delayed_bytes", "Size of pending delayed messages.", "delayed.bytes"),
    Figure("drain_sessions", "Connected sessions that are draining a backlog.", "drain.sessions"),
    Figure("drain_messages_per_second", "Total rate at which backlogs are draining.", "drain.messages_s"),
    Figure("drain_eta_seconds", "Time until all draining queues are empty; absent while unknown.", "drain.eta_s"),
    Figure("store_used_bytes", "Disk space used by the message store.", "store.used_bytes"),
    Figure("store_limit_bytes", "Disk quota of the message store.", "store.max_bytes"),
    Figure("store_file_bytes", "Size of the store's files.", "store.file_bytes"),
    Figure("store_free_bytes", "Space left on the file system.", "store.free_bytes"),
    Figure("store_kept_bytes", "Delivered messages in the retained log.", "store.kept_bytes"),
    Figure("store_segments", "Segments of the log.", "store.segments"),
    Figure("store_full", "1 while the disk quota is reached.", "store.full"),
    Figure("store_evicting", "1 while a full store evicts without backpressure.", "store.evicting"),
    Figure("store_full_in_seconds", "Time until the quota is reached; absent while unknown.", "store.full_in_s"),
    Figure("store_lasts_seconds", "Time until the quota is reached if nothing were collected.", "store.lasts_s"),
    Figure("store_read_errors", "1 while reads of the log fail.", "store.read_errors"),
    Figure("store_unreadable_messages", "Messages in unreadable ranges of the log.", "store.unreadable_messages"),
    Figure("ledger_exact", "0 if totals may be incomplete after an unclean shutdown.", "exact"),
    Figure("clock_synchronised", "1 while the system clock is synchronised.", "clock.synchronised"),
    Figure("clock_gateway_seconds", "Monotonic gateway time, used for message expiry.", "clock.gateway_ms", 1000),
    Figure("uptime_seconds", "Time since the broker started.", "uptime_s"),
)

# of each listed session
SESSION_GAUGES: Final = (
    Figure("session_queue_messages", "Messages queued for the session.", "queue_messages"),
    Figure("session_queue_bytes", "Size of the session's queue.", "queue_bytes"),
    Figure("session_oldest_seconds", "Age of the session's oldest pending message.", "oldest_ms", 1000),
    Figure("session_inflight_messages", "Unacknowledged messages sent to the session.", "inflight"),
    Figure("session_connected", "1 while the session's client is connected.", "connected"),
    Figure("session_drain_eta_seconds", "Time until the queue is empty; absent while unknown.", "eta_s"),
)

WEAR_GAUGES: Final = (
    Figure("disk_written_bytes_per_day", "Average daily disk writes over recent days.", "day_bytes"),
    Figure("disk_life_left_ratio", "Remaining disk endurance, from 0 to 1.", "life_left"),
    Figure("disk_life_left_years", "Remaining disk life at the recent write rate.", "years_left"),
    Figure("disk_spares_low", "1 when most of the disk's spare blocks are used.", "spares_low"),
)
PACING_GAUGES: Final = (
    Figure("store_paced", "1 while commits are spaced because the wear allowance is spent.", "paced"),
    Figure("store_wear_allowance_bytes", "Wear allowance that is left for steady traffic.", "allowance_bytes"),
    Figure("store_wear_reserve_bytes", "Wear allowance that is reserved for outages.", "reserve_bytes"),
    Figure(
        "disk_expected_life_seconds", "Remaining rated disk life at the write rate of the last ten minutes.", "life_s"
    ),
)


INPUT_METRICS: Final = (
    Figure("up", "1 while the input reads its PLC.", "up"),
    Figure("failed_tags", "Tags that cannot be read.", "failed_tags"),
    _counter("values", "Values that the input has published.", "values"),
    _counter("gaps", "Gaps that the input has recorded.", "gaps"),
)
INPUT_DELIVERY_METRICS: Final = (
    _counter("ordered_values", "Values that the input was to read.", "ordered"),
    _counter("good_values", "Values read with good quality.", "good"),
    Figure("shortfall", "1 while too few values are good.", "shortfall"),
    Figure("interval_seconds", "The achieved interval.", "interval_ms", 1000),
    _counter("requests", "Requests for values.", "requests"),
    _counter("timeouts", "Requests without an answer.", "timeouts"),
    _counter("damaged_frames", "Damaged answers.", "damaged_frames"),
)
OUTPUT_METRICS: Final = (
    Figure("up", "1 while the output's database accepts writes.", "up"),
    Figure("dead_letters", "Messages with refused values.", "dead_letters"),
    _counter("values", "Values that the output has stored.", "values"),
)
UPLINK_GAUGES: Final = (
    Figure("uplink_up", "1 while the uplink is connected and forwards.", "up"),
    Figure("uplink_queue_messages", "Messages queued for the uplink.", "queue_messages"),
    Figure("uplink_queue_bytes", "Size of the uplink's queue.", "queue_bytes"),
    Figure("uplink_oldest_seconds", "Age of the uplink's oldest pending message.", "oldest_ms", 1000),
    Figure("uplink_inflight_messages", "Sent upstream and not acknowledged yet.", "inflight"),
    Figure("uplink_dead_letters", "Rejected messages in the uplink's dead-letter queue.", "dead_letters"),
    Figure("uplink_no_progress_seconds", "Time for which the uplink has made no progress.", "no_progress_s"),
    Figure(
        "uplink_possible_duplicates", "QoS 2 messages repeated because of a session in doubt.", "possible_duplicates"
    ),
    Figure("uplink_messages_per_second", "Forwarding rate of the uplink.", "rate_s"),
    Figure("uplink_drain_eta_seconds", "Time until the queue is empty; absent while unknown.", "eta_s"),
)


REPLAY_UP: Final = ("live", "replaying")
REPLAY_METRICS: Final = (
    Figure("up", "1 while the Sparkplug host can receive.", "up"),
    Figure("nodes_live", "Edge nodes whose live values reach the host.", "nodes_live"),
    Figure("nodes_failing", "Edge nodes whose upstream connection fails.", "nodes_failing"),
    Figure("backlog_messages", "Estimated messages of history that are not sent yet.", "backlog"),
    Figure("history_age_seconds", "Age of the history that is being sent.", "history_age_s"),
    Figure("dead_letters", "Messages in the replay's dead-letter queue.", "dead_letters"),
    _counter("live_messages", "Data messages sent live.", "sent_live"),
    _counter("history_messages", "Data messages sent as history, repeats included.", "sent_history"),
    _counter("unrepeated_messages", "Messages that the host may have missed for good.", "unrepeated"),
    _counter("refused_messages", "Messages that could not be forwarded in full.", "refused"),
    _counter("commands_dropped", "Commands that could not be delivered at once.", "commands_dropped"),
)

DECODED_METRICS: Final = (
    Figure("up", "1 while Sparkplug messages are being decoded.", "up"),
    Figure("queued_messages", "Sparkplug messages in the decoder's queue.", "queued"),
    Figure("dead_letters", "Messages in the decoder's dead-letter queue.", "dead_letters"),
    _counter("published_messages", "JSON messages published.", "published"),
    _counter("refused_messages", "Sparkplug messages that could not be decoded in full.", "refused"),
)

MAPPING_METRICS: Final = (
    Figure("up", "1 while plain messages are being mapped to Sparkplug.", "up"),
    Figure("queued_messages", "Messages that wait to be mapped.", "queued"),
    Figure("dead_letters", "Messages in the dead-letter queue of the mappings.", "dead_letters"),
    _counter("mapped_messages", "Messages mapped in full.", "mapped"),
    _counter("refused_messages", "Messages that could not be mapped in full.", "refused"),
)

NODE_COUNTERS: Final[tuple[tuple[str, str, Literal["seq_gaps", "rebirths_asked", "rebirths_answered"]], ...]] = (
    ("sparkplug_sequence_gaps", "Sequence gaps that were never filled.", "seq_gaps"),
    ("sparkplug_rebirths_asked", "Rebirth requests sent.", "rebirths_asked"),
    ("sparkplug_rebirths_answered", "Rebirth requests answered.", "rebirths_answered"),
)

ENGINE_UP: Final = Figure("engine_up", "1 while the engine stores and delivers messages.", "up")
ENGINE_GAUGES: Final = (
    Figure("engine_waiting_messages", "Messages queued locally for the engine.", "waiting"),
    Figure("engine_waiting_bytes", "Size of the messages queued for the engine.", "waiting_bytes"),
    Figure("engine_inflight_messages", "Unacknowledged messages sent to the engine.", "in_flight"),
    Figure("engine_log_messages", "Messages stored in the engine.", "log.messages"),
    Figure("engine_log_bytes", "Size of the messages stored in the engine.", "log.bytes"),
)


@final
class Exposition(Collector):
    """One report as metric families."""

    def __init__(self, report: Report, sessions: int, health: Health | None = None) -> None:
        self._health = health
        self._report = report
        self._status = report["status"]
        self._rows = report["sessions"][:sessions]
        self._most = sessions

    def collect(self) -> Iterator[Metric]:
        status = self._status
        build = {"version": status["version"], "compiled": str(status["compiled"]).lower()}
        yield InfoMetricFamily(PREFIX + "build", "Version and build type.", value=build)
        if self._health is not None:
            family = GaugeMetricFamily(PREFIX + "health", "1 for the present health verdict.", labels=["verdict"])
            for verdict in VERDICTS:
                family.add_metric([verdict], verdict == self._health["verdict"])
            yield family
        yield from self._counters()
        yield from _of_record(GAUGES, status)
        yield from self._sessions()
        yield from self._inputs()
        yield from self._outputs()
        yield from self._uplinks()
        yield from self._replays()
        yield from self._services()
        yield from self._engine()
        yield from self._store()
        yield from self._disk()
        yield from self._pair()
        yield self._certificates()
        for name, help, found in (
            ("safe_mode", "1 in safe mode, which pauses uplinks after repeated crashes.", status["safe_mode"]),
            ("read_only", "1 while the disk has been unwritable since startup.", status["read_only"]),
        ):
            yield GaugeMetricFamily(PREFIX + name, help, value=bool(found))
        yield from self._sparkplug()

    def _certificates(self) -> Metric:
        help = "Unix time at which a certificate, CA file or revocation list expires."
        family = GaugeMetricFamily(PREFIX + "certificate_expiry_timestamp_seconds", help, labels=["certificate"])
        for row in self._status.get("certificates", ()):
            family.add_metric([row["name"]], row["not_after"])
        return family

    def _counters(self) -> Iterator[Metric]:
        now, before = self._status["counters"], self._report["before"]["counters"]
        for name, help, label, sources in COUNTERS:
            family = CounterMetricFamily(PREFIX + name, help, labels=[label] if label else [])
            for value, source in sources.items():
                family.add_metric([value] if label else [], now[source] - before.get(source, 0))
            yield family
        drops, dropped_before = self._status["drops"], self._report["before"]["drops"]
        family = CounterMetricFamily(PREFIX + "messages_dropped", "Messages dropped.", labels=["reason"])
        for reason in sorted({*DROP_REASONS, *drops}):
            family.add_metric([reason], drops.get(reason, 0) - dropped_before.get(reason, 0))
        yield family

    def _sessions(self) -> Iterator[Metric]:
        sessions, rows = self._status["sessions"], self._rows
        family = GaugeMetricFamily(PREFIX + "sessions", "Sessions by connection state.", labels=["state"])
        family.add_metric(["connected"], sessions["connected"])
        family.add_metric(["away"], sessions["total"] - sessions["connected"])
        yield family
        yield GaugeMetricFamily(PREFIX + "sessions_persistent", "Persistent sessions.", value=sessions["persistent"])
        by_id: _Labelled = {(row["client_id"],): row for row in rows}
        yield from _of_records(SESSION_GAUGES, ["client_id"], by_id)
        yield _dropped("session", "client_id", {row["client_id"]: row["drops"] for row in rows})

    def _inputs(self) -> Iterator[Metric]:
        rows = self._status.get("inputs", [])
        if rows:
            yield from _of_records(INPUT_METRICS, ["input"], _by_name(rows, [CONNECTED]), "input_")
        deliveries: _Labelled = {(row["name"],): _in_numbers(row["delivery"]) for row in rows if "delivery" in row}
        if deliveries:
            yield from _of_records(INPUT_DELIVERY_METRICS, ["input"], deliveries, "input_")

    def _outputs(self) -> Iterator[Metric]:
        if rows := self._status.get("outputs"):
            yield from _of_records(OUTPUT_METRICS, ["output"], _by_name(rows, [CONNECTED]), "output_")

    def _uplinks(self) -> Iterator[Metric]:
        rows = self._status["uplinks"]
        yield from _of_records(UPLINK_GAUGES, ["uplink"], _by_name(rows, UPLINK_UP))
        yield _dropped("uplink", "uplink", {row["name"]: row.get("drops", {}) for row in rows})

    def _replays(self) -> Iterator[Metric]:
        """Yield the metrics of the Sparkplug replays, if any.

        The uplink label is empty for a directly connected host.
        """
        if rows := self._status.get("replays"):
            by_ends: _Labelled = {
                (row["uplink"] or "", row["primary_host"] or ""): _with_up(row, REPLAY_UP) for row in rows
            }
            yield from _of_records(REPLAY_METRICS, ["uplink", "primary_host"], by_ends, "sparkplug_replay_")

    def _services(self) -> Iterator[Metric]:
        if decoded := self._status.get("decoded"):
            yield from _of_record(DECODED_METRICS, _with_up(decoded, ["running"]), "sparkplug_decoded_")
        if mapping := self._status.get("mapping"):
            yield from _of_record(MAPPING_METRICS, _with_up(mapping, ["running"]), "sparkplug_mapping_")

    def _engine(self) -> Iterator[Metric]:
        """Yield the metrics of an external log engine, if any."""
        row = self._status["engine"]
        if "state" not in row:
            return
        yield from _of_records([ENGINE_UP], ["engine"], _by_name([row], ["up"]))
        yield from _of_record(ENGINE_GAUGES, row)
        lag = GaugeMetricFamily(
            PREFIX + "engine_application_lag_messages",
            "Messages that the application has not acknowledged yet.",
            labels=["client_id"],
        )
        for application in row["applications"][: self._most]:
            if application["lag"] is not None:
                lag.add_metric([application["client_id"]], application["lag"])
        yield lag

    def _store(self) -> Iterator[Metric]:
        store, times = self._status["store"], self._report["commit_ms"]
        yield GaugeMetricFamily(PREFIX + "store_up", "0 while disk writes are failing.", value=not store["error"])
        for name, help, value in (
            ("store_commits", "Commits to disk.", store["commits"]),
            ("store_failed_commits", "Commits that failed and were retried.", store["failed_commits"]),
            ("store_written_bytes", "Bytes written to disk by the store.", store["bytes_written"]),
            ("store_damaged_segments", "Segments that could not be read.", store["damaged"]),
        ):
            yield CounterMetricFamily(PREFIX + name, help, value=value)
        below, buckets = 0, []
        for bound, count in zip([*times["bounds"], None], times["counts"], strict=True):
            below += count
            buckets.append(("+Inf" if bound is None else str(bound / 1000), below))
        yield HistogramMetricFamily(
            PREFIX + "store_commit_duration_seconds",
            "Commit duration, including the flush to disk.",
            buckets=buckets,
            sum_value=times["sum"] / 1000,
        )

    def _disk(self) -> Iterator[Metric]:
        status, wear = self._status, self._status["wear"]
        machine = {"board": status["board"], "disk": wear["disk"] or "", "storage": wear["storage"] or ""}
        yield InfoMetricFamily(PREFIX + "machine", "Board and storage device.", value=machine)
        # over all runs: what was written to a disk is written
        yield CounterMetricFamily(
            PREFIX + "disk_written_bytes", "Bytes written to the data disk by all processes.", value=wear["total_bytes"]
        )
        yield from _of_record(PACING_GAUGES, status["store"].get("pacing", {}))
        yield from _of_record(WEAR_GAUGES, wear)

    def _pair(self) -> Iterator[Metric]:
        if pair := self._status.get("pair"):
            help = "1 while either box of a standby pair may fail. Absent on a single gateway."
            yield GaugeMetricFamily(PREFIX + "pair_protected", help, value=int(pair["state"] == PROTECTED))

    def _sparkplug(self) -> Iterator[Metric]:
        totals, before = self._report["sparkplug"], self._report["before"]["sparkplug"]
        nodes = GaugeMetricFamily(PREFIX + "sparkplug_nodes", "Sparkplug edge nodes.", labels=["state"])
        nodes.add_metric(["online"], totals["online"])
        nodes.add_metric(["away"], totals["nodes"] - totals["online"])
        yield nodes
        for name, help, key in NODE_COUNTERS:
            yield CounterMetricFamily(PREFIX + name, help, value=totals[key] - before[key])


def encode(report: Report, accept: str, sessions: int, health: Health | None = None) -> tuple[bytes, str]:
    """Return the metrics text and its content type, in the format that the ``accept`` header asks for.

    At most ``sessions`` sessions get their own gauges. Both the broker process and this one are measured.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(Exposition(report, sessions, health))
    ProcessCollector(namespace=PREFIX.rstrip("_"), pid=lambda: report["pid"], registry=registry)
    ProcessCollector(namespace=PREFIX + "web", pid=os.getpid, registry=registry)
    encoder, content_type = choose_encoder(accept)
    return encoder(registry), content_type


def _of_record(table: Iterable[Figure], record: _Record, stem: str = "") -> Iterator[Metric]:
    """Yield the figures that the record has. ``stem`` begins their names."""
    for figure in table:
        if (value := _at(record, figure.path)) is not None:
            yield figure.kind(PREFIX + stem + figure.name, figure.help, value=value / figure.divisor)


def _of_records(table: Iterable[Figure], labels: Sequence[str], records: _Labelled, stem: str = "") -> Iterator[Metric]:
    """Yield each figure, with a sample for each record that has it."""
    for figure in table:
        family = figure.kind(PREFIX + stem + figure.name, figure.help, labels=labels)
        for label_values, record in records.items():
            if (value := _at(record, figure.path)) is not None:
                family.add_metric(label_values, value / figure.divisor)
        yield family


def _by_name(rows: Iterable[_Record], up_states: Sequence[str]) -> _Labelled:
    return {(row["name"],): _with_up(row, up_states) for row in rows}


def _with_up(row: _Record, up_states: Sequence[str]) -> _Record:
    return {**row, "up": row["state"] in up_states}


def _in_numbers(delivery: Delivery) -> _Record:
    return {**delivery, "shortfall": bool(delivery["shortfall"]), "interval_ms": delivery["interval_ms"] or 0}


def _dropped(owner: str, label: str, drops: Mapping[str, Mapping[str, int]]) -> Metric:
    """``drops`` has the counts of each session or uplink, by reason."""
    help = f"Messages dropped over the {owner}'s lifetime."
    family = CounterMetricFamily(f"{PREFIX}{owner}_dropped", help, labels=[label, "reason"])
    for name, counts in drops.items():
        for reason, count in sorted(counts.items()):
            family.add_metric([name, reason], count)
    return family


def _at(record: Mapping[str, object], path: str) -> float | None:
    """Return the number at a dotted path, or None if it is absent. A test checks the paths against the status record
    types.
    """
    value: Any = record
    for key in path.split("."):
        if (value := value.get(key)) is None:
            return None
    return float(value)
