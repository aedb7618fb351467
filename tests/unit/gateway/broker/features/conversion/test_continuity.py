"""An unknown alias shows that a backlog follows a birth that never arrived."""

import pytest

from gateway.broker.core.model.sparkplug_nodes import Birth
from gateway.broker.features.conversion.continuity import check_aliases
from gateway.common.base.ingest_properties import EARLIER, UNSURE
from tests.support.core.core_rig import broker, core_of
from tests.support.sparkplug.spb_bytes import metric, payload
from tests.unit.gateway.broker.core.fields import changed


@pytest.mark.parametrize(("late_offset", "presumed"), [(15, 20), (25, 25)])
def test_backlog_is_checked_against_its_own_birth(late_offset, presumed):
    core = core_of(broker())
    source = core.nodes.source_of("spBv1.0/g/NBIRTH/e")
    *source.births, late_birth = [
        Birth(offset, 0, payload(metric("a", alias=offset))) for offset in (10, 20, 30, late_offset)
    ]
    source.late_births = [late_birth]
    sequence = changed(source.node.late_sequence, since_offset=20)
    for alias in (10, 20, 30, late_offset):
        sequence.origin = core.nodes.origin = EARLIER
        check_aliases(core, source, payload(metric(alias=presumed), metric(alias=alias)))
        assert sequence.origin == core.nodes.origin == (EARLIER if alias == presumed else UNSURE)
