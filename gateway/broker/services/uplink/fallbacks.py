"""The optional features that an uplink disables because its remote broker has rejected them."""

from collections import Counter
from typing import Final, final

from gateway.broker.services.uplink.core_config import NO_HEARTBEAT, NO_STATUS
from gateway.common.base.uplink_config import HEARTBEAT, STATUS, Login
from gateway.mqtt.reasons import QOS_NOT_SUPPORTED, RETAIN_NOT_SUPPORTED, TOPIC_NAME_INVALID

RETRY_MS: Final = 3_600_000  # after this, the next connection tries the feature again
FIRST_RECHECK_MS: Final = 60_000  # of a fallback that rests on a probe, which a network fault may have misled
WILL_CODES: Final = frozenset((TOPIC_NAME_INVALID, RETAIN_NOT_SUPPORTED, QOS_NOT_SUPPORTED))  # of a CONNACK
UNANSWERED_MIN: Final = 2  # CONNECTs of MQTT 5 before the version is suspected
BRIDGE: Final = "bridge"
MQTT_5: Final = "MQTT 5"


@final
class Fallbacks:
    """Tracks the rejected features per remote broker. Times are monotonic ms."""

    def __init__(self) -> None:
        self._until: dict[tuple[str, str], int] = {}  # by broker and feature
        self._notes: dict[tuple[str, str], str] = {}
        self._unanswered: Counter[str] = Counter()  # CONNECTs of MQTT 5, by broker
        self._with_mqtt_5: set[str] = set()  # the brokers that have accepted that version

    def apply(self, login: Login, now: int) -> None:
        """Remove the rejected features from a new login."""
        self._until = {key: until for key, until in self._until.items() if until > now}
        self._notes = {key: note for key, note in self._notes.items() if key in self._until}
        if (login.remote, STATUS) in self._until:
            login.status_topic = ""
        if (login.remote, HEARTBEAT) in self._until:
            login.beat_topic = ""
        if (login.remote, BRIDGE) in self._until:
            login.bridge = False

    def reject(self, login: Login, feature: str, now: int) -> str:
        """Disable the status topic or the heartbeat; return the warning."""
        topic, advice = (login.status_topic, NO_STATUS) if feature == STATUS else (login.beat_topic, NO_HEARTBEAT)
        advice = advice.format(name=login.uplink)
        note = f"the remote broker rejects the {feature} topic {topic}, which is no longer used there: {advice}"
        self._until[login.remote, feature] = now + RETRY_MS
        self._notes[login.remote, feature] = note
        return note

    def drop_bridge_bit(self, login: Login, for_good: bool, now: int) -> None:
        """Connect as an ordinary client, without the bridge flag. A close without CONNACK may be a network fault, so it
        disables the flag only briefly.
        """
        self._until[login.remote, BRIDGE] = now + (RETRY_MS if for_good else RETRY_MS // 100)

    def drop_mqtt_5(self, login: Login, now: int) -> None:
        self._until[login.remote, MQTT_5] = now + RETRY_MS

    def drop_mqtt_5_briefly(self, login: Login, now: int) -> None:
        self._until[login.remote, MQTT_5] = now + FIRST_RECHECK_MS

    def lacks_mqtt_5(self, login: Login, now: int) -> bool:
        return self._until.get((login.remote, MQTT_5), 0) > now

    def note_mqtt_5_accepted(self, login: Login) -> None:
        self._with_mqtt_5.add(login.remote)
        self._until.pop((login.remote, MQTT_5), None)

    def note_mqtt_5_unanswered(self, login: Login) -> None:
        self._unanswered[login.remote] += 1

    def forget_unanswered(self, login: Login) -> None:
        del self._unanswered[login.remote]

    def may_ignore_mqtt_5(self, login: Login) -> bool:
        """A broker that has once accepted MQTT 5 is silent for another reason."""
        return self._unanswered[login.remote] >= UNANSWERED_MIN and login.remote not in self._with_mqtt_5

    def notes(self) -> list[str]:
        return list(self._notes.values())
