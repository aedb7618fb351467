"""No way changes the settings during an update's trial. The restore's tests cover the restore."""

import json
from pathlib import Path

import pytest

from gateway.common.installation import settings_gate
from gateway.common.installation.slots import SWITCHING, TRIAL
from tests.support.process import asgi
from tests.unit.gateway.cli.conftest import forebay as forebay
from tests.unit.gateway.web.rig import Rig

pytestmark = pytest.mark.slow
COMMANDS = [
    "config set sys_interval=3s",
    "config unset mqtt.max_inflight",
    "config apply wanted.toml --yes",
    "config rollback",
    "undo --yes",
    "source add press --topic line/press",
    "mapping add presses -t line/+ --group plant --node line",
    "output add influxdb history http://127.0.0.1:9 --database plant -t line/#",
    "uplink add cloud mqtt://127.0.0.1:9 --out line/#",
    "collector add other historian --topic line/# --no-tls",
]


@pytest.fixture
def trial(tmp_path, monkeypatch):
    """Return the marker of a trial, which does not exist yet."""
    monkeypatch.setattr(settings_gate, "ROOT", tmp_path)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "run").mkdir()
    (tmp_path / "data").mkdir(0o700)
    return tmp_path / TRIAL


@pytest.mark.parametrize("command", COMMANDS)
def test_command_is_refused_during_a_trial_but_not_before_its_reboot(forebay, trial, tmp_path, command):
    config = Path("forebay.toml")
    config.write_text(f'data_dir = "{tmp_path}/data"\n')
    Path("wanted.toml").write_text(config.read_text() + 'sys_interval = "3s"\n')
    assert forebay("config", "set", "mqtt.max_inflight=5", "-c", str(config)).code == 0
    before = config.read_text()

    trial.touch()
    refused = forebay(*command.split(), "-c", str(config))
    assert refused.code != 0 and "an update is not confirmed yet" in refused.err
    assert config.read_text() == before and not Path("data/passwd").exists()

    trial.rename(tmp_path / SWITCHING)
    allowed = forebay(*command.split(), "-c", str(config))
    assert allowed.code == 0, allowed.err
    assert config.read_text() != before


def test_api_is_refused_during_a_trial(forebay, trial, tmp_path):
    """A form runs the same operation."""
    app = Rig(tmp_path, f"data_dir={tmp_path}/data", config=f'data_dir = "{tmp_path}/data"\n', broker=False).app
    token = json.loads(forebay("token", "add", "script", "--role", "admin", "--json", "-c", "forebay.toml").out)

    async def over_tls(scope, receive, send):
        await app(scope | {"scheme": "https"}, receive, send)

    def add_source():
        headers = {"authorization": f"Bearer {token['token']}"}
        return asgi.call(over_tls, "/api/v1/sources", b'{"name": "m", "topic": "m"}', method="POST", headers=headers)

    trial.touch()
    assert "an update is not confirmed yet" in add_source().text
    assert "source" not in Path("forebay.toml").read_text().replace(str(tmp_path), "")
    trial.unlink()
    assert add_source().status == 200
