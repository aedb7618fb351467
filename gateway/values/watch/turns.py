"""Follow whose turn it is in a field or a login. The first content *owns* the topic's series."""

from typing import Final, final

_MESSAGES_TO_STAY: Final = 3
STAY_MS: Final = 60_000  # a burst is shorter
_PREFIXES_MAX: Final = 64  # messages of newcomers, in the life of a topic
_CHANGES_MAX: Final = 256  # without a proof, after which an identifier names passing things
_GUESTS_MAX: Final = 64
_FEW_CONTENTS: Final = 3
_RETURNS_TO_PROVE: Final = 2  # as in A B A B
_TURN_MS_MAX: Final = 3_600_000  # a former owner that returns later is a spare, and takes no turns


class Turns:
    def __init__(self, owner: str) -> None:
        self.owner = owner
        self.owner_pause: int = 1000  # its longest, in ms
        self.owner_seen: int = 0
        self.content = owner  # of the present turn
        self.messages: int = 0  # of the present turn
        self.began: int = 0
        self.changes: int = 0
        self.is_unsaved: bool = False

    def is_routine(self, content: str) -> bool:
        """Tell whether the owner merely goes on, so that ``see`` is all that its message needs."""
        return content == self.content and content == self.owner and self.messages > 0

    def see(self, content: str, arrived: int) -> None:
        if content != self.content:
            self.content, self.messages = content, 0
            self.changes += 1
        if self.messages == 0:
            self.began = arrived
            self.owner_seen = self.owner_seen or arrived  # a restart does not make the owner overdue
        self.messages += 1
        if content == self.owner:
            pause = arrived - self.owner_seen
            if pause > self.owner_pause:
                self.is_unsaved = self.is_unsaved or 2 * pause > 3 * self.owner_pause
                self.owner_pause = pause
            self.owner_seen = arrived

    def has_stayed(self, ms: int, now: int) -> bool:
        return self.messages >= _MESSAGES_TO_STAY and now - self.began >= ms

    def hand_over_after(self, ms: int, now: int) -> bool:
        """Make a content the owner that has sent alone for so long, while the owner is overdue."""
        if self.content == self.owner or now - self.owner_seen <= 2 * self.owner_pause or not self.has_stayed(ms, now):
            return False
        self.owner, self.owner_seen, self.is_unsaved = self.content, now, True
        return True


@final
class Identifier(Turns):
    """A login, or a field that names equipment. A newcomer has a prefix until the owner returns, or is overdue."""

    def __init__(self, owner: str) -> None:
        super().__init__(owner)
        self.prefixes_left: int = _PREFIXES_MAX
        self.guests: list[str] = []  # contents that have series of their own, and so share none
        self.has_prefix: bool = False  # the last message needs one
        self.has_new_owner: bool = False  # the last message has made a newcomer with a prefix the owner
        self.known: dict[str, int] = {owner: 0}  # the contents, with the last arrival of those that were replaced
        self._returns: int = 0

    def is_proven(self) -> bool:
        """Tell whether several devices take turns."""
        return self._returns >= _RETURNS_TO_PROVE

    def is_spent(self) -> bool:
        return self.changes > _CHANGES_MAX

    def takes_as_guest(self, content: str, has_new_series: bool) -> bool:
        if has_new_series and content not in self.known and content not in self.guests:
            self.guests = [*self.guests, content][:_GUESTS_MAX]
            self.is_unsaved = True
        return content in self.guests

    def follow(self, content: str, arrived: int, may_grow: bool) -> None:
        if content != self.content and content in self.known and self.messages > 0:
            is_spare = 0 < self.known[content] < arrived - _TURN_MS_MAX
            self._returns = 0 if is_spare else self._returns + 1
        if may_grow or content in self.known or len(self.known) < _FEW_CONTENTS:
            self.known[content] = 0
        self.see(content, arrived)
        had_prefix = self.has_prefix and self.messages > 1  # a burst keeps it, however long it is
        former, former_seen = self.owner, self.owner_seen
        if self.hand_over_after(STAY_MS, arrived):
            self.known[former] = former_seen
            self.prefixes_left //= 4
        self.has_new_owner = had_prefix and self.owner != former
        self.has_prefix = content != self.owner and (had_prefix or self.prefixes_left > 0)
        if self.has_prefix and self.prefixes_left > 0:
            self.prefixes_left -= 1
            self.is_unsaved = True
