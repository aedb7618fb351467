"""A realm: listeners that have their own users or ACL rules."""

from typing import Final, final

from gateway.core.base.acl import Acl
from gateway.core.base.identity import Users

# Realm ids are stored. All others are derived from the realm's name.
DEFAULT_REALM: Final = 0
UNKNOWN_REALM: Final = 1  # marks an imported session whose login was not recorded
REALM_COUNTER: Final = "session.realm"  # the counter row that stores a session's realm


@final
class Realm:
    """A set of listeners with their own users and rules. ``acl`` includes the roles of the gateway's users; None =
    unrestricted.

    With ``foreign_users``, names do not come from the gateway's password file. They get ``foreign_acl`` instead, so
    that nobody inherits the role of a gateway user with the same name. With ``trusts_names``, user names are accepted
    without verification.
    """

    def __init__(self, users: Users, acl: Acl | None) -> None:
        self.users = users
        self.acl = acl
        self.foreign_users: bool = False
        self.foreign_acl: Acl | None = None
        self.trusts_names: bool = False
