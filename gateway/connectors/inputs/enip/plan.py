"""Group the tags of a controller into reads, and the reads into requests that fit its connection."""

import contextlib
import dataclasses
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple, final

from gateway.common.settings.plc.enip_tags import Level, Point, point_of
from gateway.common.settings.plc.tag_table import Tag, TagError
from gateway.connectors.inputs.enip import cip

ELEMENTS_MAX: Final = 50  # in one read; even those of 8 bytes fit into the smallest connection
BOOLS_PER_WORD: Final = 32
_LARGE_CONNECTION_BYTES: Final = 4002
_SMALL_CONNECTION_BYTES: Final = 504  # of an older controller
_ELEMENT_BYTES_MAX: Final = 8
_TYPE_BYTES: Final = 2
_OFFSET_BYTES: Final = 2  # of each read, in a request for several and in its reply
_STATUS_BYTES: Final = 6  # of each reply, with an extended status
_HEADER_BYTES: Final = 16  # of a request for several reads, with the connection's sequence number

type Levels = tuple[Level, ...]


@final
@dataclasses.dataclass
class Shapes:
    """What the replies have shown about the tags. Arrays are named without their last index."""

    bool_arrays: set[Levels] = dataclasses.field(default_factory=set)  # they are read as words
    read_singly: set[Levels] = dataclasses.field(default_factory=set)  # arrays of texts, or shorter than expected
    long_replies: dict[Levels, int] = dataclasses.field(default_factory=dict)  # the bytes of texts and structures


class Wanted(NamedTuple):
    """A tag's place in the reply to a read."""

    point: Point
    element: int
    bit: int | None


class Read(NamedTuple):
    """One value, or neighbouring elements of an array."""

    levels: Levels
    elements: int
    wanted: list[Wanted]
    array: Levels = ()  # if the last level has one index
    is_bool_array: bool = False

    @property
    def request(self) -> bytes:
        return cip.read_request(cip.tag_path(self.levels), self.elements)


class Batch(NamedTuple):
    reads: list[Read]
    request: bytes


def element_of(array: Levels, index: int) -> Levels:
    return (*array[:-1], Level(array[-1].name, (index,)))


def reads_of(points: Iterable[Point], shapes: Shapes) -> list[Read]:
    """Tags with one address, such as the bits of a word, share a read."""
    singles: defaultdict[Levels, list[Wanted]] = defaultdict(list)
    arrays: defaultdict[Levels, list[Wanted]] = defaultdict(list)
    for point in points:
        name, indexes = point.levels[-1]
        if len(indexes) != 1:
            singles[point.levels].append(Wanted(point, 0, point.bit))
            continue
        array = (*point.levels[:-1], Level(name))
        if array in shapes.bool_arrays:
            arrays[array].append(Wanted(point, *divmod(indexes[0], BOOLS_PER_WORD)))
        else:
            arrays[array].append(Wanted(point, indexes[0], point.bit))
    reads = [Read(levels, 1, wanted) for levels, wanted in singles.items()]
    for array, wanted in arrays.items():
        for run in _runs(wanted, 1 if array in shapes.read_singly else ELEMENTS_MAX):
            first, last = run[0].element, run[-1].element
            in_reply = [one._replace(element=one.element - first) for one in run]
            reads.append(Read(element_of(array, first), last - first + 1, in_reply, array, array in shapes.bool_arrays))
    return reads


def _runs(wanted: list[Wanted], elements_max: int) -> Iterator[list[Wanted]]:
    run: list[Wanted] = []
    for one in sorted(wanted, key=lambda one: one.element):
        if run and one.element - run[0].element >= elements_max:
            yield run
            run = []
        run.append(one)
    yield run


def batches_of(reads: Iterable[Read], shapes: Shapes, bytes_max: int) -> list[Batch]:
    """With a ``bytes_max`` of 0, each read has a request of its own."""
    groups: list[list[Read]] = []
    request_bytes = reply_bytes = 0
    for read in reads:
        data_bytes = shapes.long_replies.get(read.levels, _TYPE_BYTES + _ELEMENT_BYTES_MAX * read.elements)
        own_request, own_reply = _OFFSET_BYTES + len(read.request), _OFFSET_BYTES + _STATUS_BYTES + data_bytes
        if not groups or max(request_bytes + own_request, reply_bytes + own_reply) > bytes_max:
            groups.append([])
            request_bytes = reply_bytes = _HEADER_BYTES
        groups[-1].append(read)
        request_bytes += own_request
        reply_bytes += own_reply
    return [Batch(group, _request_for(group)) for group in groups]


def requests_text(tags: Sequence[Tag]) -> str:
    """Estimate the requests of a poll, before any reply has shown which tags are texts or arrays of BOOL."""
    points = []
    for tag in tags:
        with contextlib.suppress(TagError):  # the settings refuse it, and say why
            points.append(point_of(tag))
    reads = reads_of(points, Shapes())
    usual = len(batches_of(reads, Shapes(), _LARGE_CONNECTION_BYTES))
    older = len(batches_of(reads, Shapes(), _SMALL_CONNECTION_BYTES))
    return f"Tags: {len(tags):,}. Requests in each poll: about {usual:,}, or {older:,} with an older controller."


def _request_for(reads: list[Read]) -> bytes:
    return reads[0].request if len(reads) == 1 else cip.multiple_request([read.request for read in reads])
