from unittest.mock import AsyncMock, Mock, create_autospec

from gateway.common.settings.table import Settings
from gateway.web import plant
from tests.unit.gateway.web.reports import by_role, session


def plant_with(folder, answer):
    async def ask(command, made):
        return made(answer)

    async def lacking():
        return {}

    return plant.Plant(Mock(last_valid=AsyncMock(return_value=Settings(data_dir=folder))), Mock(), ask, lacking)


async def test_rate_of_a_queue_is_that_of_its_acknowledgements(tmp_path, monkeypatch):
    monkeypatch.setattr(plant, "time", Mock(monotonic=Mock(side_effect=[100, 110])))
    row = session("db")
    site = plant_with(tmp_path, by_role(row))
    await site.queues()
    row["acknowledged"] += 50
    assert (await site.queues()).rates == {"db": 5}


async def test_backlog_log_is_read_once_after_each_change(tmp_path, monkeypatch):
    monkeypatch.setattr(
        plant.backlog_log,
        "read",
        read := create_autospec(plant.backlog_log.read, return_value=plant.BacklogLog({}, [])),
    )
    site = plant_with(tmp_path, by_role())
    for changes in (1, 2):
        (tmp_path / plant.backlog_log.FILE).write_bytes(bytes(changes))
        for _ in range(2):
            await site.backlog_plots({"store": {"max_bytes": 1}}, [], plant.backlog.PERIODS["1h"])
        assert read.call_count == changes
