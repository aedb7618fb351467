"""Find the layouts that the reader takes for plain values unless an option explains them (see ``layouts``)."""

from typing import Any, Final, final

from gateway.common.base.value_options import Options
from gateway.manage.value_review.dates import names_another_time
from gateway.values import roles
from gateway.values.layouts import WILDCARD, Pairs
from gateway.values.model import Result
from gateway.values.scalars import NO_QUALITY, is_number, quality_of
from gateway.values.times import NO_DATE, Clock

_MEMBERS_MAX: Final = 200  # the rest of an object or a list is taken to be alike
_CONTAINERS_MAX: Final = 2000
_ROW_CELLS_MAX: Final = 64
_LABEL_KEYS: Final = ("tags", "labels", "dimensions", "dims", "metric", "label", "tagset", "attributes")
_TIME_WORDS: Final = ("timestamp", "timestamps", "stamp", "time", "times", "ts", "t", "date", "updated")
_QUALITY_WORDS: Final = ("quality", "qualities", "qual", "q", "qc", "status", "valid")
_UNIT_WORDS: Final = ("unit", "units", "uom", "eu", "u")
_OPC_QUALITIES: Final = (0, 4, 8, 12, 16, 20, 24, 28, 64, 68, 80, 84, 192, 216)


@final
class LayoutReview:
    def __init__(self, clock: Clock, options: Options, result: Result) -> None:
        """The ``clock`` must have a result of its own, since it notes doubts."""
        self._clock = clock
        self._options = options
        self._result = result
        self._containers: int = 0

    def visit(self, content: Any, key: str) -> None:
        if not isinstance(content, (tuple, list)) or self._containers >= _CONTAINERS_MAX:
            return
        self._containers += 1
        if isinstance(content, list):
            self._review_rows(content[:_MEMBERS_MAX], key)
            for item in content[:_MEMBERS_MAX]:
                if not _is_flat(item):  # a row is judged together with the others
                    self.visit(item, key)
            return
        pairs: Pairs = content[:_MEMBERS_MAX]
        self._review_labels(pairs)
        self._review_companions(pairs)
        self._review_parallel_objects(pairs)
        for inner_key, inner in pairs:
            self.visit(inner, inner_key)

    def _is_date(self, content: Any) -> bool:
        return self._clock.instant(content) != NO_DATE

    def _review_rows(self, items: list[Any], key: str) -> None:
        """Find rows with a date or a quality whose cells have become values that are named by their position."""
        if self._options.columns:
            return
        rows = [item for item in items if _is_flat(item)]
        if _is_flat(items):
            rows = [items]
        if not rows:
            return
        dated = [row for row in rows if sum([self._is_date(cell) for cell in row]) == 1]
        without_headings = [row for row in rows if not all(isinstance(cell, str) for cell in row)]
        rows = dated or without_headings or rows
        is_rated = len(rows[0]) <= 3 and self._are_qualities([row[-1] for row in rows])
        if not dated and not is_rated:
            return
        if any(value.name.rpartition("/")[2] == "1" for value in self._result.values[:_CONTAINERS_MAX]):
            self._result.doubt("unnamed_columns").concerns(key).suggest("columns", self.columns_of(rows))

    def columns_of(self, rows: list[list[Any]]) -> str:
        """Return the roles of the columns of one tag's samples, or "" if only the user can name them."""
        names: list[str] = []
        for column in range(min([len(row) for row in rows])):
            cells = [row[column] for row in rows]
            if self._is_date(cells[0]):
                names.append("time")
            elif "value" in names and self._are_qualities(cells):
                names.append("quality")
            elif isinstance(cells[0], str) and not is_number(cells[0]) and "value" not in names:
                names.append("name")
            else:
                names.append("value")
        is_clear = "value" in names and ("time" in names or "quality" in names) and len(set(names)) == len(names)
        return ",".join(names) if is_clear else ""

    def _are_qualities(self, cells: list[Any]) -> bool:
        if all(type(cell) is int for cell in cells):
            return 192 in cells and all(cell in _OPC_QUALITIES for cell in cells)
        return all(isinstance(cell, str) and not is_number(cell) and self._is_quality(cell) for cell in cells)

    def _is_quality(self, content: Any) -> bool:
        if isinstance(content, str) and not is_number(content):
            return quality_of("quality", content, self._options) != NO_QUALITY
        return type(content) is int and content in _OPC_QUALITIES

    def _review_labels(self, pairs: Pairs) -> None:
        """Find an object of labels beside a value. Without them, different series share a name."""
        kinds = {roles.usual_role(key).kind: key for key, content in pairs if not isinstance(content, tuple)}
        if self._options.name_field or not (roles.VALUE in kinds or roles.VALUES in kinds):
            return
        for key, content in pairs:
            if key.lower() in _LABEL_KEYS and _holds_labels(content):
                name = kinds.get(roles.NAME) or kinds.get(roles.ID)
                option = key if name is None else f"{name},{key}"
                self._result.doubt("label_object").concerns(key).suggest("name_field", option)

    def _review_companions(self, pairs: Pairs) -> None:
        """Find fields such as "speed_ts" beside "speed"."""
        readings = [key for key, content in pairs if _is_reading(key, content)]
        for key, content in pairs:
            for reading in readings:
                if key == reading:
                    continue
                if key.startswith(reading):
                    affix = key.removeprefix(reading)
                    if not affix[0].islower():
                        self._review_companion(key, affix, WILDCARD + affix, content)
                elif key.endswith("_" + reading):
                    affix = key.removesuffix(reading)
                    self._review_companion(key, affix, affix + WILDCARD, content)

    def _review_parallel_objects(self, pairs: Pairs) -> None:
        """Find an object such as "timestamps" whose keys are those of readings."""
        for key, content in pairs:
            if isinstance(content, tuple) and len(content) > 0:
                name, companion = content[0]
                others = [inner for other, inner in pairs if other != key and isinstance(inner, tuple)]
                if any(name in dict(inner[:_MEMBERS_MAX]) for inner in [pairs, *others]):
                    self._review_companion(key, key, f"{key}/{WILDCARD}", companion)

    def _review_companion(self, key: str, affix: str, pattern: str, content: Any) -> None:
        words = roles.words_of(affix)
        word = words[-1] if words else ""
        options = self._options
        is_time = word in _TIME_WORDS and not names_another_time(words) and self._is_date(content)
        if is_time and not options.time_field and not options.arrival_time:
            option = "time_field"
        elif word in _QUALITY_WORDS and self._rates_a_reading(word, content) and not options.quality_field:
            option = "quality_field"
        elif word in _UNIT_WORDS and isinstance(content, str) and not options.unit_field:
            option = "unit_field"
        else:
            return
        self._result.doubt("companion_field").concerns(key).suggest(option, pattern)

    def _rates_a_reading(self, word: str, content: Any) -> bool:
        if isinstance(content, bool):
            return word != "status"
        return self._is_quality(content)


def _is_flat(item: Any) -> bool:
    if not isinstance(item, list) or not 2 <= len(item) <= _ROW_CELLS_MAX:
        return False
    return not any(isinstance(cell, (tuple, list)) for cell in item)


def _holds_labels(content: Any) -> bool:
    return isinstance(content, tuple) and len(content) > 0 and all(isinstance(label, str) for _, label in content)


def _is_reading(key: str, content: Any) -> bool:
    if key in ("", "result"):  # the "resultTime" of an observation is not the time of its reading
        return False
    return not isinstance(content, (tuple, list)) and roles.usual_role(key).kind == roles.DATA
