"""The declared sources: how long each may be silent (docs/reference/monitoring.md), and how its payloads are read."""

import dataclasses
import itertools
import re
from collections.abc import Container, Mapping
from typing import Any, Final, final

from gateway.common.base.source_tags import head_of
from gateway.common.base.topics import check_filter
from gateway.common.base.value_options import Options, SourceOptions
from gateway.common.settings.effects import REREADS, RETAGS, Edited, Effect
from gateway.common.settings.entry import RowError, group, setting
from gateway.common.settings.groups.pause import STOPS_POLLING, Moment
from gateway.common.settings.groups.source_tags import SourceTag, SourceTags, tag_set_of
from gateway.common.settings.groups.values import VALUES
from gateway.common.settings.kinds import Boolean, Duration
from gateway.common.settings.presentation import FormField, Option
from gateway.common.settings.row_kinds import Rows, bare_key, keys_of, parse_table, row_key, show_table
from gateway.common.settings.uplink_kinds import Text
from gateway.common.util.working_hours import ALWAYS, WorkingHours, working_hours

NAME_CHARS_MAX: Final = 64
LABEL_CHARS_MAX: Final = 80
LINKS: Final = ("login", "input", "seen_as")  # the keys that say which machine a source is
SILENCE: Final = Duration(1, words={"never": 0})


def _has_rules(edited: Edited) -> bool:
    return any(edited.row.get(key) for key in ("values", "tags", "series"))


def _has_rules_of_its_own(edited: Edited) -> bool:
    """A source with a series keeps its names and numbers under any topic."""
    return _has_rules(edited) and not edited.row.get("series")


_MOVES_ITS_RULES: Final = Effect(
    "Its reading options and tags then apply to other topics, which changes the names or numbers of new values.",
    _has_rules_of_its_own,
)
_GETS_RULES: Final = Effect(
    "Its values can then get other names, numbers or times, or be left out. Stored rows stay.",
    lambda edited: edited.row.get("values"),
)
_LOSES_TAGS: Final = Effect(
    "If it sends again, its values are stored as it sends them, without its tags. Stored and queued values stay.",
    _has_rules,
)
_CHOOSES_SERIES: Final = Effect("This decides which series its new values continue. Stored rows stay as they are.")


def working_hours_key() -> Any:
    """Declare the key that sources and inputs share."""
    return row_key(
        Text(
            "always, irregular, or days and times such as mon-fri 06:00-22:00, sat 06:00-14:00 Europe/Berlin",
            _is_working_hours,
        ),
        ALWAYS,
        "When it is [expected to run](monitoring.md#machines-that-are-off-at-times).",
        option=Option("HOURS", "When it runs: always, irregular, or such as 'mon-fri 06:00-22:00 Europe/Berlin'."),
        form=FormField(
            "Working hours",
            "Such as mon-fri 06:00-22:00, or irregular. Empty for always. Without a zone, they get your browser's.",
        ),
        since="0.5.0",
    )


def _is_working_hours(text: str) -> bool:
    try:
        working_hours(text)
    except ValueError:
        return False
    return True


def _is_data_filter(text: str) -> bool:
    usable = text.isprintable() and len(text) <= 200 and check_filter(text, 0)
    return not text or (usable and not text.startswith(("$", "spBv1.0/", "STATE/")))


def _is_node(text: str) -> bool:
    return not text or (text.isprintable() and len(text) <= 180 and bool(re.fullmatch(r"[^+#/]+/[^+#/]+", text)))


def _is_series(text: str) -> bool:
    return _is_data_filter(text) and "#" not in text


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class SourceRule:
    """One ``[[source]]``. ``silence`` is in seconds."""

    name: str = bare_key(
        Text("a name of letters, digits and . _ -", re.compile(rf"[A-Za-z0-9._-]{{1,{NAME_CHARS_MAX}}}")),
        None,
        "Its name in alarms and in the report.",
    )
    label: str = row_key(
        Text(f"one line of at most {LABEL_CHARS_MAX} characters", lambda text: len(text) <= LABEL_CHARS_MAX),
        "",
        "What people call it. Pages, lists, alarms and the report show the label.",
        option=Option("TEXT", "What people call it, such as 'Härteofen 1'."),
        form=FormField("Label", "What people call it, such as Härteofen 1."),
        since="0.8.0",
    )
    login: str = bare_key(Text("a user name"), "", "The login of its device. Default: its name.", since="0.8.0")
    input: str = bare_key(
        Text("the name of an input"), "", "The input that reads its PLC. Default: its name.", since="0.8.0"
    )
    seen_as: str = bare_key(
        Text("a name in the list of sources"),
        "",
        "The name under which the gateway lists it, if it has neither a login of its own nor an input.",
        since="0.8.0",
    )
    topic: str = row_key(
        Text("a topic filter outside $ and Sparkplug topics; an edge node is given as node", _is_data_filter),
        "",
        "The topics on which it publishes.",
        option=Option("FILTER", "The topics that it publishes.", flags=("--topic", "-t")),
        form=FormField(
            "Topic filter",
            "Such as line4/press/#. If it covers several machines, you get an alarm only when all of them are silent.",
        ),
        effect=_MOVES_ITS_RULES,
    )
    node: str = row_key(
        Text("GROUP/NODE, without wildcards", _is_node),
        "",
        "Its Sparkplug edge node, in place of a topic.",
        option=Option("GROUP/NODE", "Its Sparkplug edge node, instead."),
        form=FormField("Sparkplug node", "In place of a topic filter: GROUP/NODE"),
        effect=_MOVES_ITS_RULES,
    )
    silence: int = row_key(
        SILENCE,
        "5m",
        "Raise an alarm after so long without a message.",
        option=Option(help="Raise an alarm after so long without a message; or never."),
        form=FormField(
            "Longest silence",
            "Such as 5m or 1h: more than its longest normal pause. Or never.",
            shows_default=True,
            required=True,
        ),
    )
    working_hours: str = working_hours_key()
    paused_until: int = bare_key(Moment(), "", "The end of its pause; see forebay source pause.", since="0.8.0")
    stop_polling: bool = bare_key(
        Boolean(), False, "Do not read its PLC during that pause.", since="0.8.0", effect=STOPS_POLLING
    )
    values: Options | None = bare_key(
        VALUES,
        False,
        "How its payloads are [read as values](values.md#options). With it, `silence` defaults to never.",
        since="0.5.0",
        effect=REREADS,
    )
    series: str = bare_key(
        Text("the beginning of a topic, or GROUP/NODE for a Sparkplug node", _is_series),
        "",
        "The topic or node under which its values are stored; see forebay source replace.",
        option=Option("TOPIC", "Store its values under this topic or GROUP/NODE, in place of its own."),
        since="0.8.0",
        effect=_CHOOSES_SERIES,
    )
    tags: tuple[SourceTag, ...] = bare_key(
        SourceTags(), "", "The names, units and scales of its values, as CSV text.", since="0.8.0"
    )

    @property
    def hours(self) -> WorkingHours | None:
        """None if it always runs."""
        return working_hours(self.working_hours)

    @property
    def has_link(self) -> bool:
        return bool(self.login or self.input or self.seen_as)

    @property
    def has_topics(self) -> bool:
        """Without any, it only gives its linked machine a label, working hours or a pause."""
        return bool(self.topic or self.node)

    @property
    def filter(self) -> str:
        group, _, node = self.node.partition("/")
        return self.topic or f"spBv1.0/{group}/+/{node}/#"


FIELDS: Final = keys_of(SourceRule)


def name_for(subject: str, taken: Container[str]) -> str:
    """Make up a free name for the source of a topic or a node."""
    stem = re.sub(r"[^A-Za-z0-9._]+", "-", subject).strip("-")[: NAME_CHARS_MAX - 6] or "source"
    numbered = (stem if number == 1 else f"{stem}-{number}" for number in itertools.count(1))
    return next(name for name in numbered if name not in taken)


def has_only_tags(given: Mapping[str, object]) -> bool:
    """Tell whether a row is there only to hold a machine's tags."""
    naming = {"name", "label", "topic", "node", *LINKS}
    return given.keys() - naming == {"tags", "silence"} and given["silence"] == "never"


def default_silence(values: object, has_topics: bool = True) -> str:
    """Saying how a source is read or labelled does not by itself mean that it is expected."""
    return str(FIELDS["silence"].default) if has_topics and not values else "never"


@final
class SourceRules(Rows[SourceRule]):
    allowed = "tables with name, either topic or node, and optionally silence, working_hours and values"
    keys = FIELDS
    unique = "name"

    def effect_of_removing(self, given: Mapping[str, object]) -> Effect | None:
        return REREADS if given.get("values") else _LOSES_TAGS

    def effect_of_adding(self, given: Mapping[str, object]) -> Effect | None:
        return RETAGS if given.get("tags") and not given.get("values") else _GETS_RULES

    def row(self, given: Mapping[str, object], at: str) -> SourceRule:
        has_topics = bool(given.get("topic") or given.get("node"))
        row = parse_table(SourceRule, FIELDS, given, at, silence=default_silence(given.get("values"), has_topics))
        if (row.topic and row.node) or not (row.has_topics or row.has_link):
            raise RowError(f"{at}.topic", row.topic, "either a topic or a node")
        if not row.has_topics and (row.silence or row.values is not None or row.tags or row.series):
            raise RowError(f"{at}.topic", "", "a topic or a node, for a source with a silence, reading options or tags")
        if len(links := [key for key in LINKS if given.get(key)]) > 1:
            raise RowError(f"{at}.{links[1]}", given[links[1]], f"only one of the keys {', '.join(LINKS)}")
        if row.node and row.values not in (None, Options(arrival_time=True)):
            raise RowError(f"{at}.values", given["values"], "no reading option but arrival_time for a Sparkplug node")
        if row.series and (expected := _series_expected_for(row)):
            raise RowError(f"{at}.series", row.series, expected)
        return row

    def show_row(self, row: SourceRule) -> str:
        return show_table(FIELDS, row, silence=default_silence(row.values, row.has_topics))


def _series_expected_for(row: SourceRule) -> str:
    """Say what the series must be like, if it cannot stand in for the source's topic or node."""
    if row.node:
        return "" if _is_node(row.series) else "GROUP/NODE, without wildcards"
    head = head_of(row.topic)
    if not head:
        return "no series for a topic filter that has only wildcards"
    if row.series.count("+") != head.count("+"):
        return f"a topic that can stand in for {head}, with as many +"
    return ""


@group("Sources")
class SourceSettings:
    source: list[SourceRule] = setting(
        "source", SourceRules(), [], "Machines, with their longest silence and reading options; see forebay source add."
    )

    @property
    def source_options(self) -> SourceOptions:
        options = [(row.filter, row.values) for row in self.source if row.values is not None]
        tag_sets = [tag_set_of(row.filter, row.series, row.tags) for row in self.source if row.tags or row.series]
        return SourceOptions(options, tag_sets)
