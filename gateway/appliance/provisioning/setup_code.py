"""The one-time setup code: the password of the user ``setup``, shown on the console until there is an admin.

Gateways share no default password, and the code stops working after setup.
"""

import secrets
from typing import Final

from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import ADMIN, Access

USER: Final = "setup"
_LETTERS: Final = "ABCDEFGHJKMNPQRSTUVWXYZ23456789"  # none that look alike
_GROUPS: Final = 3
_GROUP_CHARS: Final = 4


def make_code() -> str:
    """Generate a code of about 59 bits that is easy to read from a screen."""
    words = ["".join(secrets.choice(_LETTERS) for _ in range(_GROUP_CHARS)) for _ in range(_GROUPS)]
    return "-".join(words)


def is_needed(passwords: Passwords, access: Access) -> bool:
    """Return whether there is no admin other than ``setup``."""
    return not any(name in access.admins for name in passwords.names() if name != USER)


def is_offered(passwords: Passwords, access: Access) -> bool:
    return USER in passwords.names() and USER in access.admins and is_needed(passwords, access)


def offer(saved_code: str, passwords: Passwords, access: Access) -> str:
    """Return the code: ``saved_code`` if it is still valid, else a new one, or "" if none is needed.

    Raises AuthError and AccessError.
    """
    valid = bool(saved_code) and USER in passwords.names() and passwords.verify(USER, saved_code.encode())
    if not is_needed(passwords, access):
        if valid or USER in access.admins:  # otherwise it is a user that the owner made
            finish(passwords, access)
        return ""
    code = saved_code if valid else make_code()
    if not valid:
        passwords.add(USER, code.encode())  # first: an earlier password must not become an admin's
    if USER not in access.admins:
        with access.change():
            access.set_role(USER, ADMIN)
    return code


def end_if_spent(passwords: Passwords, access: Access) -> None:
    """Make the code invalid if there is another admin. Raises AuthError and AccessError."""
    if USER in access.admins and not is_needed(passwords, access):
        finish(passwords, access)


def finish(passwords: Passwords, access: Access) -> None:
    """Make the code invalid. Raises AuthError and AccessError."""
    passwords.reload()
    if USER in passwords.names():
        passwords.remove(USER)
    with access.change():
        access.set_role(USER, "")
