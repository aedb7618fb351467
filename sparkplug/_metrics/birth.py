"""Use a birth as a lookup table of the names, aliases and datatypes in the data that follows it."""

from collections.abc import Hashable, Iterable
from hashlib import blake2b
from typing import Final, final

from sparkplug._metrics.members import Members, member_of, remove_metrics
from sparkplug._metrics.merge import PbMetric, add_member_datatypes, mark_historical
from sparkplug._metrics.metric_table import BD_SEQ, REBIRTH
from sparkplug._metrics.numbers import convert
from sparkplug.sparkplug_b_pb2 import Payload as Pb

UNKNOWN: Final = -1
SESSION: Final = -2  # bdSeq or Node Control/Rebirth: they belong to a session and are never forwarded
_CONTROLS: Final = ("Node Control/", "Device Control/")
_OTHER_TYPE: Final = " with this datatype"


@final
class Birth:
    """The NBIRTH or DBIRTH at a log ``offset``. Metrics are identified by their index in it.

    ``at``: its timestamp. ``shape``: equal for births with the same names, aliases, datatypes and template members.
    ``earlier``: the source's other births that late data may refer to. A ``late`` birth was never in force.
    """

    __slots__ = (
        "_datatypes",
        "_meanings",
        "_members",
        "_names",
        "at",
        "by_alias",
        "by_name",
        "data",
        "earlier",
        "late",
        "offset",
        "shape",
        "templates",
    )

    def __init__(self, message: Pb, offset: int, of_node: bool, received: int = 0, late: bool = False) -> None:
        """Index a birth. Metrics without a timestamp get the payload's timestamp, or else ``received``; this modifies
        ``message``.
        """
        self.offset = offset
        self.at = message.timestamp = message.timestamp or received
        self.late = late
        self.earlier: list[Birth] = []
        self._datatypes: list[int] | None = None
        self._meanings: dict[int, tuple[Hashable, int]] | None = None
        self._members: Members | None = None
        self._names: dict[int, str] = {}  # of the templates, by index
        self.by_name: dict[str, int] = {}
        self.by_alias: dict[int, int] = {}
        self.templates: dict[int, bytes] = {}  # the encoded instances, by index
        shape = []
        for index, metric in enumerate(message.metrics):
            if not metric.timestamp:
                metric.timestamp = self.at
            own = of_node and metric.name in (BD_SEQ, REBIRTH)
            if metric.name:
                self.by_name[metric.name] = SESSION if own else index
            if metric.HasField("alias"):
                self.by_alias[metric.alias] = SESSION if own else index
            if metric.HasField("template_value"):
                self.templates[index] = metric.template_value.SerializeToString()
                self._names[index] = metric.name
            if not own:
                shape.append(_describe(metric))
        if of_node:
            self.by_name |= {BD_SEQ: SESSION, REBIRTH: SESSION}
        self.by_name.setdefault(BD_SEQ, SESSION)  # some nodes repeat it in the data of their devices
        self.shape = blake2b("".join(sorted(shape)).encode(), digest_size=16).digest()
        self.data = message.SerializeToString()

    def message(self) -> Pb:
        """Return a copy of the payload."""
        return Pb.FromString(self.data)

    @property
    def former(self) -> Birth | None:
        """The source's last birth with different metric definitions."""
        return next((birth for birth in reversed(self.earlier) if birth.shape != self.shape), None)

    def meanings(self) -> dict[int, tuple[Hashable, int]]:
        """Return the name and datatype of each alias. For members, the paths stand in for the name."""
        if self._meanings is None:
            metrics = self.message().metrics
            self._meanings = {
                metric.alias: (metric.name, metric.datatype) for metric in metrics if metric.HasField("alias")
            }
            for alias, paths in self.members().by_alias.items() if self.templates else ():
                names = self.members().meaning(alias)
                self._meanings[alias] = ((self._meanings.get(alias), names), paths[0][-1].datatype)
        return self._meanings

    def members(self) -> Members:
        if self._members is None:
            metrics = self.message().metrics
            templates = [metrics[index] for index in self.templates if isinstance(metrics[index].name, str)]
            self._members = Members(member_of(one) for one in templates if not one.template_value.is_definition)
        return self._members

    def owner(self, metric: PbMetric) -> int:
        """Like ``index``, but a member that is sent outside its instance gets the index of the instance."""
        index = self.index(metric)
        if index == UNKNOWN and self.templates and (path := self.members().find(metric)):
            return self.by_name.get(path[0].name, UNKNOWN)
        return index

    def nest_members(self, message: Pb) -> list[str]:
        """Put the members of data into their instances and name them, in place. Remove the members that get no name,
        and return their labels.
        """
        keeps, unknown = [], []
        for metric in message.metrics if self.templates else ():
            index = self.index(metric)
            if index == UNKNOWN or index in self._names:
                self.members().nest(metric, self._names.get(index))
            has_members = index in self._names and metric.HasField("template_value")
            lost = remove_metrics(metric.template_value, lambda member: not member.name) if has_members else []
            unknown += [f"alias {alias}" for alias in lost]
            keeps.append(not lost or len(metric.template_value.metrics) > 0)
        keep_metrics(message, keeps)
        return unknown

    def extends(self, other: Birth) -> bool:
        """Tell whether this birth only adds metrics to another, so that it defines all data that follows the other."""
        return self._definitions() >= other._definitions()

    def _definitions(self) -> set[str]:
        return {_describe(metric) for metric in self.message().metrics if self.by_name.get(metric.name) != SESSION}

    def index(self, metric: PbMetric) -> int:
        """Look up a metric by its alias, or else by its name. Returns UNKNOWN or SESSION if it has no index."""
        found = self.by_alias.get(metric.alias) if metric.HasField("alias") else None
        return self.by_name.get(metric.name, UNKNOWN) if found is None else found

    def resolve(self, message: Pb, at: int, historical: bool) -> tuple[list[int], list[str]]:
        """Prepare data for forwarding, in place. Return the metrics' indexes, and the labels of the removed metrics.

        Metrics without a timestamp get ``at``. This loop is the main cost of a replay.
        """
        by_alias, templates = self.by_alias, self.templates
        members = self.nest_members(message) if templates else []
        indexes = []
        for metric in message.metrics:
            alias = metric.alias
            index = by_alias.get(alias) if alias else None
            if index is None:
                index = self.index(metric)
                if alias and index >= 0:  # known by its name alone
                    metric.ClearField("alias")
            indexes.append(index)
            if not metric.timestamp:
                metric.timestamp = at
            if historical:
                metric.is_historical = True
            if templates and index in templates:
                self.complete(metric)
                mark_historical(metric.template_value.metrics if historical else ())
        if not indexes or min(indexes) >= 0:
            return indexes, members
        unknown = [_label(metric) for metric, index in zip(message.metrics, indexes, strict=True) if index == UNKNOWN]
        keep_metrics(message, [index >= 0 for index in indexes])
        return [index for index in indexes if index >= 0], unknown + members

    def add_datatypes(self, message: Pb) -> None:
        """Give the metrics of data their datatypes, in place."""
        if self._datatypes is None:
            self._datatypes = [metric.datatype for metric in self.message().metrics]
        datatypes, by_alias = self._datatypes, self.by_alias
        for metric in message.metrics:
            if not metric.datatype:
                alias = metric.alias
                index = by_alias.get(alias) if alias else None
                if index is None:
                    index = self.index(metric)
                if index >= 0 and datatypes[index]:
                    metric.datatype = datatypes[index]

    def complete(self, metric: PbMetric) -> None:
        """Give the members of a template instance their datatypes."""
        born = self.templates.get(self.index(metric))
        if born is not None and metric.HasField("template_value"):
            add_member_datatypes(metric.template_value, Pb.Template.FromString(born))

    def adopt(self, message: Pb, other: Birth) -> list[str]:
        """Rewrite data that follows another birth to match this birth, by metric name and in place. Return the labels
        of removed metrics.
        """
        theirs, ours = other.message().metrics, self.message().metrics
        keeps, unknown = [], other.nest_members(message)
        for metric in message.metrics:
            there = other.index(metric)
            here = self.by_name.get(theirs[there].name, UNKNOWN) if there >= 0 else there
            fits = here >= 0 and convert(metric, theirs[there].datatype, ours[here].datatype)
            keeps.append(fits)
            if fits:
                _refer(metric, ours[here])
            elif here != SESSION:
                label = _label(metric if there < 0 else theirs[there])
                unknown.append(label + _OTHER_TYPE if here >= 0 else label)
        keep_metrics(message, keeps)
        return unknown

    def adopt_named(self, message: Pb) -> list[str]:
        """Give data that names its metrics the aliases of this birth, in place. Remove the metrics whose values do
        not fit their datatypes here, and return their labels.
        """
        ours, keeps, unknown = self.message().metrics, [], []
        for metric in message.metrics:
            here = self.by_name.get(metric.name, UNKNOWN)
            keeps.append(here < 0 or not metric.datatype or convert(metric, metric.datatype, ours[here].datatype))
            if not keeps[-1]:
                unknown.append(_label(metric) + _OTHER_TYPE)
            elif here >= 0 and ours[here].HasField("alias"):
                _refer(metric, ours[here])
                metric.ClearField("datatype")
        keep_metrics(message, keeps)
        return unknown


def as_data(birth: Pb) -> None:
    """Turn a birth into a data message with the same values, in place. A metric without an alias keeps its datatype,
    since Eclipse Tahu drops data without one that it decodes before it has processed the birth.
    """
    keep_metrics(birth, [not metric.template_value.is_definition for metric in birth.metrics])
    for metric in birth.metrics:
        if metric.HasField("alias"):
            metric.ClearField("datatype")
            metric.ClearField("name")


def as_offline(birth: Birth, at: int) -> Pb:
    """Return historical data that sets the metrics of a birth to null from this time on."""
    message = birth.message()
    as_data(message)
    names = {index: name for name, index in birth.by_name.items()}
    indexes = [birth.index(metric) for metric in message.metrics]
    keep_metrics(message, [index >= 0 and not str(names.get(index)).startswith(_CONTROLS) for index in indexes])
    _nullify(message.metrics, at)
    return Pb(timestamp=at, metrics=message.metrics)


def _nullify(metrics: Iterable[PbMetric], at: int) -> None:
    for metric in metrics:
        metric.timestamp, metric.is_historical = at, True
        metric.ClearField("properties")
        metric.ClearField("metadata")
        if metric.HasField("template_value"):
            _nullify(metric.template_value.metrics, at)
        else:
            metric.ClearField("value")
            metric.is_null = True


def keep_metrics(message: Pb, keeps: Iterable[bool]) -> None:
    """Remove the metrics whose flag is false."""
    for at, keep in reversed(list(enumerate(keeps))):
        if not keep:
            del message.metrics[at]


def _refer(metric: PbMetric, born: PbMetric) -> None:
    metric.ClearField("name")
    metric.ClearField("alias")
    if born.HasField("alias"):
        metric.alias = born.alias
    elif isinstance(born.name, str):
        metric.name = born.name


def _describe(metric: PbMetric) -> str:
    alias = metric.alias if metric.HasField("alias") else None
    if not metric.HasField("template_value"):
        return repr((metric.name, alias, metric.datatype))
    template = metric.template_value
    members = sorted(_describe(member) for member in template.metrics)
    return f"({metric.name!r}, {alias}, {template.template_ref!r}, {template.version!r}, {''.join(members)})"


def _label(metric: PbMetric) -> str:
    return f"metric {metric.name!r:.80}" if metric.name else f"alias {metric.alias}"
