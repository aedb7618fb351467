"""Track a primary host's STATE messages, and record the reason when one is ignored.

Each connection that watches the host has its own view, and passes every STATE to ``update``. If that returns True, the
caller ends the nodes' sessions and repeats what the host may have missed. While the host is ``in_doubt``, no further
message counts as delivered.
"""

from typing import final

from sparkplug import state


@final
class HostView:
    """The primary host's state as seen on one connection. Without a ``topic`` no primary host is configured, and the
    state is online.

    ``ignored`` says why the last STATE was ignored, if it was. An online host is then ``in_doubt``: it may have gone
    offline.
    """

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.state: state.State | None = None if topic else state.State(online=True, timestamp=0)
        self.ignored = ""
        self.renamed_topic = ""  # on which the last STATE came, if that was not ``topic``

    @property
    def online(self) -> bool:
        return self.state is not None and self.state.online

    @property
    def offline(self) -> bool:
        """Whether the host is known to be offline, rather than of unknown state."""
        return self.state is not None and not self.state.online

    @property
    def in_doubt(self) -> bool:
        return self.online and bool(self.ignored)

    def ignore_renamed(self, topic: str) -> None:
        """Note a STATE whose topic the broker has changed. The host may get the nodes' topics changed too, and would
        discard their data, so this STATE must not start the replay.
        """
        self.renamed_topic = topic
        self.ignored = f"ignored a STATE on {topic}: the broker has renamed {self.topic}, as RabbitMQ does"

    def update(self, payload: bytes) -> bool:
        """Handle a STATE message; return True if the host's session has ended, or may have."""
        self.renamed_topic = ""
        try:
            host_state = state.decode(payload, legacy=True)
        except state.StateError as e:
            self.ignored = f"ignored the STATE {payload[:60]!r}: {e}"
            return False
        if host_state is None:
            self.ignored = "ignored an empty STATE, which only clears the retained one"
            return False
        if not host_state.follows(self.state):
            assert self.state is not None and self.state.timestamp is not None and host_state.timestamp is not None
            word, ms = "online" if host_state.online else "offline", self.state.timestamp - host_state.timestamp
            self.ignored = f"ignored an {word} STATE: its timestamp is {ms} ms older than that of the previous one"
            return False
        ended = self.in_doubt or (self.online and host_state != self.state)
        self.state, self.ignored = host_state, ""
        return ended
