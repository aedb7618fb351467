"""The births that may name a queued message."""

import pytest

from gateway.broker.core.model.sparkplug_nodes import Birth, Nodes
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.features.conversion.sparkplug_births import birth_in_force, candidates, note_birth
from gateway.common.base.ingest_properties import CURRENT, FOREIGN, UNSEEN, UNSURE
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import bare_core, persistent_session


def offsets_of_candidates(origin, emptied=0):
    """The message is at offset 45, and its node's backlog began at 25."""
    source = Nodes().source_of("spBv1.0/g/NBIRTH/e")
    source.births = [Birth(offset, 0, b"" if offset == emptied else b"x") for offset in (10, 20, 30, 40, 50)]
    source.late_births = [Birth(offset, 0, b"x") for offset in (35, 47)]
    message = changed(Unnamed("spBv1.0/g/NDATA/e", b""), offset=45, since=25, late=True, origin=origin)
    return [known.birth.offset for known in candidates(source.node, message)]


@pytest.mark.parametrize(
    ("origin", "offsets"),
    [(CURRENT, [40]), (FOREIGN, [40]), (UNSURE, [10, 20, 30, 35, 40]), (UNSEEN, [10, 20, 30, 35, 40, 50])],
)
def test_origin_decides_how_many_births_may_apply(origin, offsets):
    assert offsets_of_candidates(origin) == offsets


@pytest.mark.parametrize(("emptied", "offsets"), [(10, [20, 30, 35, 40]), (20, []), (30, []), (40, [])])
def test_no_birth_applies_if_the_right_one_may_have_been_freed(emptied, offsets):
    assert offsets_of_candidates(UNSURE, emptied) == offsets


@pytest.mark.parametrize(
    ("stored_offset", "stored", "expected"), [(10, b"old", b"passed"), (30, b"new", b"new"), (30, b"", None)]
)
def test_later_of_a_stored_and_a_delivered_birth_is_in_force(stored_offset, stored, expected):
    core = bare_core()
    session, source = persistent_session(core), core.nodes.source_of("spBv1.0/g/NBIRTH/e")
    source.births = [Birth(stored_offset, 0, stored)]
    note_birth(core, session, source, Birth(20, 0, b"passed"))
    birth = birth_in_force(core, session, source, 40)
    assert (None if birth is None else birth.payload) == expected


def test_freed_late_birth_counts_only_within_its_own_backlog():
    source = Nodes().source_of("spBv1.0/g/NBIRTH/e")
    source.births, source.late_births = [Birth(10, 0, b"x")], [Birth(25, 0, b""), Birth(26, 0, b"")]
    message = changed(Unnamed("spBv1.0/g/NDATA/e", b""), offset=45, since=25, late=True, origin=UNSEEN)
    assert [known.birth.offset for known in candidates(source.node, message)] == [10, 26]
