"""Template rendering."""

import socket
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final, final

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup

from gateway import __version__
from gateway.common.installation import privileged
from gateway.common.messages import for_form
from gateway.common.settings.groups.output import ALL_DATABASES
from gateway.common.settings.plc.protocols import ANY_PROTOCOL
from gateway.common.status.drop_reasons import drop_reason
from gateway.common.util.units import count, rate, size, span
from gateway.web import manual
from gateway.web.everyday_settings import labelled
from gateway.web.navigation import FOR_ADMINS, FOR_VIEWERS
from gateway.web.views.names import named
from gateway.web.views.times import clock_of, range_of

type Values = dict[str, Any]  # the context of a template
HERE: Final = Path(__file__).parent
LISTS_BYTES: Final = 85_000  # of a page: with all around them, styles and script it stays below 175,000
ROW_BYTES_MAX: Final = 20_000  # one name without end must not hide all the others


@final
class Room:
    """A size limit for a list. Rows are rendered in order until it is reached."""

    def __init__(self, share: float = 1.0) -> None:
        self.left_out = 0
        self._bytes = int(share * LISTS_BYTES)

    def first(self, most: int, rows: Sequence[Any]) -> Sequence[Any]:
        """Return at most so many rows, and count the others as left out."""
        self.left_out += max(0, len(rows) - most)
        return rows[:most]

    def row(self, caller: Callable[[], str]) -> str:
        """Return the rendered row, or nothing once the limit is reached. Used with ``{% call %}``."""
        row = caller() if self._bytes > 0 else ""
        size = len(row.encode())
        if size <= ROW_BYTES_MAX:
            self._bytes -= size
            if self._bytes > 0:
                return row
        self.left_out += 1
        return ""

    def around(self, caller: Callable[[], str]) -> str:
        """Count the markup around the rows against the limit."""
        text = caller()
        self._bytes -= len(text.encode())
        return text


@final
class Pages:
    """Renders templates with autoescaping, because client ids and topics are untrusted."""

    def __init__(self, **constants: object) -> None:
        self._templates = Environment(
            loader=FileSystemLoader(HERE / "templates"),
            autoescape=True,
            undefined=StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
        )
        self._templates.globals.update(host=socket.gethostname(), version=__version__, Room=Room, for_admins=FOR_ADMINS)
        self._templates.globals.update(for_viewers=FOR_VIEWERS, only_views=False, **constants)
        self._templates.globals.update(all_databases=ALL_DATABASES, any_protocol=ANY_PROTOCOL)
        self._templates.globals["has_root_service"] = privileged.available
        self._templates.globals["manual_for"] = manual.for_page
        self._templates.filters.update(pairs=_pairs, labelled=labelled, for_form=for_form)
        self._templates.filters.update(number=count, size=size, span=span, rate=rate, clock=clock_of, named=named)
        self._templates.globals.update(range_of=range_of, drop_reason=drop_reason)

    def fragment(self, name: str, values: Values) -> Markup:
        return Markup(self._templates.get_template(f"{name}.html").render(values))

    def page(self, name: str, values: Values) -> str:
        return self._templates.get_template(f"{name}.html").render(values)


def _pairs(items: Iterable[Any], value: str = "", text: str = "") -> list[tuple[str, str]]:
    """Return the options of a select element, built from a list of words or from two keys of each row."""
    return [(item[value], item[text]) if value else (item, item) for item in items]
