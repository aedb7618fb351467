"""Every control command, declared once, so that mypy checks its arguments and its result:

    row = gateway.ask(commands.session, client_id="press")
    row = control_client.ask(socket, commands.session.call(client_id="press"))

An argument that is left out is not sent. The names and fields are released, so they never change.
"""
# mypy: disable-error-code="empty-body"

from collections.abc import Mapping, Sequence
from typing import Literal, Unpack

from gateway.common.control.declaration import command, form_of
lazy from gateway.common.control.results import (
    DoctorFacts,
    Expectation,
    LiveRecords,
    OpenedProbe,
    OutputFacts,
    OutputPosition,
    ProbeEvents,
    SessionsByRole,
    SettingsSources,
    ToldByLine,
    TrafficRows,
    ValueSample,
)
lazy from gateway.common.status.alarms import AlarmsStatus, ProblemRow
lazy from gateway.common.status.broker import Report, Status
lazy from gateway.common.status.health import HealthFacts
lazy from gateway.common.status.history import HistoryStatus
lazy from gateway.common.status.inputs import Probe, Progress
lazy from gateway.common.status.outputs import LastRun, Writing
lazy from gateway.common.status.process import Bans
lazy from gateway.common.status.resend import CountPeriod, Resend, UnnamedRun
lazy from gateway.common.status.sessions import AbandonedRow, EditProgress, QueueExtent, SessionRow
lazy from gateway.common.status.sources import (
    ClockError,
    CurrentMessage,
    ForeignSender,
    OwnedTopic,
    Removals,
    SourceFacts,
    Visit,
)
lazy from gateway.common.status.sparkplug import NodeMessages, NodeRow
lazy from gateway.common.status.uplinks import ListedUplink, UplinkStatus

Commit = int  # its number, for ``is_saved``


# The broker


@command
def status() -> Status:
    """Return the state of the broker and its services."""


@command
def report(*, sessions: int = 0, log_after: int = 0) -> Report:
    """Return the status, so many sessions, and the log after a line."""


@command
def doctor(*, brief: bool = False, errors_only: bool = False) -> DoctorFacts:
    """Return the facts from which doctor derives its findings."""


@command
def value_samples() -> list[ValueSample]:
    """Return a recent message of each topic that is read for values."""


@command
def settings() -> dict[str, str]:
    """Return the active settings, as TOML values."""


@command
def sources() -> SettingsSources:
    """Say where the active settings come from."""


@command
def reload() -> list[str]:
    """Apply the settings file, and return the changed keys that need a restart."""


@command
def reload_users() -> bool:
    """Apply the users, roles, rules and bans."""


@command
def safe_mode_leave() -> bool:
    """Let the services send again."""


@command
def restart() -> bool:
    """Stop, and start again."""


@command
def has_import() -> bool:
    """Tell whether the store has taken over another broker's state."""


# Health and alarms


@command
def health() -> HealthFacts:
    """Check for problems now."""


@command
def alarms() -> AlarmsStatus:
    """Return the active alarms, and the state of the notices."""


@command
def alarm_test() -> None:
    """Send a test notice."""


@command
def surveyed(*, problems: list[ProblemRow]) -> None:
    """Take the problems that were found outside the broker."""


# Sessions and queues


@command
def sessions() -> list[SessionRow]:
    """List all sessions and shared groups."""


@command
def sessions_by_role() -> SessionsByRole:
    """List the senders briefly, and the receivers in full."""


@command
def session(*, client_id: str) -> SessionRow:
    """Return one session."""


@command
def remove(*, client_id: str, drained: bool = False) -> bool:
    """End a session, and delete its queue.

    ``drained``: its destination has got all that came before the removal was asked for, so the rest is no gap.
    """


@command
def abandoned(*, client_id: str, older_than_ms: int, force: bool = False, dry_run: bool = False) -> list[AbandonedRow]:
    """Remove the offline sessions that match a pattern."""


@command
def reassign(*, client_id: str, user: str) -> bool:
    """Give a session to another user."""


@command
def discard(*, client_id: str) -> int:
    """Empty a queue, and return the number of its messages."""


@command
def queue_extent(*, client_id: str) -> QueueExtent:
    """Count the messages of a queue, and tell where they end."""


@command
def queue_drop(*, client_id: str, positions: list[int] | None, end: int = 0) -> EditProgress:
    """Begin to delete the messages at these log offsets. None means all before ``end``.

    Only a foreign sender's queue needs neither.
    """


@command
def queue_requeue(*, client_id: str, positions: list[int] | None = None, end: int = 0) -> EditProgress:
    """Begin to move dead letters back. Those from the log offset ``end`` on stay."""


@command
def queue_edit(*, client_id: str) -> EditProgress:
    """Return the progress of the running change of a queue."""


@command
def bans() -> Bans:
    """List the banned clients."""


@command
def unban(*, client_id: str) -> bool:
    """Lift the ban of a client that reconnected too often."""


# The report


@command
def completeness() -> LiveRecords | None:
    """Return the report's records as they would be saved now."""


@command
def traffic() -> TrafficRows:
    """Return the records of what each source has sent."""


@command
def close_gaps(*, gaps: Sequence[tuple[int, str, str, int, int, int]], user: str, note: str, filled: bool) -> Commit:
    """Mark gaps as acknowledged or filled."""


@command
def ignore(*, client_id: str, ignored: bool) -> Commit:
    """Take a session out of the verdict, or back in."""


@command
def is_saved(*, id: Commit) -> bool:
    """Tell whether a commit is on disk."""


# Sources


@command
def source_facts() -> SourceFacts:
    """Return what the broker knows of its sources."""


@command
def source_topics(*, filters: list[str]) -> list[OwnedTopic]:
    """List the known topics of these filters, each with its machine."""


@command
def current_messages(*, filters: list[str]) -> list[CurrentMessage]:
    """Return what the broker has of these filters without the history: retained messages, samples and births."""


@command
def source_ignore(*, user: str, name: str = "") -> list[str]:
    """Accept that no destination takes the topics of a login, or of the machine with this name. Return them."""


@command
def foreign_senders() -> list[ForeignSender]:
    """List the logins that have a queue for messages on the topics of other machines."""


@command
def source_visits() -> list[Visit]:
    """List who has lately sent on the topics of other machines, without being refused."""


@command
def source_assign(*, user: str, topics: list[str], to: str) -> Commit:
    """Give topics to this sender, leave them with their owners, or let both have them."""


@command
def source_rename(*, user: str, name: str) -> Commit:
    """Give the source of a login another name."""


@command
def source_retire(
    *, name: str, user: str, topics: list[str], clients: list[str], shared: list[str], dry_run: bool = False
) -> Removals:
    """Remove what a source has left in the broker, apart from the ``shared`` topics."""


# The history and resends


@command
def history() -> HistoryStatus:
    """Say what the history holds."""


@command
def history_flush() -> Commit:
    """Write the history that waits in RAM."""


@command
def history_is_flushed() -> bool:
    """Tell whether the last flush is on disk."""


@command
def history_erase() -> bool:
    """Delete the history."""


@command
def resend(
    *,
    destination: str,
    since: str,
    until: str,
    folder: str = "",
    force: bool = False,
    correct_times: bool = False,
    reread: list[str] | None = None,
    takeovers: dict[str, tuple[int, int]] | None = None,
    count_periods: list[CountPeriod] | None = None,
) -> Resend:
    """Begin to queue a period again."""


@command
def resend_answered(*, topic: str) -> Resend | None:
    """Begin to correct all rows of a topic by today's device field. Return None if no output takes the topic."""


@command
def clock_error(*, filters: list[str]) -> ClockError | None:
    """Return the greatest error among the clocks of these topics."""


@command
def device_question(*, topic: str, keep_split: bool = False) -> str | None:
    """Return the field that a topic's open question is about, "" for logins, or None. It may close the question."""


@command
def resend_check(*, destination: str, since: str) -> list[str]:
    """List the reasons why a resend may double rows."""


@command
def resend_receiver(*, destination: str) -> str | None:
    """Return the name of a destination's revisions, or None if no tags apply to what it gets."""


@command
def resend_progress(*, id: int) -> Resend:
    """Return the state of a resend."""


@form_of("resend_progress")
def running_resend() -> Resend | None:
    """Return the resend that is running."""


@command
def resend_copies(*, id: int) -> list[tuple[str, str, int]]:
    """Count a resend's copies, by queue and source."""


@command
def resend_unnamed(*, id: int) -> list[UnnamedRun]:
    """List the Sparkplug messages that a resend could not name."""


@command
def rescue(*, folder: str, since: int) -> Resend:
    """Begin to resend from a folder that will be destroyed."""


@command
def rescue_expect(*, since: int) -> None:
    """Record a gap until a rescue has filled it."""


# Uplinks


@command
def uplinks() -> list[ListedUplink]:
    """List the uplinks, and the queues of removed ones."""


@command
def uplink_pause(*, name: str) -> UplinkStatus:
    """Disconnect an uplink, and keep its queue."""


@command
def uplink_resume(*, name: str) -> UplinkStatus:
    """Let a paused uplink connect."""


@command
def uplink_rename(*, name: str, to: str) -> None:
    """Carry an uplink's state over, if the next settings have the new name."""


@command
def uplink_move(*, name: str, to: str) -> None:
    """Begin to move an uplink's queue to another uplink."""


# Sparkplug; a node is GROUP/NODE


@command
def sparkplug_nodes(*, node: str | None = None, find: str = "", most: int | None = None) -> list[NodeRow]:
    """List all nodes, one node, or those whose names contain ``find``."""


@command
def sparkplug_online() -> dict[str, bool]:
    """Tell of each node whether it is online."""


@command
def sparkplug_values(*, node: str, after: int = 0) -> NodeMessages:
    """Return a node's recent messages."""


@command
def sparkplug_rebirth(*, node: str) -> bool:
    """Ask a node for its births."""


@command
def sparkplug_write(*, node: str, metric: str, datatype: str, value: int | bool | str) -> bool:
    """Write the command that upgrades a node's QoS, and remember it."""


@command
def sparkplug_note(
    *, node: str, withdraw: bool = False, profile: str = "", measured: Mapping[str, int | None] | None = None
) -> bool:
    """Store what the owner has decided or measured."""


@command
def real_node(*, node: str) -> bool:
    """Tell whether a real node has this id."""


@command
def reclaim_node(*, node: str) -> bool:
    """Let a mapping use the id of a real node that is gone."""


@command
def forget_metrics(*, name: str, node: str, older_than_ms: int) -> int:
    """Remove a mapping's silent metrics, and return their number."""


# A probe lasts as long as its connection


@command
def probe(*, node: str, client_id: str = "") -> OpenedProbe:
    """Begin to record a node's traffic."""


@command
def probe_do(*, action: str) -> bool:
    """Inject or remove a fault."""


@command
def probe_events() -> ProbeEvents:
    """Return what the node has done since the last request."""


# From the processes of inputs and outputs


@form_of("input")
def input_progress(*, name: str, progress: Progress) -> bool:
    """Report an input's state, and learn whether it has a new destination."""


@form_of("input")
def input_missed(*, name: str, missed: tuple[str, int, int], waits: bool = True) -> bool:
    """Record a cause and a period in which values were not read. With ``waits``, answer once a gap is on disk."""


@form_of("input")
def input_ended(*, member: int, error: str) -> bool:
    """Report that an input in a shared process has failed or, without an error, has stopped as ordered."""


@form_of("input")
def input_tag_values(*, name: str, tag_values: dict[str, str]) -> bool:
    """Publish the payloads of an input's tag topics."""


@form_of("output")
def output_progress(*, name: str, writing: Writing) -> bool:
    """Report an output's state."""


@form_of("output")
def output_last_run(*, name: str, wants_last_run: Literal[True]) -> LastRun:
    """Return what the last process of an output has left."""


@form_of("output")
def output_position(*, name: str, wants_position: Literal[True]) -> OutputPosition:
    """Return how far an output's queue is acknowledged."""


@form_of("output")
def output_expected(*, name: str, **report: Unpack[Expectation]) -> bool:
    """Store what the database should hold, and begin a repair if it does not."""


@form_of("output")
def output_may_write(*, name: str) -> bool:
    """Wait until the ties of the received messages are on disk."""


@command
def output_facts(*, name: str, wants_everything: bool, is_repairing: bool) -> OutputFacts:
    """Return the next message of facts for an output's database: machines, gaps, and how far it is complete."""


@command
def line_facts() -> list[ToldByLine]:
    """List what the admitted lines have told."""


# To the socket of an input


@command
def probe_plc(*, node: str | None, recursive: bool, match: list[str]) -> Probe:
    """Read the tags, or list what is below a node, over the input's own connection."""


@command
def latest_values(*, latest: int, positions: list[int] | None = None) -> str:
    """Return a payload with the last values of so many tags, or "". The PLC is not asked.

    ``positions`` choose the tags by their places in the table, since their names may not fit into a request.
    """
