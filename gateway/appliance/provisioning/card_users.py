"""Keep the admins and the users defined on the card when the card supplies a different password file.

Call ``hashes_of`` before the new settings apply, and ``carry_over`` afterwards: ``places.users`` is the password file
that is active at the time.
"""

from collections.abc import Collection, Mapping

from gateway.appliance.provisioning import setup_code
from gateway.appliance.provisioning.effects import Places
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access


def hashes_of(places: Places, names: Collection[str]) -> dict[str, str]:
    """Return the password hashes of the admins and of these users. Raises AuthError and AccessError."""
    wanted = {*names, *Access(places.access).admins}
    return {name: hashed for name, hashed in Passwords(places.users).read()[0].items() if name in wanted}


def carry_over(places: Places, hashes: Mapping[str, str]) -> None:
    """Copy these users into the active password file. Existing users of the same name are replaced, because they would
    otherwise inherit the copied users' roles.
    """
    Passwords(places.users).put(hashes)


def recover_admins(places: Places) -> None:
    """Restore the admins that were left in the default password file, if the active password file has no admin."""
    access, default = Access(places.access), places.data / "passwd"
    # The setup user is the temporary login of a gateway without an admin, and does not count as one.
    if places.users != default and setup_code.is_needed(Passwords(places.users), access):
        hashes = Passwords(default).read()[0]
        carry_over(places, {name: hashes[name] for name in access.admins & hashes.keys() - {setup_code.USER}})
