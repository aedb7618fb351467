"""The rules for giving a login a role, which hold for the command, the API, the browser and the setup file alike."""

from typing import Final

from gateway.common.auth.passwords import PASSWORD_CHARS_MIN, Passwords
from gateway.common.auth.policy import ADMIN, Access
from gateway.common.base.acl import APPLICATION, DEVICE, OPERATOR
from gateway.common.settings.table import Settings

_MANAGERS: Final = (ADMIN, OPERATOR)


def role_of_new_login(name: str, access: Access, settings: Settings) -> str:
    """Return the role of a login for which nobody names one. It is a device, unless the settings say otherwise.

    If ACL rules already say what this name may do, it gets no role, since a role would add to their rights.
    """
    acl = access.acl(settings.acl)
    if acl is not None and any(rule.allow for rule in acl.rules_of(name, "")):
        return ""
    return APPLICATION if any(row.name == name for row in settings.collector) else DEVICE


def short_password_fault(name: str, role: str, password: str) -> str:
    """Say why a password is too short for a role, or return ""."""
    if role in _MANAGERS and len(password) < PASSWORD_CHARS_MIN:
        return f"{name}: expected a password of at least {PASSWORD_CHARS_MIN} characters for an {role}"
    return ""


def password_fault(name: str, role: str, new_password: str, passwords: Passwords, access: Access) -> str:
    """Say why a user may not have this role with its password, or return "". ``new_password`` is "" if it stays."""
    if new_password:
        return short_password_fault(name, role, new_password)
    gains_rights = role in _MANAGERS and access.role_of(name) not in (ADMIN, role)
    if gains_rights and passwords.may_be_short(name):
        return (
            f"{name}: an {role} needs a password of at least {PASSWORD_CHARS_MIN} characters, "
            "and the present password may be shorter: set a new password first"
        )
    return ""
