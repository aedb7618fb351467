"""Find the members of a birth's template instances by name, path or alias, at any depth.

Data may name a member inside its instance, or give only its alias, or send it alone as ``INSTANCE/MEMBER`` or by its
alias. ``Members.nest`` rewrites all these into the first form, which is the only one that other code knows.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple, final

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Template
from sparkplug.sparkplug_b_pb2 import Payload as Pb

PATH_CHARS_MAX: Final = 1024  # each slash of a path costs a look-up


class Member(NamedTuple):
    """A template instance or one of its members, as a birth defines it."""

    name: str
    alias: int | None
    datatype: int
    members: dict[str, Member]


type Path = tuple[Member, ...]
"""An instance, and the members that lead from it to one member."""


def member_of(metric: Pb.Metric) -> Member:
    named = [member for member in metric.template_value.metrics if member.name and isinstance(member.name, str)]
    alias = metric.alias if metric.HasField("alias") else None
    return Member(metric.name, alias, metric.datatype, {member.name: member_of(member) for member in named})


def member_of_model(metric: Metric) -> Member:
    inner = metric.value.metrics if isinstance(metric.value, Template) else []
    members = {member.name: member_of_model(member) for member in inner if member.name}
    return Member(metric.name or "", metric.alias, metric.datatype, members)


def with_members(metrics: Iterable[Pb.Metric]) -> Iterator[Pb.Metric]:
    """Yield metrics and their members, at any depth."""
    for metric in metrics:
        yield metric
        if metric.HasField("template_value"):
            yield from with_members(metric.template_value.metrics)


def remove_metrics(parent: Pb | Pb.Template, is_unwanted: Callable[[Pb.Metric], bool]) -> list[int]:
    """Remove metrics and members at any depth, and the instances that this leaves empty. Return their aliases."""
    aliases: list[int] = []
    for at in reversed(range(len(parent.metrics))):
        metric = parent.metrics[at]
        if is_unwanted(metric):
            aliases.append(metric.alias)
            del parent.metrics[at]
        elif metric.HasField("template_value") and (inner := remove_metrics(metric.template_value, is_unwanted)):
            aliases += inner
            if not metric.template_value.metrics:
                del parent.metrics[at]
    return aliases


@final
class Members:
    """The members of the template instances of one birth. Some nodes repeat an alias in each instance."""

    def __init__(self, instances: Iterable[Member]) -> None:
        self._instances = {instance.name: instance for instance in instances}
        self.by_alias: dict[int, list[Path]] = {}
        self._below: dict[tuple[int, int], Path | None] = {}  # by a parent's id and an alias; None = ambiguous
        for instance in self._instances.values():
            self._index((instance,))

    def _index(self, parents: Path) -> None:
        for member in parents[-1].members.values():
            path = (*parents, member)
            if member.alias is not None:
                self.by_alias.setdefault(member.alias, []).append(path)
                for depth, parent in enumerate(parents, 1):
                    key = (id(parent), member.alias)
                    self._below[key] = None if key in self._below else path[depth:]
            self._index(path)

    def meaning(self, alias: int) -> frozenset[tuple[str, ...]]:
        """Return the names along each path that has this alias, by which births can be compared."""
        return frozenset(tuple(member.name for member in path) for path in self.by_alias.get(alias, ()))

    def find(self, metric: Pb.Metric) -> Path:
        """Return the path of a member that is sent outside its instance, or () if the metric is no member."""
        if path := _by_path(self._instances, metric.name):
            return path
        paths = self.by_alias.get(metric.alias, []) if metric.HasField("alias") else []
        return paths[0] if len(paths) == 1 and metric.name in ("", paths[0][-1].name) else ()

    def nest(self, metric: Pb.Metric, instance_name: str | None) -> None:
        """Rewrite a metric of data in place. ``instance_name`` is its name in the birth, or None if it has none."""
        if instance_name is not None:
            if instance_name in self._instances:
                self._name_members(metric, self._instances[instance_name])
        elif path := self.find(metric):
            self._put_at(metric, path)
            if path[0].alias is not None:
                metric.ClearField("name")
                metric.alias = path[0].alias

    def _name_members(self, metric: Pb.Metric, born: Member) -> None:
        for member in metric.template_value.metrics:
            if path := _by_path(born.members, member.name) if member.name else self._by_alias_below(born, member):
                self._put_at(member, path)

    def _by_alias_below(self, parent: Member, metric: Pb.Metric) -> Path:
        if not metric.HasField("alias"):
            return ()
        path = self._below.get((id(parent), metric.alias), ())
        if path is None:  # deeper members may repeat the alias of a direct member
            direct = tuple(member for member in parent.members.values() if member.alias == metric.alias)
            return direct if len(direct) == 1 else ()
        return path

    def _put_at(self, metric: Pb.Metric, path: Path) -> None:
        """Name a metric as the last member of a path, and wrap it in the others."""
        metric.name = path[-1].name
        metric.ClearField("alias")  # the name holds for any birth
        if not metric.datatype and path[-1].datatype:
            metric.datatype = path[-1].datatype
        self._name_members(metric, path[-1])
        for parent in reversed(path[:-1]):
            outer = Pb.Metric(name=parent.name, datatype=DataType.Template)
            if metric.timestamp:
                outer.timestamp = metric.timestamp
            if metric.is_historical:
                outer.is_historical = True
            outer.template_value.is_definition = False
            outer.template_value.metrics.append(metric)
            metric.CopyFrom(outer)


def _by_path(members: dict[str, Member], name: str) -> Path:
    """Follow a path of names, which may contain slashes themselves."""
    if name in members:
        return (members[name],)
    if not members or not isinstance(name, str) or len(name) > PATH_CHARS_MAX:  # invalid UTF-8 stays bytes
        return ()
    slash = name.find("/")
    while slash >= 0:
        parent = members.get(name[:slash])
        if parent is not None and (rest := _by_path(parent.members, name[slash + 1 :])):
            return (parent, *rest)
        slash = name.find("/", slash + 1)
    return ()
