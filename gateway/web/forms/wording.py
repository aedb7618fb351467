"""Show the messages of operations in a form: with its labels in place of options, and without advice to run commands.

That needs the parts of a ``Message``. Any other text keeps its words. Times are given in the visitor's zone.
"""

from collections.abc import Mapping

from gateway.common.messages import Message
from gateway.common.util.masking import mask_urls
from gateway.web.forms.fields import SECRET, Field
from gateway.web.views.times import localized


def shown(text: str, fields: tuple[Field, ...], with_lead: bool = True) -> str:
    def label_of(argument: str) -> str:
        field = _field(fields, argument)
        return f'"{field.label}"' if field else argument.replace("_", " ")

    return localized(mask_urls(text.in_form(label_of, with_lead) if isinstance(text, Message) else text))


def blame(error: str, fields: tuple[Field, ...], typed: Mapping[str, str]) -> tuple[Field | None, str]:
    """Return the field that an error is about, if any, and the text to show."""
    if isinstance(error, Message):
        field = _field(fields, error.parts.about)
        return field, shown(error, fields, with_lead=field is None)
    for field in fields:  # an error without parts is about the field whose value it quotes first
        values = () if field.kind is SECRET else typed.get(field.name, "").splitlines()
        if any(error.startswith((f"{value}: ", f"{value!r}: ")) for value in values if value):
            return field, localized(error)
    return None, localized(error)


def printed(lines: list[str]) -> str:
    """Return a collector's settings, with advice that fits the browser."""
    return "".join(f"{line.in_form(str, True) if isinstance(line, Message) else line}\n" for line in lines)


def _field(fields: tuple[Field, ...], path: str) -> Field | None:
    """Find the field for an argument, or for the longest end of a key's path, such as uplink[1].heartbeat."""
    keys = [key.partition("[")[0] for key in path.split(".")]
    ends = [".".join(keys[at:end]) for end in range(len(keys), 0, -1) for at in range(end)]
    return next((field for end in ends for field in fields if end == field.name or end in field.aka), None)
