"""What the added sources have published since the alarms last looked, and the certificates that clients present."""

from typing import Final, NamedTuple, final

NO_LOGIN: Final = ""  # stands for the other clients that publish on the topics of a declared source
NOT_ADDED: Final = "$not added"  # and this for all other clients, while they publish what nobody subscribes to
TOPICS_MAX: Final = 2000  # of one login, between two looks; further ones are not counted
TOPIC_CHARS_MAX: Final = 500  # a longer topic is counted by its beginning
CERTIFICATES_MAX: Final = 10_000


@final
class TopicCounts:
    def __init__(self) -> None:
        self.by_topic: dict[str, int] = {}
        self.peer = ""  # of its latest connection

    def add(self, topic: str) -> None:
        if len(topic) > TOPIC_CHARS_MAX:
            topic = topic[:TOPIC_CHARS_MAX]
        count = self.by_topic.get(topic, 0)
        if count or len(self.by_topic) < TOPICS_MAX:
            self.by_topic[topic] = count + 1


class Presented(NamedTuple):
    not_after: int  # UTC seconds
    host: str


@final
class Publishers:
    def __init__(self) -> None:
        self.by_login: dict[str, TopicCounts] = {}
        self.certificates: dict[str, Presented] = {}  # by user

    def counts_of(self, login: str, peer: str) -> TopicCounts:
        counts = self.by_login.get(login)
        if counts is None:
            counts = TopicCounts()
            self.by_login[login] = counts
        counts.peer = peer
        return counts

    def note_certificate(self, user: str, presented: Presented) -> None:
        if user in self.certificates or len(self.certificates) < CERTIFICATES_MAX:
            self.certificates[user] = presented
