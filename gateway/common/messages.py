"""A message for people that also has a code and fields, so that no program has to read its words."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Self, final


class Parts(NamedTuple):
    """What a message is made of. The texts are templates for ``str.format``.

    They can use the ``fields``, and ``{option[drain_rate]}``, which is ``--drain-rate`` on the command line and the
    label of that field in a form.
    """

    code: str
    text: str
    fields: Mapping[str, Any]  # JSON values
    about: str = ""  # the argument, or the path of the setting, that is at fault
    lead: str = ""  # comes before the text and names that argument; a form marks the field instead
    advice: str = ""  # comes after the text and names a command; a form leaves it out
    form_advice: str = ""  # what a form says instead


@final
class _Options:
    """The value of ``option`` in a template."""

    def __init__(self, name_of: Callable[[str], str]) -> None:
        self._name_of = name_of

    def __getitem__(self, argument: str) -> str:
        return self._name_of(argument)


@final
class Message(str):
    """The text for the command line. Pass it wherever a text goes: to an exception, or as a warning."""

    parts: Parts

    def __new__(cls, parts: Parts) -> Self:
        template = parts.lead + parts.text + parts.advice
        made = super().__new__(cls, _filled(template, parts, lambda argument: "--" + argument.replace("_", "-")))
        made.parts = parts
        return made

    def __str__(self) -> str:
        return self  # so that str(error) of an exception has the parts too

    def __reduce__(self) -> tuple[type[Self], tuple[Parts]]:
        return type(self), (self.parts,)

    def in_form(self, label_of: Callable[[str], str], with_lead: bool) -> str:
        """Return the text for a form. ``label_of`` names the field of an argument."""
        parts = self.parts
        return _filled((parts.lead if with_lead else "") + parts.text + parts.form_advice, parts, label_of)


def _filled(template: str, parts: Parts, name_of: Callable[[str], str]) -> str:
    return template.format_map({**parts.fields, "option": _Options(name_of)})


def message(
    code: str, text: str, /, *, about: str = "", lead: str = "", advice: str = "", form_advice: str = "", **fields: Any
) -> Message:
    return Message(Parts(code, text, fields, about, lead, advice, form_advice))


def invalid(argument: str, value: object, expected: str) -> Message:
    """Say that an argument has a value which is not allowed."""
    lead = f"{{option[{argument}]}} "
    return message(
        "invalid_value", "{value}: expected {expected}", about=argument, lead=lead, value=str(value), expected=expected
    )


def for_form(text: str) -> str:
    """Return a note as a page shows it, without the command for which the page has a button."""
    return text.in_form(str, True) if isinstance(text, Message) else text


def parts_of(error: BaseException) -> Parts | None:
    text = str(error)
    return text.parts if isinstance(text, Message) else None
