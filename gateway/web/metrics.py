"""Convert a broker report to Prometheus metrics (docs/reference/metrics.md).

Counters start at zero with each broker process. A crash can lose some stored counts, and Prometheus would read a small
decrease as a reset.
"""

import os
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, Generic, Literal, NamedTuple, TypeVar, final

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
from gateway.common.status.inputs import CONNECTED, Delivery, InputStatus
from gateway.common.status.outputs import OutputStatus
from gateway.common.status.pair import PROTECTED
from gateway.common.status.sparkplug import DecodedStatus, MappingStatus
from gateway.common.status.uplinks import UPLINK_UP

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

# name, help, where it stands in the status, and what it is divided by
GAUGES: Final = (
    ("connections", "Open connections.", "connections", 1),
    ("subscriptions", "Subscriptions of all sessions.", "subscriptions", 1),
    ("retained_messages", "Retained messages.", "retained", 1),
    ("queue_messages", "Queued messages.", "queue.messages", 1),
    ("queue_bytes", "Size of queued messages.", "queue.bytes", 1),
    ("queue_oldest_seconds", "Age of the oldest pending message.", "queue.oldest_ms", 1000),
    ("inflight_messages", "Messages sent and not acknowledged yet.", "inflight", 1),
    ("slow_client_bytes", "RAM held for clients that read slowly.", "waiting_bytes", 1),
    ("publishers_held_back", "Publishers paused by backpressure.", "parked", 1),
    ("delayed_messages", "Pending delayed messages.", "delayed.messages", 1),
    ("delayed_bytes", "Size of pending delayed messages.", "delayed.bytes", 1),
    ("drain_sessions", "Connected sessions that are draining a backlog.", "drain.sessions", 1),
    ("drain_messages_per_second", "Total rate at which backlogs are draining.", "drain.messages_s", 1),
    ("drain_eta_seconds", "Time until all draining queues are empty; absent while unknown.", "drain.eta_s", 1),
    ("store_used_bytes", "Disk space used by the message store.", "store.used_bytes", 1),
    ("store_limit_bytes", "Disk quota of the message store.", "store.max_bytes", 1),
    ("store_file_bytes", "Size of the store's files.", "store.file_bytes", 1),
    ("store_free_bytes", "Space left on the file system.", "store.free_bytes", 1),
    ("store_kept_bytes", "Delivered messages in the retained log.", "store.kept_bytes", 1),
    ("store_segments", "Segments of the log.", "store.segments", 1),
    ("store_full", "1 while the disk quota is reached.", "store.full", 1),
    ("store_evicting", "1 while a full store evicts without backpressure.", "store.evicting", 1),
    ("store_full_in_seconds", "Time until the quota is reached; absent while unknown.", "store.full_in_s", 1),
    ("store_lasts_seconds", "Time until the quota is reached if nothing were collected.", "store.lasts_s", 1),
    ("store_read_errors", "1 while reads of the log fail.", "store.read_errors", 1),
    ("store_unreadable_messages", "Messages in unreadable ranges of the log.", "store.unreadable_messages", 1),
    ("ledger_exact", "0 if totals may be incomplete after an unclean shutdown.", "exact", 1),
    ("clock_synchronised", "1 while the system clock is synchronised.", "clock.synchronised", 1),
    ("clock_gateway_seconds", "Monotonic gateway time, used for message expiry.", "clock.gateway_ms", 1000),
    ("uptime_seconds", "Time since the broker started.", "uptime_s", 1),
)

# of each listed session
SESSION_GAUGES: Final = (
    ("session_queue_messages", "Messages queued for the session.", "queue_messages", 1),
    ("session_queue_bytes", "Size of the session's queue.", "queue_bytes", 1),
    ("session_oldest_seconds", "Age of the session's oldest pending message.", "oldest_ms", 1000),
    ("session_inflight_messages", "Unacknowledged messages sent to the session.", "inflight", 1),
    ("session_connected", "1 while the session's client is connected.", "connected", 1),
    ("session_drain_eta_seconds", "Time until the queue is empty; absent while unknown.", "eta_s", 1),
)

WEAR_GAUGES: Final = (
    ("disk_written_bytes_per_day", "Average daily disk writes over recent days.", "day_bytes"),
    ("disk_life_left_ratio", "Remaining disk endurance, from 0 to 1.", "life_left"),
    ("disk_life_left_years", "Remaining disk life at the recent write rate.", "years_left"),
    ("disk_spares_low", "1 when most of the disk's spare blocks are used.", "spares_low"),
)
PACING_GAUGES: Final = (
    ("store_paced", "1 while commits are spaced because the wear allowance is spent.", "paced"),
    ("store_wear_allowance_bytes", "Wear allowance that is left for steady traffic.", "allowance_bytes"),
    ("store_wear_reserve_bytes", "Wear allowance that is reserved for outages.", "reserve_bytes"),
    ("disk_expected_life_seconds", "Remaining rated disk life at the write rate of the last ten minutes.", "life_s"),
)
_Row = TypeVar("_Row")


class _Computed(NamedTuple, Generic[_Row]):
    kind: type[GaugeMetricFamily | CounterMetricFamily]
    name: str
    help: str
    value_of: Callable[[_Row], float]


class _Copied(NamedTuple):
    kind: type[GaugeMetricFamily | CounterMetricFamily]
    name: str
    help: str
    key: str  # of the status record


INPUT_METRICS: Final[tuple[_Computed[InputStatus], ...]] = (
    _Computed(GaugeMetricFamily, "up", "1 while the input reads its PLC.", lambda row: row["state"] == CONNECTED),
    _Computed(GaugeMetricFamily, "failed_tags", "Tags that cannot be read.", lambda row: row["failed_tags"]),
    _Computed(CounterMetricFamily, "values", "Values that the input has published.", lambda row: row["values"]),
    _Computed(CounterMetricFamily, "gaps", "Gaps that the input has recorded.", lambda row: row["gaps"]),
)
INPUT_DELIVERY_METRICS: Final[tuple[_Computed[Delivery], ...]] = (
    _Computed(CounterMetricFamily, "ordered_values", "Values that the input was to read.", lambda row: row["ordered"]),
    _Computed(CounterMetricFamily, "good_values", "Values read with good quality.", lambda row: row["good"]),
    _Computed(GaugeMetricFamily, "shortfall", "1 while too few values are good.", lambda row: bool(row["shortfall"])),
    _Computed(
        GaugeMetricFamily, "interval_seconds", "The achieved interval.", lambda row: (row["interval_ms"] or 0) / 1000
    ),
    _Computed(CounterMetricFamily, "requests", "Requests for values.", lambda row: row["requests"]),
    _Computed(CounterMetricFamily, "timeouts", "Requests without an answer.", lambda row: row["timeouts"]),
    _Computed(CounterMetricFamily, "damaged_frames", "Damaged answers.", lambda row: row["damaged_frames"]),
)
OUTPUT_METRICS: Final[tuple[_Computed[OutputStatus], ...]] = (
    _Computed(
        GaugeMetricFamily, "up", "1 while the output's database accepts writes.", lambda row: row["state"] == CONNECTED
    ),
    _Computed(GaugeMetricFamily, "dead_letters", "Messages with refused values.", lambda row: row["dead_letters"]),
    _Computed(CounterMetricFamily, "values", "Values that the output has stored.", lambda row: row["values"]),
)
UPLINK_GAUGES: Final = (
    ("uplink_queue_messages", "Messages queued for the uplink.", "queue_messages", 1),
    ("uplink_queue_bytes", "Size of the uplink's queue.", "queue_bytes", 1),
    ("uplink_oldest_seconds", "Age of the uplink's oldest pending message.", "oldest_ms", 1000),
    ("uplink_inflight_messages", "Sent upstream and not acknowledged yet.", "inflight", 1),
    ("uplink_dead_letters", "Rejected messages in the uplink's dead-letter queue.", "dead_letters", 1),
    ("uplink_no_progress_seconds", "Time for which the uplink has made no progress.", "no_progress_s", 1),
    ("uplink_possible_duplicates", "QoS 2 messages repeated because of a session in doubt.", "possible_duplicates", 1),
    ("uplink_messages_per_second", "Forwarding rate of the uplink.", "rate_s", 1),
    ("uplink_drain_eta_seconds", "Time until the queue is empty; absent while unknown.", "eta_s", 1),
)


REPLAY_UP: Final = ("live", "replaying")
REPLAY_METRICS: Final = (
    _Copied(GaugeMetricFamily, "up", "1 while the Sparkplug host can receive.", "up"),
    _Copied(GaugeMetricFamily, "nodes_live", "Edge nodes whose live values reach the host.", "nodes_live"),
    _Copied(GaugeMetricFamily, "nodes_failing", "Edge nodes whose upstream connection fails.", "nodes_failing"),
    _Copied(GaugeMetricFamily, "backlog_messages", "Estimated messages of history that are not sent yet.", "backlog"),
    _Copied(GaugeMetricFamily, "history_age_seconds", "Age of the history that is being sent.", "history_age_s"),
    _Copied(GaugeMetricFamily, "dead_letters", "Messages in the replay's dead-letter queue.", "dead_letters"),
    _Copied(CounterMetricFamily, "live_messages", "Data messages sent live.", "sent_live"),
    _Copied(
        CounterMetricFamily, "history_messages", "Data messages sent as history, repeats included.", "sent_history"
    ),
    _Copied(
        CounterMetricFamily, "unrepeated_messages", "Messages that the host may have missed for good.", "unrepeated"
    ),
    _Copied(CounterMetricFamily, "refused_messages", "Messages that could not be forwarded in full.", "refused"),
    _Copied(
        CounterMetricFamily, "commands_dropped", "Commands that could not be delivered at once.", "commands_dropped"
    ),
)

DECODED_METRICS: Final = (
    _Copied(GaugeMetricFamily, "up", "1 while Sparkplug messages are being decoded.", "up"),
    _Copied(GaugeMetricFamily, "queued_messages", "Sparkplug messages in the decoder's queue.", "queued"),
    _Copied(GaugeMetricFamily, "dead_letters", "Messages in the decoder's dead-letter queue.", "dead_letters"),
    _Copied(CounterMetricFamily, "published_messages", "JSON messages published.", "published"),
    _Copied(
        CounterMetricFamily, "refused_messages", "Sparkplug messages that could not be decoded in full.", "refused"
    ),
)

MAPPING_METRICS: Final = (
    _Copied(GaugeMetricFamily, "up", "1 while plain messages are being mapped to Sparkplug.", "up"),
    _Copied(GaugeMetricFamily, "queued_messages", "Messages that wait to be mapped.", "queued"),
    _Copied(GaugeMetricFamily, "dead_letters", "Messages in the dead-letter queue of the mappings.", "dead_letters"),
    _Copied(CounterMetricFamily, "mapped_messages", "Messages mapped in full.", "mapped"),
    _Copied(CounterMetricFamily, "refused_messages", "Messages that could not be mapped in full.", "refused"),
)

NODE_COUNTERS: Final[tuple[tuple[str, str, Literal["seq_gaps", "rebirths_asked", "rebirths_answered"]], ...]] = (
    ("sparkplug_sequence_gaps", "Sequence gaps that were never filled.", "seq_gaps"),
    ("sparkplug_rebirths_asked", "Rebirth requests sent.", "rebirths_asked"),
    ("sparkplug_rebirths_answered", "Rebirth requests answered.", "rebirths_answered"),
)

ENGINE_GAUGES: Final = (
    ("engine_waiting_messages", "Messages queued locally for the engine.", "waiting"),
    ("engine_waiting_bytes", "Size of the messages queued for the engine.", "waiting_bytes"),
    ("engine_inflight_messages", "Unacknowledged messages sent to the engine.", "in_flight"),
    ("engine_log_messages", "Messages stored in the engine.", "log.messages"),
    ("engine_log_bytes", "Size of the messages stored in the engine.", "log.bytes"),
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
        for name, help, path, divisor in GAUGES:
            value = _at(status, path)
            if value is not None:
                yield GaugeMetricFamily(PREFIX + name, help, value=value / divisor)
        yield from self._sessions()
        yield from self._inputs()
        yield from self._outputs()
        yield from self._uplinks()
        yield from self._replays()
        yield from self._service("decoded", self._status.get("decoded"), DECODED_METRICS)
        yield from self._service("mapping", self._status.get("mapping"), MAPPING_METRICS)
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
        for name, help, key, divisor in SESSION_GAUGES:
            family = GaugeMetricFamily(PREFIX + name, help, labels=["client_id"])
            for row in rows:
                if (value := _at(row, key)) is not None:
                    family.add_metric([row["client_id"]], value / divisor)
            yield family
        dropped = CounterMetricFamily(
            PREFIX + "session_dropped",
            "Messages dropped over the session's lifetime.",
            labels=["client_id", "reason"],
        )
        for row in rows:
            for reason, count in sorted(row["drops"].items()):
                dropped.add_metric([row["client_id"], reason], count)
        yield dropped

    def _inputs(self) -> Iterator[Metric]:
        rows = {row["name"]: row for row in self._status.get("inputs", [])}
        yield from _by_name("input", INPUT_METRICS, rows)
        deliveries = {name: row["delivery"] for name, row in rows.items() if "delivery" in row}
        yield from _by_name("input", INPUT_DELIVERY_METRICS, deliveries)

    def _outputs(self) -> Iterator[Metric]:
        return _by_name("output", OUTPUT_METRICS, {row["name"]: row for row in self._status.get("outputs", [])})

    def _uplinks(self) -> Iterator[Metric]:
        rows = self._status["uplinks"]
        up = GaugeMetricFamily(PREFIX + "uplink_up", "1 while the uplink is connected and forwards.", labels=["uplink"])
        for row in rows:
            up.add_metric([row["name"]], row["state"] in UPLINK_UP)
        yield up
        for name, help, key, divisor in UPLINK_GAUGES:
            family = GaugeMetricFamily(PREFIX + name, help, labels=["uplink"])
            for row in rows:
                if (value := _at(row, key)) is not None:
                    family.add_metric([row["name"]], value / divisor)
            yield family
        dropped = CounterMetricFamily(
            PREFIX + "uplink_dropped", "Messages dropped over the uplink's lifetime.", labels=["uplink", "reason"]
        )
        for row in rows:
            for reason, count in sorted(row.get("drops", {}).items()):
                dropped.add_metric([row["name"], reason], count)
        yield dropped

    def _replays(self) -> Iterator[Metric]:
        """Yield the metrics of the Sparkplug replays, if any.

        The uplink label is empty for a directly connected host.
        """
        rows = self._status.get("replays", ())
        for kind, name, help, key in REPLAY_METRICS if rows else ():
            family = kind(f"{PREFIX}sparkplug_replay_{name}", help, labels=["uplink", "primary_host"])
            for row in rows:
                value = row["state"] in REPLAY_UP if key == "up" else _at(row, key) or 0
                family.add_metric([row["uplink"] or "", row["primary_host"] or ""], value)
            yield family

    def _service(
        self, service: str, row: DecodedStatus | MappingStatus | None, table: tuple[_Copied, ...]
    ) -> Iterator[Metric]:
        if row:
            values = {**row, "up": row["state"] == "running"}
            for kind, name, help, key in table:
                yield kind(f"{PREFIX}sparkplug_{service}_{name}", help, value=_at(values, key))

    def _engine(self) -> Iterator[Metric]:
        """Yield the metrics of an external log engine, if any."""
        row = self._status["engine"]
        if "state" not in row:
            return
        up = GaugeMetricFamily(
            PREFIX + "engine_up", "1 while the engine stores and delivers messages.", labels=["engine"]
        )
        up.add_metric([row["name"]], row["state"] == "up")
        yield up
        for name, help, key in ENGINE_GAUGES:
            value = _at(row, key)
            if value is not None:
                yield GaugeMetricFamily(PREFIX + name, help, value=value)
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
        for record, gauges in ((status["store"].get("pacing", {}), PACING_GAUGES), (wear, WEAR_GAUGES)):
            for name, help, key in gauges:
                if (value := _at(record, key)) is not None:
                    yield GaugeMetricFamily(PREFIX + name, help, value=value)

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


def _by_name(label: str, table: tuple[_Computed[_Row], ...], rows: Mapping[str, _Row]) -> Iterator[Metric]:
    """Yield a table's metrics for the inputs or the outputs, if there are any."""
    for kind, name, help, value_of in table if rows else ():
        family = kind(f"{PREFIX}{label}_{name}", help, labels=[label])
        for row_name, row in rows.items():
            family.add_metric([row_name], value_of(row))
        yield family


def _at(record: Mapping[str, object], path: str) -> float | None:
    """Return the number at a dotted path, or None if it is absent. A test checks the paths against the status record
    types.
    """
    value: Any = record
    for key in path.split("."):
        if (value := value.get(key)) is None:
            return None
    return float(value)
