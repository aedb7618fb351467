"""Find several devices or tags whose readings end up in one series.

The sign is a label that is read as a value, and either has several contents at one time, or keeps alternating. One
device's batch of samples has no such label: its texts stay the same, change for good, or describe a state.
"""

import re
from itertools import pairwise
from typing import Final

from gateway.common.base.value_options import DEFAULTS, Options
from gateway.manage.value_review.fields import (
    ASSET_WORDS,
    DEVICE_WORDS,
    LEAVES_MAX,
    MACHINE_STATES,
    SIBLINGS_MAX,
    STATUS_WORDS,
    THING_WORDS,
    Leaf,
    Parsed,
)
from gateway.manage.value_review.harm import (
    NUMBERING_WORDS,
    has_own_readings,
    is_id_or_name,
    may_name_equipment,
    names_equipment,
)
from gateway.manage.value_review.trial import Trial
from gateway.values import roles
from gateway.values.doubts import Doubt
from gateway.values.model import Result, Value
from gateway.values.recent import MESSAGES_MAX
from gateway.values.roles import DEVICE, ID, NAME, VALUE, words_of
from gateway.values.scalars import (
    NO_QUALITY,
    is_number,
    quality_of,
    quantity_in,
)

_CANDIDATES_MAX: Final = 4  # each costs several readings of all messages
_NAMING_OPTIONS: Final = frozenset(["name_field", "device_field"])
_RETURNS_MIN: Final = 2  # as in A, B, A, B
_ENDING: Final = re.compile(r"\d{1,20}$|[-_ /][^-_ /]{1,20}$")  # which tells "press1" or "probe-left" from its peers
_PROCESS_WORDS: Final = frozenset(  # one device goes through many of these
    "mode step stage result event alarm error err warning level severity message msg text comment reason action "
    "direction order job lot batch part product sku article recipe program tool shift operator user code "
    "barcode gear tariff".split()
)
_PLACE_WORDS: Final = frozenset("id name address addr location source src sender station slave probe unit".split())
_IDENTITY_WORDS: Final = _PLACE_WORDS | DEVICE_WORDS | THING_WORDS | ASSET_WORDS
_NUMBERED_WORDS: Final = frozenset(
    "id address addr station slave unit node port slot idx line channel serial sn".split()
)


def review_series(own: Parsed, trial: Trial) -> None:
    result = own.result
    labels = {leaf.path: leaf for leaf in own.leaves if may_identify(leaf)}
    by_key: dict[str, dict[str, list[Value]]] = {leaf.key: {} for leaf in labels.values()}  # and by the value's name
    for parsed in trial.messages:
        for value in parsed.result.values[:LEAVES_MAX]:
            by_name = by_key.get(value.name.rpartition("/")[2])
            if by_name is not None:
                by_name.setdefault(value.name, []).append(value)
    proven: list[Leaf] = []
    guessed: list[Leaf] = []
    for leaf in list(labels.values())[:SIBLINGS_MAX]:
        all_series = by_key[leaf.key].values()
        takes_turns = any(_takes_turns(leaf, series) for series in all_series)
        if takes_turns and (names_equipment(leaf) or has_own_readings(leaf, trial.messages)):
            proven.append(leaf)
        elif any(_is_simultaneous(series) or _alternates(leaf, series) for series in all_series):
            guessed.append(leaf)
    naming = [doubt for doubt in result.doubts.values() if not _NAMING_OPTIONS.isdisjoint(doubt.options)]
    for leaf in proven[:_CANDIDATES_MAX]:
        if doubt := _doubt_that_separates(leaf, naming, trial) or _add_doubt(leaf, own, trial):
            doubt.observed = f'several devices, which differ in the field "{leaf.path}", are mixed in one series'
            return
    for leaf in [] if naming else guessed[:_CANDIDATES_MAX]:
        if _add_doubt(leaf, own, trial):
            return


def _doubt_that_separates(label: Leaf, naming: list[Doubt], trial: Trial) -> Doubt | None:
    """Another review may already suggest this label as a name."""
    for doubt in naming:
        fields = [str(value).rpartition("/")[2] for option, value in doubt.options.items() if option in _NAMING_OPTIONS]
        if label.key in fields and _separates(trial, doubt.options, label.key):
            return doubt
    return None


def _add_doubt(label: Leaf, own: Parsed, trial: Trial) -> Doubt | None:
    for option, field in _remedies(label, own, trial.options):
        if _separates(trial, {option: field}, label.key):
            return own.result.doubt("shared_series").concerns(label.path).suggest(option, field)
    return None


def _takes_turns(label: Leaf, series: list[Value]) -> bool:
    """Tell whether a label changes as it does among devices. A pallet also returns, but never beside another."""
    if not is_id_or_name(label):
        return False
    has_returns = _count_returns(series) >= _RETURNS_MIN
    if names_equipment(label) or may_name_equipment(label):
        return has_returns or (_is_simultaneous(series) and not NUMBERING_WORDS.issuperset(label.words))
    times = {value.time - value.shift for value in series}
    return has_returns and _is_simultaneous(series) and 3 * len(times) <= 2 * len(series)


def may_identify(leaf: Leaf) -> bool:
    if not leaf.is_value or leaf.is_transient or type(leaf.content) not in (int, str) or leaf.role.kind == VALUE:
        return False
    words = words_of(leaf.path)[-2:]
    if words[1:] == ["code"] and words[0] in _IDENTITY_WORDS:  # a machine's code is its name
        words = words[:1]
    if not _PROCESS_WORDS.isdisjoint(words) or not STATUS_WORDS.isdisjoint(leaf.words):
        return False
    if is_number(leaf.content):
        is_equipment = names_equipment(leaf) or may_name_equipment(leaf)
        is_equipment_number = len(leaf.words) > 1 and leaf.words[-1] in NUMBERING_WORDS and is_equipment
        is_numbered = not _NUMBERED_WORDS.isdisjoint(leaf.words[-1:])
        return leaf.role.kind == roles.TYPE or is_numbered or is_equipment_number
    return not _is_state(str(leaf.content)) and quantity_in(leaf.content, "", DEFAULTS) is None


def _is_state(text: str) -> bool:
    return text.lower() in MACHINE_STATES or quality_of("quality", text, DEFAULTS) != NO_QUALITY


def _is_simultaneous(series: list[Value]) -> bool:
    """Tell whether a label has several contents at one time. Samples under a coarse clock would repeat theirs."""
    if not any(value.from_device or value.shift for value in series):
        return False  # messages may well arrive together
    times = {value.time - value.shift for value in series}
    labelled_times = {(value.time - value.shift, value.value) for value in series}
    return len(times) < len(series) and len(labelled_times) == len(series)


def _alternates(leaf: Leaf, series: list[Value]) -> bool:
    """Tell whether names such as "press-1" and "press-2" take turns. A setting also returns, but stays for a while."""
    latest = [value.value for value in series[-MESSAGES_MAX:]]
    if len([label for label, following in pairwise(latest) if label != following]) < _RETURNS_MIN:
        return False
    stems = {_ENDING.sub("", str(value.value)) for value in series}
    is_name = len(stems) == 1 or not _IDENTITY_WORDS.isdisjoint(leaf.words[-1:])
    return is_name and _count_returns(series) >= _RETURNS_MIN


def _count_returns(series: list[Value]) -> int:
    """Count how often a label comes back after another."""
    seen: set[str] = set()
    previous = ""
    returns = 0
    for value in series:
        label = str(value.value)
        if label != previous and label in seen:
            returns += 1
        seen.add(label)
        previous = label
    return returns


def _remedies(label: Leaf, own: Parsed, options: Options) -> list[tuple[str, str]]:
    """Return the options that may put a label into the names, each with its value."""
    beside = [leaf for leaf in own.leaves if leaf.siblings is label.siblings]
    names = [leaf.key for leaf in beside if leaf.role.kind in (NAME, ID) and not leaf.is_value]
    present = [options.name_field] if options.name_field else names[:1]
    as_name = ("name_field", ",".join([*present, label.key]))
    as_device = ("device_field", label.address())
    if options.device_field or any(leaf.role.kind == DEVICE for leaf in beside):
        return [as_name]
    return [as_name, as_device] if label.in_list else [as_device, as_name]


def _separates(trial: Trial, suggested: dict[str, str | bool], key: str) -> bool:
    """Tell whether options give each content of the label ``key`` its own series, and do no harm."""
    options = trial.options_with(suggested)
    results = trial.results_with(options)
    before = _count_series([parsed.result for parsed in trial.messages], key)
    return _count_series(results, key) > before and not trial.harm_of(options, results)


def _count_series(results: list[Result], label_key: str) -> int:
    """Count all series but the label's own."""
    names = {value.name for result in results for value in result.values}
    return len([name for name in names if name.rpartition("/")[2] != label_key])
