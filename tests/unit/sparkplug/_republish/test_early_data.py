"""Data that precedes a new birth waits for it, within limits."""

from sparkplug._republish.early_data import MESSAGES_MAX, WAIT_MS, Early, EarlyData
from sparkplug._republish.sequences import Sequence
from sparkplug.topic import parse


def early(key, sequence):
    return Early(key, parse("spBv1.0/g/DDATA/n/plc"), b"data", None, sequence, 0)


def test_only_the_birth_of_its_source_ends_the_wait():
    waiting, sequence = EarlyData(), Sequence(True)
    assert [waiting.hold(early(key, sequence)) for key in range(MESSAGES_MAX + 1)] == [True] * MESSAGES_MAX + [False]
    assert waiting.born(parse("spBv1.0/g/NBIRTH/n")) == []
    assert [one.key for one in waiting.born(parse("spBv1.0/g/DBIRTH/n/plc"))] == list(range(MESSAGES_MAX))


def test_a_sequence_waits_in_vain_only_once():
    waiting, sequence = EarlyData(), Sequence(True)
    waiting.hold(early(1, sequence))
    assert (len(waiting.expired(WAIT_MS - 1)), len(waiting.expired(WAIT_MS))) == (0, 1)
    assert not waiting.hold(early(2, sequence))
