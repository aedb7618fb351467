"""A small form of the scene that ``make bench`` plays at full size. It counts rows, and times nothing."""

import pytest

from tests.bench.measuring import interpreted_modules
from tests.support.peers import tahu
from tests.support.peers.databases import Postgres
from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require
from tests.system.small_board.board import SmallBoard
from tests.system.small_board.returning_network import play


@pytest.mark.no_fork
def test_a_pi_keeps_every_value_when_devices_send_their_buffers_during_a_pause_of_its_card(tmp_path):
    require("cc", "node", "mosquitto_pub", missing=Postgres.why_missing() or Libmodbus.missing() or tahu.missing())
    with SmallBoard(tmp_path, "pi-zero-2w", plcs=3, tags=20, factor=1 if interpreted_modules() else 3) as board:
        board.start()
        outcome = play(board, device_count=24, messages=1500, pauses_s=[13])
    assert (outcome.incomplete, outcome.closed, outcome.drops) == ([], [], {})
    assert outcome.share_of_polls > 0.9
    assert (outcome.problems - {"output_failing"}, outcome.verdict) == (set(), "complete")
