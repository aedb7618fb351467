"""An outage of a database raises one alarm, although its output stays connected while its queue grows."""

import pytest

from gateway.common.settings.table import TABLE
from tests.unit.gateway.manage.doctor.problem_rig import ProblemRig

ROW = {"name": "db", "type": "postgresql", "url": "postgresql://127.0.0.1:1/d", "topics": ["line/#"], "user": "u"}


@pytest.mark.parametrize(("state", "alarm"), [("failing", "output_failing"), ("connected", "collector_behind")])
async def test_only_a_database_that_stores_values_is_called_slow(tmp_path, state, alarm):
    plant = ProblemRig(tmp_path)
    plant.configure(output=TABLE["output"].kind.parse([ROW]))
    plant.subscriber("output:db")
    plant.traffic = lambda: plant.put(count=20)
    for down_s in range(0, 120, 5):
        plant.status["outputs"] = [{"name": "db", "state": state, "down_s": down_s, "error": "Connection refused"}]
        plant.step()
    plant.status["outputs"] = [{"name": "db", "state": "connected", "down_s": 0, "error": None}]
    for _ in range(2):  # before the queue begins to shrink
        plant.step()
    assert [notice["alarm"] for notice in plant.notices if notice["state"] == "alarm"] == [alarm]
