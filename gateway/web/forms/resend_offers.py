"""Show the resends that an operation offers as buttons, which open the form for a resend."""

from typing import Final

from gateway.common.base.destinations import output_id
from gateway.common.messages import Message, for_form
from gateway.common.util.times import parse_time
from gateway.web.forms.form import Link, Note, link

REREAD: Final = "reread"  # in the form's link: the sources to which it is limited, one on each line


def as_note(text: str) -> Note:
    """The offer of a resend is the only note that a form words differently."""
    return Note(for_form(text), bad=isinstance(text, Message))


def resend_link(command: str) -> Link:
    assert isinstance(command, Message)  # from ``resend_command``
    database, since, sources = (command.parts.fields[name] for name in ("database", "since", "sources"))
    query = {"to": output_id(database), "since": parse_time(since, 0), "reading": "today", REREAD: "\n".join(sources)}
    return link(f"Resend the rows to {database}", "/resend", **query)
