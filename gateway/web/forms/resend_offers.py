"""Show the resends that an operation offers as buttons, which open the form for a resend."""

import shlex
from itertools import pairwise
from typing import Final

from gateway.common.base.destinations import output_id
from gateway.common.messages import Message
from gateway.common.util.times import parse_time
from gateway.web.forms.form import Link, Note, link

REREAD: Final = "reread"  # in the form's link: the sources to which it is limited, one on each line


def as_note(text: str) -> Note:
    """The offer of a resend is the only note that a form words differently."""
    return Note(text.in_form(str, True), bad=True) if isinstance(text, Message) else Note(text)


def resend_link(command: str) -> Link:
    """The command has the form ``forebay resend DATABASE --since TIME --reread NAME ...``."""
    _, _, database, _, since, *options = shlex.split(command)
    sources = "\n".join(value for option, value in pairwise(options) if option == "--reread")
    query = {"to": output_id(database), "since": parse_time(since, 0), "reading": "today", REREAD: sources}
    return link(f"Resend the rows to {database}", "/resend", **query)
