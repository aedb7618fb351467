"""Looking up a source broker's setting by key, by environment variable and by key group."""

from gateway.broker.imports.table import Mapped, SourceBroker, Unmapped
from gateway.manage.imports.readings import Flag

_A = Mapped("a.b", "ours", Flag(), env="A_B")
_ALSO = Mapped("a.b", "ours.too", Flag())
_GROUP = Unmapped("a.*", "why", "A_*")
_INNER = Unmapped("a.c.*", "why else")


def test_exact_key_wins_over_a_group_and_the_longest_group_wins() -> None:
    origin = SourceBroker("Other", [_GROUP, _INNER, _A, _ALSO])
    assert origin.find("a.b") == [_A, _ALSO]
    assert origin.find("A_B") == [_A]
    assert origin.find("a.c.d") == [_INNER]
    assert origin.find("a.d") == [_GROUP]
    assert origin.find("A_OTHER") == [_GROUP]
    assert origin.find("b") == []
    assert origin.find("") == []
