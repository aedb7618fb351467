"""The control API over HTTPS: permissions and unauthenticated requests."""

import json
from pathlib import Path
from typing import Any

import pytest

from gateway.broker.net.control import CommandError
from gateway.broker_access.login_lockout import FAILURES_MAX
from gateway.common.auth.tokens import OPERATOR, READ_ONLY, Tokens
from gateway.web.api import BYTES_MAX
from tests.support.process.asgi import Said, called
from tests.unit.gateway.web.reports import judged, report
from tests.unit.gateway.web.rig import FAR, Rig

QUESTIONS = {"status", "sessions", "session", "uplinks", "doctor", "settings", "sparkplug_nodes"}
CHANGES = {"remove", "reassign", "discard", "uplink_pause", "uplink_resume", "sparkplug_rebirth", "reload", "config"}
FILE = "# ours\nsys_interval = 0\n"


async def ask(rig: Rig, token: str, body: Any, scheme: str = "https", method: str = "POST", **more: Any) -> Said:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    headers = {"authorization": f"Bearer {token}"} if token else {}
    app = rig.app

    async def over(scope: Any, receive: Any, send: Any) -> None:
        await app({**scope, "scheme": scheme}, receive, send)

    return await called(over, "/api/control", data, method=method, headers=headers, **{**FAR, **more})


def token(folder: Path, role: str) -> str:
    return Tokens(folder / "tokens").make(role, role)


async def test_any_token_can_read_and_only_operator_tokens_can_make_changes(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        reader, operator = token(tmp_path, READ_ONLY), token(tmp_path, OPERATOR)
        for name in sorted(QUESTIONS | CHANGES - {"config"}):
            is_examined = name in ("status", "doctor", "uplinks")  # the operation adds to their answers
            rig.answers |= judged() | {"status": report()["status"], "uplinks": []}
            if not is_examined:
                rig.answers[name] = {"answer": name}
            for who in (reader, operator):
                said = await ask(rig, who, {"cmd": name, "client_id": "c1"})
                if who == reader and name in CHANGES:
                    assert said.status == 403
                    assert json.loads(said.text) == {
                        "code": "forbidden",
                        "error": f"the token read-only is read-only: {name} requires the operator role",
                    }
                elif is_examined:
                    assert said.status == 200
                else:
                    assert (said.status, json.loads(said.text)) == (200, {"result": {"answer": name}})
        assert {command["cmd"] for command in rig.asked} == QUESTIONS | {
            "health",
            "surveyed",
            "completeness",
            "value_samples",
            "source_facts",
            "current_messages",
        } | CHANGES - {"config"}
        assert 'sessions.remove client_id="c1" by the token operator from 10.0.0.5' in rig.text.getvalue()
        for secret in (reader, operator):
            assert secret not in rig.text.getvalue()


@pytest.mark.parametrize("name", ["probe", "reload_users", "report", "sparkplug_write", "nothing", None, ["status"]])
async def test_commands_outside_the_control_api_return_404(tmp_path: Path, name: object) -> None:
    async with Rig(tmp_path) as rig:
        said = await ask(rig, token(tmp_path, OPERATOR), {"cmd": name})
        assert said.status == 404
        assert rig.asked == []


async def test_broker_refusal_and_stopped_broker_return_http_errors(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["session"] = CommandError("no session of x")
        said = await ask(rig, token(tmp_path, READ_ONLY), {"cmd": "session", "client_id": "x"})
        assert (said.status, json.loads(said.text)) == (409, {"error": "no session of x", "code": "refused"})
    async with Rig(tmp_path, broker=False) as rig:
        said = await ask(rig, token(tmp_path, OPERATOR), {"cmd": "session", "client_id": "c1"})
        assert said.status == 503
        assert "no broker is running" in said.text


async def test_control_api_is_refused_without_tls(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        for where in (FAR, {"client": "127.0.0.1", "server": "127.0.0.1"}):
            said = await ask(
                rig,
                token(tmp_path / str(where), OPERATOR),
                {"cmd": "session", "client_id": "c1"},
                scheme="http",
                **where,
            )
            assert said.status == 403
        assert rig.asked == []


async def test_invalid_token_reveals_nothing_and_locks_nobody_out(tmp_path: Path) -> None:
    """A web UI cookie or password is not accepted as a token."""
    async with Rig(tmp_path) as rig:
        rig.answers["session"] = 1
        good = token(tmp_path, OPERATOR)
        rig.passwords.add("ann", b"right")
        await rig.post("/login", form={"user": "ann", "password": "right"}, **FAR)
        for wrong in ("", "x", good[:-1], good.upper(), "right") * 2:
            said = await ask(rig, wrong, {"cmd": "session", "client_id": "c1"})
            assert said.status == 401
            assert said.headers["www-authenticate"].startswith("Bearer")
        assert rig.asked == []
        assert (await ask(rig, good, {"cmd": "session", "client_id": "c1"})).status == 200
        assert (await rig.post("/login", form={"user": "ann", "password": "right"}, **FAR)).status == 303
        assert "10.0.0.5 requested remote control without a valid token" in rig.text.getvalue()
        assert good[:-1] not in rig.text.getvalue()


async def test_valid_token_works_during_a_password_lockout_and_does_not_end_it(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["session"] = 1
        rig.passwords.add("ann", b"right")
        for _ in range(FAILURES_MAX):
            await rig.post("/login", form={"user": "ann", "password": "wrong"}, **FAR)
        assert (await ask(rig, token(tmp_path, OPERATOR), {"cmd": "session", "client_id": "c1"})).status == 200
        assert (await rig.post("/login", form={"user": "ann", "password": "right"}, **FAR)).status == 429


async def test_revoked_token_is_refused(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        rig.answers["session"] = 1
        good = token(tmp_path, READ_ONLY)
        assert (await ask(rig, good, {"cmd": "session", "client_id": "c1"})).status == 200
        Tokens(tmp_path / "tokens").revoke(READ_ONLY)
        assert (await ask(rig, good, {"cmd": "session", "client_id": "c1"})).status == 401


@pytest.mark.parametrize("body", [b"", b"{", b"[]", b'"status"', b"[" * 5000, b" " * (BYTES_MAX + 1)])
async def test_malformed_requests_return_400(tmp_path: Path, body: bytes) -> None:
    async with Rig(tmp_path) as rig:
        said = await ask(rig, token(tmp_path, OPERATOR), body)
        assert said.status == 400
        assert rig.asked == []


async def test_control_api_refuses_a_get_request_with_405(tmp_path: Path) -> None:
    async with Rig(tmp_path) as rig:
        assert (
            await ask(rig, token(tmp_path, OPERATOR), {"cmd": "session", "client_id": "c1"}, method="GET")
        ).status == 405


async def test_settings_are_changed_in_the_file_and_in_the_broker(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        operator = token(tmp_path, OPERATOR)
        change = {"cmd": "config", "set": {"mqtt.max_inflight": 50, "sys_interval": None}}
        said = await ask(rig, operator, {**change, "dry_run": True})
        assert rig.config.read_text() == FILE
        diff = json.loads(said.text)["result"]["diff"]
        assert [line for line in diff if line[0] in "+-"][2:] == [
            "-sys_interval = 0",
            "+",
            "+[mqtt]",
            "+max_inflight = 50",
        ]
        rig.answers["reload"] = ["durability"]
        said = await ask(rig, operator, change)
        told = json.loads(said.text)["result"]
        assert (told["file"], told["later"], told["fault"]) == (str(rig.config), ["durability"], "")
        assert rig.config.read_text() == "# ours\n\n[mqtt]\nmax_inflight = 50\n"
        assert [one for one in rig.asked if one["cmd"] != "sources"] == [{"cmd": "reload"}]
        assert '"sys_interval": null} by the token operator' in rig.text.getvalue()
        rig.answers["reload"] = CommandError("something is wrong")
        told = json.loads((await ask(rig, operator, {**change, "set": {"sys_interval": 1}})).text)["result"]
        assert told["fault"] == "something is wrong"


async def test_invalid_settings_changes_are_not_applied(tmp_path: Path) -> None:
    async with Rig(tmp_path, config=FILE) as rig:
        operator = token(tmp_path, OPERATOR)
        for changes, status in (
            ({"sys_interval": "never"}, 422),
            ({"nothing": 1}, 422),
            ({}, 409),
            (None, 409),
            ([], 409),
        ):
            said = await ask(rig, operator, {"cmd": "config", "set": changes})
            assert said.status == status, changes
        assert rig.config.read_text() == FILE
        assert rig.asked == []
    async with Rig(tmp_path) as rig:
        said = await ask(rig, operator, {"cmd": "config", "set": {"sys_interval": 1}})
        assert said.status == 409
        assert "forebay run --config FILE" in said.text
