"""An uplink's record of failed deliveries, kept across connections. Times are monotonic ms.

``isolation`` updates it, to tell a message that the remote broker will never accept from an outage. Only
``audiences`` is stored. A suspect is not read from the queue again, so one that is still queued may leave ``suspects``
only to be requeued or dead-lettered. ``suspect_bytes`` is the sum of their sizes.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.pace import Pace
from gateway.broker.features.uplink.audience import Audiences, Wait
from gateway.broker.features.uplink.copies import Copies
from gateway.broker.features.uplink.expiries import Expiries

# kinds of failure; 0 = none
PERMANENT: Final = 1  # a reason code that blames the message
TEMPORARY: Final = 2  # a reason code that names no cause
THROTTLED: Final = 3  # a reason code that blames the rate or a quota
CLOSED: Final = 4  # the connection ended
SILENT: Final = 5  # no acknowledgement on a working connection


@final
class Suspect:
    """A message that the remote broker did not accept. It keeps its place in the queue, but later messages can overtake
    it.
    """

    def __init__(self, delivery: Delivery) -> None:
        self.delivery = delivery
        self.kind: int = 0  # kind of the message's last failure
        self.why: str = ""
        self.failures: int = 0
        self.proofs: int = 0  # times that another message was accepted in its place
        self.awaits_proof: bool = False  # nothing was accepted since its last failure
        self.is_retry_due: bool = False  # retry it before the next queued message
        self.resent_after: i64 = 0  # send number of the newest message at its last retransmission
        self.was_refused_by_ack: bool = False  # its last failure was an acknowledgement with a reason code


@final
class AdaptiveRate:
    """A limit in messages/s that halves when the remote broker throttles, and then grows at an increasing rate until it
    is lifted.
    """

    def __init__(self) -> None:
        self.limit: int = 0  # 0 = none
        self.step: int = 0  # added each second
        self.calm_s: int = 0  # seconds since the limit was lowered
        self.lowered_at: i64 = 0
        self.count: int = 0  # acknowledgements in this second
        self.measured: int = 0  # acknowledgements in the last second that had any


@final
class UplinkProgress:
    def __init__(self) -> None:
        self.isolating: bool = False  # messages are sent one at a time
        self.was_sent_alone: bool = False  # the inflight message was sent alone
        self.left_to_send_alone: int = 0  # messages to be sent alone, because they were inflight at a failure
        self.suspects: dict[int, Suspect] = {}  # by log offset, in send order
        self.suspect_bytes: int = 0
        self.rejoined: dict[int, Suspect] = {}  # by log offset: former suspects that are retried among the others
        self.rejoin_at_accepted: int = 0  # ``accepted`` at which the next ones rejoin, 0 = none waits
        self.oldest_at_disconnect: i64 = 0  # the oldest inflight message when a connection last ended
        self.failed_probes: int = 0  # since the last acceptance or start of a pause, without the first suspect's
        self.pause_count: int = 0  # pauses since the last acceptance
        self.paused_until: i64 = 0  # end of the pause, 0 = not paused
        # The last pause was only for lack of another message to try. The next timeout depends on it, so it stays set.
        self.paused_for_probe: bool = False
        self.rejecting: bool = False  # no message is accepted; the alarm was raised
        self.stuck_since: i64 = 0  # first failure since the last acceptance, 0 = none
        self.failure_reason: str = ""  # reason of the last failure
        self.extra_proofs: int = 0  # extra evidence required, since suspects have turned out to be good
        self.accepted: int = 0  # messages that the remote broker has accepted
        self.delivered: int = 0  # messages whose handshake has ended
        self.received: int = 0  # incoming messages, including heartbeats
        self.copies = Copies()
        self.dead_lettered: int = 0
        self.largest_accepted: i64 = 0  # size of the largest accepted one
        self.accepted_topics: set[int] = set()  # hashes of their topics, up to TOPICS_MAX
        self.dead_lettered_in_a_row: int = 0  # messages dead-lettered since the last acceptance
        self.rate = AdaptiveRate()
        self.early_disconnects: int = 0  # connections in a row that ended right after the status message or heartbeat
        # Like ``early_disconnects``, for the status message and the heartbeat when each was sent alone.
        self.trial_disconnects: dict[str, int] = {}
        self.resend_retained: bool = False  # the remote has lost its state
        self.rejected_retained: set[bytes] = set()  # topics that are left out then
        # catching up after an outage (catch_up.py)
        self.leads_to_gateway: bool = False  # the last connection was to another Forebay
        self.pace = Pace()
        self.expiries = Expiries()
        self.audiences = Audiences()
        self.unheard_before_start: dict[int, int] = {}  # by packet id: the offsets of such QoS 2 messages
        self.wait: Wait | None = None  # set from an outage until its backlog is sent
