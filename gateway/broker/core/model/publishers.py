"""What each client has published since the alarms last looked, and the certificates that clients present.

Messages are counted only for the clients whose messages the history keeps. Of any other client, each topic is noted
once per connection, which costs its later messages nothing.
"""

from typing import Final, NamedTuple, final

from gateway.mqtt.packets import Publish

CLIENTS_MAX: Final = 10_000  # between two looks; further ones are not counted
TOPICS_MAX: Final = 2000  # of one client, likewise
TOPIC_CHARS_MAX: Final = 500  # a longer topic is counted by its beginning
SAMPLE_BYTES_MAX: Final = 1_048_576  # of all samples
CERTIFICATES_MAX: Final = 10_000


@final
class TopicCounts:
    """The messages of one client. A topic that was only noted has the count 0."""

    def __init__(self, publishers: Publishers, login: str, client_id: str) -> None:
        self._publishers = publishers
        self.login = login
        self.client_id = client_id
        self.peer = ""  # of its latest connection
        self.is_added: bool = False  # its login is that of a device or an input
        self.is_line: bool = False  # it is an admitted line's uplink, and so no machine
        self.is_declared: bool = False  # it has published on a topic of a declared source or of a device
        self.by_topic: dict[str, int] = {}

    def add(self, topic: str, packet: Publish) -> None:
        count = self.by_topic.get(topic, 0)
        if count:
            self.by_topic[topic] = count + 1
        else:
            self.note(topic, 1)
            self._publishers.sample(topic, packet)

    def note(self, topic: str, count: int) -> None:
        if len(self.by_topic) == 0 and not self._publishers.enlist(self):
            return
        topic = topic[:TOPIC_CHARS_MAX]
        if topic in self.by_topic or len(self.by_topic) < TOPICS_MAX:
            self.by_topic[topic] = self.by_topic.get(topic, 0) + count


class Presented(NamedTuple):
    not_after: int  # UTC seconds
    host: str


@final
class Publishers:
    def __init__(self) -> None:
        self.expects_destinations: bool = False  # False on a plain broker, whose subscribers are its purpose
        self.wanted: set[str] = set()  # the topics of which the alarms need a payload
        self.owners: dict[str, str] = {}  # by topic or node: the login that it belongs to; "" = it is to be shared
        self.certificates: dict[str, Presented] = {}  # by user
        self._active: list[TopicCounts] = []  # those that have topics
        self._by_client: dict[str, TopicCounts] = {}  # the latest of these, by client id
        self._samples: dict[str, bytes] = {}
        self._sample_bytes: int = 0

    def counts_of(self, login: str, client_id: str) -> TopicCounts:
        counts = self._by_client.get(client_id)
        if counts is None or counts.login != login:
            return TopicCounts(self, login, client_id)
        return counts

    def enlist(self, counts: TopicCounts) -> bool:
        """Include a client in the next look. Return False if there are too many."""
        if len(self._active) >= CLIENTS_MAX:
            return False
        self._active.append(counts)
        self._by_client[counts.client_id] = counts
        return True

    def take_counts(self) -> list[tuple[TopicCounts, dict[str, int]]]:
        """Return each client that has published since the last call, with its messages by topic."""
        taken = [(counts, counts.by_topic) for counts in self._active]
        for counts in self._active:
            counts.by_topic = {}
        self._active = []
        self._by_client = {}
        return taken

    def sample(self, topic: str, packet: Publish) -> None:
        if topic in self.wanted and self._sample_bytes + len(packet.frame) <= SAMPLE_BYTES_MAX:
            self._samples[topic] = packet.payload
            self._sample_bytes += len(packet.frame)

    def take_samples(self) -> dict[str, bytes]:
        samples = self._samples
        self._samples = {}
        self._sample_bytes = 0
        return samples

    def note_certificate(self, user: str, presented: Presented) -> None:
        if user in self.certificates or len(self.certificates) < CERTIFICATES_MAX:
            self.certificates[user] = presented
