from unittest.mock import Mock

import pytest

from gateway.common.errors import ForbiddenError
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log
from gateway.manage.gateway import Caller
from gateway.web import runner
from gateway.web.callers import HttpError


async def test_refused_slow_operation_is_recorded_and_frees_its_place(tmp_path):
    access_log = Mock()
    running = runner.Runner(Settings(data_dir=tmp_path), Mock(spec=Log), access_log)
    operation = Mock(slow=True, run=Mock(side_effect=ForbiddenError("not yours")))
    for _ in range(runner.SLOW_MAX + 1):
        with pytest.raises(HttpError, match="not yours"):
            await running.run(operation, Caller("ann", "operator"), {})
    running.close()
    assert access_log.record.call_count == runner.SLOW_MAX + 1


@pytest.mark.parametrize(("at_start", "now", "confirms"), [("a", "a", True), ("a", "b", False), ("", "b", False)])
def test_request_confirms_only_the_listener_change_that_this_process_serves(
    tmp_path, monkeypatch, at_start, now, confirms
):
    trial = Mock(pending=Mock(side_effect=[at_start, now]))
    monkeypatch.setattr(runner, "listener_trial", trial)
    runner.Runner(Settings(data_dir=tmp_path), Mock(spec=Log), Mock()).reached()
    assert trial.end.called == confirms
