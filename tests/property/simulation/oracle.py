"""Safety checks. They compare the clients' history with Router.status() and Router.sessions().

Each failure starts with a word for its kind, such as "lost:" or "order:".
"""

from collections import defaultdict
from itertools import combinations

from gateway.broker.features.uplink.port import UplinkPort
from gateway.common.base.topics import matches
from tests.property.simulation.broker import Broker
from tests.property.simulation.history import Account, History, Message
from tests.property.simulation.scenario import DEAD_LETTERS, GROUP, UPLINK, Role

RECORD_BYTES = 150  # more than the topic and headers add to a payload


class Oracle:
    def __init__(self, broker: Broker, history: History) -> None:
        self.broker = broker
        self.history = history
        self.scenario = broker.scenario
        self.roles = {role.name: role for role in self.scenario.roles} | {GROUP: Role(GROUP, 5, {"t/#": 1})}

    def sessions(self) -> dict[str, dict]:
        return {row["client_id"]: row for row in self.broker.router.sessions(self.broker.now)}

    def status(self) -> dict:
        return self.broker.router.status(self.broker.now)

    def check_counts(self) -> None:
        """Check the conditions that hold at all times."""
        _check_not_negative("status", self.status())
        for name, row in self.sessions().items():
            _check_not_negative(name, row)
            for reason in row["drops"]:
                role = Role(name, 4, {"dead/#": 1}) if name == DEAD_LETTERS else self.roles[name]  # maybe unread
                assert self._may_drop(role, reason), f"dropped: {reason} is not allowed for {name}"
        quota, peak = self.scenario.quota, self.broker.peak_bytes
        limit = quota + quota // 8 + self.broker.largest_commit_bytes
        # a full store takes dead letters, even while another session holds the original
        limit += sum([len(m.payload) + RECORD_BYTES for m in self.history.messages if m.refused])
        assert not quota or peak <= limit, f"quota: the store grew to {peak} bytes of {quota}"

    def _may_drop(self, role: Role, reason: str) -> bool:
        has = self.scenario.has
        if reason == "evicted":
            return has("quota") and self.scenario.when_full == "drop_oldest" and not self._is_tiny(role)
        if reason == "damaged":
            return has("corruption")
        return {
            "expired": has("expiry"),
            "discarded": has("purge"),
            "retention": has("retention") and role.name == "collector",
            "too_large": role.max_packet > 0,
            "refused": role.name == UPLINK,
            "shared_qos2": role.name == GROUP,
            # For a persistent session these never excuse the loss of an acknowledged PUBLISH: see _excuses().
            "disk": has("failing_commits") or has("quota") or has("memory"),
            "backpressure": True,
            "queue_full": True,
            "qos0_offline": True,
            "congested": True,
        }.get(reason, False)

    def _is_tiny(self, role: Role) -> bool:
        """Return whether everything ever published for a session is well below an equal share of the quota."""
        prefix = "dead/" if role.name == DEAD_LETTERS else ""
        matching = [m for m in self.history.messages if any(matches(f, prefix + m.topic) for f in role.filters)]
        return sum([len(m.payload) + RECORD_BYTES for m in matching]) < self.scenario.quota // 16

    def _excuses(self, account: Account, m: Message) -> frozenset[str]:
        """Return the drop reasons that can explain the loss of this acknowledged message."""
        role = self.roles[account.name]
        applies = {
            "evicted": True,
            "retention": True,
            "session_end": True,
            "expired": m.expiry_s,
            "damaged": m.corrupted,
            "discarded": m.first_sent < account.purged_at,
            "too_large": len(m.payload) + RECORD_BYTES > role.max_packet,
            "refused": m.refused,
            "disk": m.will and self.scenario.quota,  # a will has no publisher to pause when the store is full
            "shared_qos2": m.qos == 2,
            "queue_full": not role.persistent,
        }
        return frozenset(reason for reason, true in applies.items() if true)

    def check_delivered(self, account: Account, drops: dict[str, int], expected: list[Message]) -> None:
        """Check that each missing message can be assigned its own counted drop, under a reason that fits it."""
        missing = [m for m in expected if m.acknowledged and m not in account.received and m not in account.replayed]
        if account.name == UPLINK and DEAD_LETTERS in self.roles:
            missing = [m for m in missing if m not in self.history.account(DEAD_LETTERS).received]
            lost_letters = sum(self.sessions()[DEAD_LETTERS]["drops"].values())
            drops = drops | {"refused": min(drops.get("refused", 0), lost_letters)}
        excuses = {m.number: self._excuses(account, m).intersection(drops) for m in missing}
        reasons = sorted(set().union(*excuses.values()))
        for size in range(len(reasons) + 1):  # Hall's marriage condition
            for subset in combinations(reasons, size):
                numbers = [number for number, own in excuses.items() if own.issubset(subset)]
                counted = sum([drops[reason] for reason in subset])
                assert len(numbers) <= counted, f"lost: {account.name} never got {numbers}, drops {drops}"

    def check_drained(self, unordered: set[str]) -> None:
        """Check the history of every session and shared group, once all queues are empty."""
        rows = self.sessions()
        retained = [values[0] for values in self._retained_values().values() if len(values) == 1 and values[0]]
        for name, account in list(self.history.accounts.items()):
            if not account.filters:
                continue
            replay = [m for m in retained if m.acknowledged < account.subscribed_at and account.matches(m.topic)]
            self.check_delivered(account, rows[name]["drops"], account.expected + replay)
            self._check_exactly_once(account)
            if name not in unordered:
                self._check_order(account)

    def _check_exactly_once(self, account: Account) -> None:
        # A non-persistent session gets a message before its commit, and again if that fails and the publisher retries.
        sees_retries = not self.roles[account.name].persistent and self.scenario.has("failing_commits")
        # An unanswered CONNECT puts an uplink's remote session in doubt. It must count each repeat.
        counted = 0
        if account.name == UPLINK and self.history.uplink_unanswered:
            counted = self.broker.router.port(UplinkPort).row("up", self.broker.now)["possible_duplicates"]
        for m in account.expected:
            if sees_retries and m.last_sent > m.first_sent:
                continue
            if m.unreadable and (self.history.crashed or m in account.interrupted):
                continue  # a recovered record is delivered as a new message
            counted -= 0 if m.will else max(0, account.qos2[m] - 1)
            assert counted >= 0, f"duplicate: {account.name} got QoS 2 message {m.number} again"

    def _check_order(self, account: Account) -> None:
        """Check the order of first deliveries for each publisher, topic and QoS [MQTT-4.6.0-5]."""
        newest: dict[tuple[str, str, int], Message] = {}
        for m in account.received:
            if not m.acknowledged or m.will or m.delay_s or m.unreadable or not account.matches(m.topic):
                continue
            if m.refused and account.name == UPLINK:
                continue  # later messages may pass it
            stream = m.publisher, m.topic, m.qos
            other = newest.setdefault(stream, m)
            assert other.first_sent <= m.last_sent, f"order: {account.name} got {other.number} before {m.number}"
            if m.first_sent > other.first_sent:
                newest[stream] = m

    def _retained_values(self) -> dict[str, list[Message | None]]:
        """Return, for each topic, the messages that are valid as its retained message now.

        None stands for no message.
        """
        by_topic: dict[str, list[Message]] = defaultdict(list)
        for m in self.history.messages:
            if m.retain:
                by_topic[m.topic].append(m)
        values: dict[str, list[Message | None]] = {}
        for topic, messages in by_topic.items():
            newest = max([m.first_sent for m in messages if m.acknowledged and not m.will], default=0)
            values[topic] = [m for m in messages if m.last_sent >= newest]
            if not newest or any(not m.payload or not m.qos or m.expiry_s for m in values[topic]):
                values[topic].append(None)
        return values

    def check_retained(self, received: set[Message]) -> None:
        """Check the retained messages that a new subscriber received."""
        found = {m.topic: m for m in received}
        for topic, values in self._retained_values().items():
            numbers = [m and m.number for m in (found.get(topic), *values)]
            assert numbers[0] in numbers[1:], f"retained: {topic} has {numbers[0]}, expected one of {numbers[1:]}"


def _check_not_negative(name: str, row: dict) -> None:
    for key, value in row.items():
        if type(value) is int:
            assert value >= 0, f"negative: {key} of {name} is {value}"
        elif type(value) is dict:
            _check_not_negative(name, value)
