"""Without an answer or an identifier of equipment, a message has the same names whatever came before it."""

import json
import uuid

from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.values.reader import read
from tests.support.hinted_rows import Plant

KEYS = ["id", "serial", "name", "source", "port", "channel", "devAddr", "unit", "meter", "location", "motor_sn", "kind"]
CONTENTS = st.sampled_from([1, 2, 3, 211, "a", "b", "A000007", "01a4aa01", str(uuid.UUID(int=1))])
SHAPES = [
    lambda labels, temp: labels | {"temp": temp},
    lambda labels, temp: labels | {"value": temp},
    lambda labels, temp: {"meta": labels, "temp": temp},
    lambda labels, temp: {"sample": labels | {"temp": temp}, "alarms": [17] * (temp > 50)},
    lambda labels, temp: {"rows": [labels | {"temp": temp}]},
]


@st.composite
def streams(draw):
    """A few senders take turns, and each has readings of its own."""
    shape = draw(st.sampled_from(SHAPES))
    keys = draw(st.lists(st.sampled_from(KEYS), min_size=1, max_size=3, unique=True))
    senders = draw(st.lists(st.fixed_dictionaries(dict.fromkeys(keys, CONTENTS)), min_size=2, max_size=4))
    turns = draw(st.lists(st.integers(0, len(senders) - 1), min_size=1, max_size=8))
    return [shape(senders[one], 20.5 + 40 * one + n / 8) for n, one in enumerate(turns * 5)]


@settings(max_examples=120, deadline=None)
@given(streams(), st.integers(0, 20), st.sets(st.integers(0, 40), max_size=4), st.sampled_from([0.1, 40, 4000]))
def test_names_depend_neither_on_the_first_message_nor_on_restarts(stream, first, restarts, pause_s):
    plant = Plant()
    for at, message in enumerate(stream[first:]):
        if at in restarts:
            plant.restart()
        rows = plant.send(message, pause_s)
        alone = read(plant.topic, json.dumps(message).encode(), plant.now).values
        assert [row.name for row in rows[: len(alone)]] == [value.name for value in alone]
        assert all(row.name == "alarms/0" for row in rows[len(alone) :])
