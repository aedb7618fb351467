"""What the removal of a login means for the machines that share it."""

from collections.abc import Sequence
from typing import Final

from gateway.common.base.wording import first_few

_NAMED_MAX: Final = 20


def cut_off_text(login: str, machines: Sequence[str]) -> str:
    return f"Without the login {login}, these machines are cut off: {first_few(list(machines), _NAMED_MAX)}."
