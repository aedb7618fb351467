"""User names, how they were verified, and which users exist."""

from typing import Final, NamedTuple, final

# How a user name was verified. These numbers are stored.
UNRECORDED: Final = 0  # stored by a version that did not record it
UNVERIFIED: Final = 1  # no user name, or one without a password or certificate
PASSWORD: Final = 2
CERTIFICATE: Final = 3

VOUCHED: Final = "management API"  # the peer of a connection whose user the web process has authenticated
INPUT_USER_PREFIX: Final = "input:"  # the password file cannot hold a name with a colon
MONITOR_PREFIX: Final = "forebay-browser-"  # client id prefix of the topic browser

LOGGED_CHARS_MAX: Final = 200


class Identity(NamedTuple):
    """The publisher of a stored will or delayed message."""

    user: str
    proof: int
    realm: int = 0


@final
class Users:
    """The users that the gateway knows."""

    def __init__(self) -> None:
        self.passwords: set[str] | None = None  # names in the password file, None = there is no such file
        self.certificates: bool = False  # client certificates identify users
        self.removed: set[str] = set()
        self.devices: set[str] = set()  # the users with the role device
        self.reserved: dict[str, str] = {}  # client id -> the only user who may create its session
        self.inputs: dict[str, str] = {}  # the user name of each input -> its topic
        self.outputs: set[str] = set()  # their user names, which no password file can hold either

    def input_topic(self, user: str, proof: int) -> str:
        """Return the only topic of an input, or "" for any other user. No password file can hold an input's name."""
        return self.inputs.get(user, "") if proof == PASSWORD else ""

    def is_output(self, user: str, proof: int) -> bool:
        return proof == PASSWORD and user in self.outputs

    def is_removed(self, user: str, proof: int) -> bool:
        """Tell whether a user who once logged in with this authentication method no longer exists."""
        if not user or proof == UNVERIFIED or self.input_topic(user, proof) or self.is_output(user, proof):
            return False
        passwords = self.passwords
        return user in self.removed or (proof == PASSWORD and passwords is not None and user not in passwords)

    def knows(self, user: str) -> bool:
        """Tell whether a name is that of a present or removed user, without the help of a certificate."""
        return self.proof_for(user) == PASSWORD or user in self.inputs or user in self.removed

    def proof_for(self, user: str) -> int:
        """Return this user's authentication method, or UNVERIFIED if the user cannot log in."""
        if user in self.outputs or (self.passwords is not None and user in self.passwords):
            return PASSWORD
        return CERTIFICATE if user and self.certificates and user not in self.removed else UNVERIFIED


def quoted(text: str) -> str:
    """Quote and shorten client-supplied text for the log."""
    return repr(text) if len(text) <= LOGGED_CHARS_MAX else repr(text[:LOGGED_CHARS_MAX]) + "..."


def describe(peer: str, client_id: str, user: str, is_known: bool = True) -> str:
    """Name a connection in the log. An unknown user name is left out, since it may be a password in the wrong field."""
    who = f"user {quoted(user)}" if is_known else "an unknown user"
    return f"client {quoted(client_id)} from {peer}, {who if user else 'no user'}"
