"""The System page offers only forms that can work."""

import socket

from gateway.common.installation.privileged import SOCKET_VARIABLE
from tests.unit.gateway.web.forms.settings_steps import confirm, review
from tests.unit.gateway.web.rig import rig as rig


async def test_restore_form_needs_the_root_service(rig, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)  # a socket's path must be short
    monkeypatch.setenv(SOCKET_VARIABLE, "root.sock")
    page = (await rig.get("/system")).text
    assert "Backup to restore" not in page and "forebay restore FILE" in page
    with socket.socket(socket.AF_UNIX) as service:
        service.bind("root.sock")
        assert "Backup to restore" in (await rig.get("/system")).text


async def test_every_install_is_restarted_with_a_button_or_told_how(rig, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(SOCKET_VARIABLE, "root.sock")
    page = (await rig.get("/system")).text
    assert "Restart the service" not in page and "with Ctrl-C" in page
    with socket.socket(socket.AF_UNIX) as service:
        service.bind("root.sock")
        assert "Restart the service" in (await rig.get("/system")).text


async def test_recent_changes_are_told_in_words(rig) -> None:
    await rig.post("/users", form={"name": "eve", "password": "long enough", "role": "operator"})
    page = (await rig.get("/system")).text
    assert "Saved the account eve" in page and "users.add" not in page


async def test_recent_changes_name_a_setting_by_its_label(rig) -> None:
    await confirm(rig, await review(rig, {"set.log.level": "debug"}))
    assert "What the log shows: from" in (await rig.get("/system")).text
