"""Authentication for the web UI."""

import asyncio
import base64
import io
import stat
import time
from pathlib import Path

import pytest
from starlette.requests import Request
from starlette.responses import Response

from gateway.broker_access.login_lockout import FAILURES_MAX, FAILURES_S, BusyError
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import STORED_VIEWER
from gateway.common.auth.policy import Access as AccessFile
from gateway.common.auth.tokens import Tokens
from gateway.common.installation import audit_log
from gateway.common.util.log import Log
from gateway.web.access import (
    COOKIE,
    HASHES_WAITING_MAX,
    Access,
    KeyFileError,
    Roles,
    Visitor,
    is_local,
    read_key,
)
from gateway.web.access_log import AccessLog
from gateway.web.callers import Callers, HttpError
from gateway.web.logouts import ENDED_MAX, FILE, Logouts
from tests.support.process import asgi
from tests.support.process.status_page import basic

pytestmark = pytest.mark.slow

KEY = b"k" * 32
FAR = {"client": "10.0.0.5", "server": "10.0.0.1"}


class Clock:
    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


class AccessRig:
    def __init__(self, folder: Path, always: bool = False) -> None:
        self.folder = folder
        self.passwords = Passwords(folder / "passwd")
        self.passwords.add("ann", b"right")
        self.clock = Clock()
        (folder / "access").write_text('[roles]\nann = "operator"\nhistorian = "application"\nplc = "device"\n')
        self.roles = Roles(AccessFile(folder / "access"))
        self.log = AccessLog(folder, Log(io.StringIO()))
        self.logouts = Logouts(folder, Log(io.StringIO()))
        self.access = Access(self.passwords, self.roles, KEY, always, self.clock, self.log, self.logouts)

    def give(self, role: str) -> None:
        """Change the role of the user ann."""
        fresh = self.folder / "fresh"
        fresh.write_text(f'[roles]\nann = "{role}"\n')
        fresh.rename(self.folder / "access")

    def cookie(self, visitor: Visitor) -> dict[str, str]:
        """Return the cookie header that a returning browser sends."""
        response = Response()
        self.access.remember(response, visitor, False)
        return {"cookie": response.headers["set-cookie"].partition(";")[0]}


@pytest.fixture
def rig(tmp_path: Path) -> AccessRig:
    return AccessRig(tmp_path)


def request(**more: object) -> Request:
    return Request(asgi.scope(**more))  # type: ignore[arg-type]


# Near and far


@pytest.mark.parametrize("host", ["127.0.0.1:8080", "localhost", "localhost:8080", "[::1]:8080"])
def test_browser_on_the_same_machine_counts_as_local(host: str) -> None:
    assert is_local(request(headers={"host": host}))


@pytest.mark.parametrize(
    "more",
    [
        {"client": "10.0.0.5"},
        {"client": "10.0.0.5", "server": "10.0.0.1"},
        {"server": "10.0.0.1"},
        {"headers": {"x-forwarded-for": "1.2.3.4"}},
        {"headers": {"forwarded": "for=1.2.3.4"}},
        {"headers": {"via": "1.1 proxy"}},
        {"headers": {"host": "evil.example"}},
        {"headers": {"host": "127.0.0.1.evil.example:8080"}},
        {"headers": {"host": ""}},
    ],
)
def test_browsers_on_other_machines_count_as_remote(more: dict[str, object]) -> None:
    assert not is_local(request(**more))


def test_local_browser_needs_no_login_unless_configured(tmp_path: Path) -> None:
    for always in (False, True):
        access = AccessRig(tmp_path, always).access
        near = request()
        assert access.admits(near, access.visitor(near)) is not always
        far = request(**FAR)
        assert not access.admits(far, access.visitor(far))


# Logins


async def test_a_login_is_remembered_by_its_cookie(rig: AccessRig) -> None:
    visitor = await rig.access.login("10.0.0.5", "ann", "right")
    assert visitor is not None
    back = rig.access.visitor(request(headers=rig.cookie(visitor), **FAR))
    assert (back.user, back.session, back.fresh) == ("ann", visitor.session, False)
    assert rig.access.admits(request(**FAR), back)


async def test_all_login_failures_give_the_same_result(rig: AccessRig) -> None:
    for user in ("historian", "plc", "nobody"):
        rig.passwords.add(user, b"right")
    for user, password in (
        ("ann", "wrong"),
        ("bob", "right"),
        ("historian", "right"),
        ("plc", "right"),
        ("nobody", "right"),
    ):
        assert await rig.access.login(f"10.0.0.{len(user)}{len(password)}", user, password) is None


def test_cookie_has_security_attributes(rig: AccessRig) -> None:
    response = Response()
    rig.access.remember(response, Visitor("ann", "s", True), True)
    cookie = response.headers["set-cookie"].lower()
    assert "httponly" in cookie
    assert "samesite=strict" in cookie
    assert "secure" in cookie


def test_tampered_or_foreign_cookie_is_refused(rig: AccessRig, tmp_path: Path) -> None:
    good = rig.cookie(Visitor("ann", "s", True))["cookie"]
    other = Access(rig.passwords, rig.roles, b"o" * 32, False, rig.clock, rig.log, rig.logouts)
    response = Response()
    other.remember(response, Visitor("ann", "s", True), False)
    for bad in (
        good[:-1],
        good + "x",
        f"{COOKIE}=",
        f"{COOKIE}=a.b.c",
        response.headers["set-cookie"].partition(";")[0],
    ):
        visitor = rig.access.visitor(request(headers={"cookie": bad}))
        assert (visitor.user, visitor.fresh) == ("", True)


def test_password_change_invalidates_existing_logins(rig: AccessRig) -> None:
    headers = rig.cookie(Visitor("ann", "s", True))
    assert rig.access.visitor(request(headers=headers)).user == "ann"
    Passwords(rig.passwords.path).add("ann", b"other")
    assert rig.access.visitor(request(headers=headers)).user == ""


def test_user_whose_role_is_removed_is_logged_out(rig: AccessRig) -> None:
    far = request(headers=rig.cookie(Visitor("ann", "s", True)), **FAR)
    assert rig.access.admits(far, rig.access.visitor(far))
    rig.give("")
    assert not rig.access.admits(far, rig.access.visitor(far))


def test_removed_user_is_logged_out(rig: AccessRig) -> None:
    headers = rig.cookie(Visitor("ann", "s", True))
    Passwords(rig.passwords.path).remove("ann")
    assert rig.access.visitor(request(headers=headers)).user == ""


async def test_logout_invalidates_copies_of_the_cookie(rig: AccessRig) -> None:
    headers = rig.cookie(Visitor("ann", "s", True))
    await rig.access.logout(rig.access.visitor(request(headers=headers)), "10.0.0.5")
    assert rig.access.visitor(request(headers=headers)).user == ""
    for number in range(ENDED_MAX):  # visitors without a login cannot undo it
        await rig.access.logout(Visitor("", str(number), False), "10.0.0.6")
    assert rig.access.visitor(request(headers=headers)).user == ""
    restarted = Access(
        rig.passwords, rig.roles, KEY, False, rig.clock, rig.log, Logouts(rig.folder, Log(io.StringIO()))
    )
    assert restarted.visitor(request(headers=headers)).user == ""
    assert restarted.visitor(request(headers=rig.cookie(Visitor("ann", "other", True)))).user == "ann"


async def test_logouts_of_one_user_do_not_displace_those_of_another(rig: AccessRig, monkeypatch) -> None:
    monkeypatch.setattr("gateway.web.logouts.ENDED_MAX", 3)
    await rig.logouts.add("ann", "hers")
    for session in "abcd":
        await rig.logouts.add("wall", session)
    assert [session for session in ("hers", *"abcd") if session in rig.logouts] == ["hers", "c", "d"]


def test_damaged_list_of_logouts_is_noticed_and_a_new_key_can_end_all_logins(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text("[")
    assert Logouts(tmp_path, Log(io.StringIO())).is_damaged
    assert read_key(tmp_path / "web.key") != read_key(tmp_path / "web.key", renew=True)


async def test_login_of_a_viewer_at_the_api_fails_and_is_recorded_so(rig: AccessRig) -> None:
    rig.give(STORED_VIEWER)
    callers = Callers(rig.access, Tokens(rig.folder / "tokens"), Log(io.StringIO()))
    with pytest.raises(HttpError, match="no operator or admin"):
        await callers.by_password(Request(asgi.scope(headers=basic("ann", "right")) | {"scheme": "https"}))
    rig.log.close()
    assert [(entry["operation"], entry["result"]) for entry in audit_log.entries(rig.folder, 9)] == [
        ("login", "failed")
    ]


# Guessing


async def test_address_is_locked_out_after_failures(rig: AccessRig) -> None:
    for _ in range(FAILURES_MAX):
        assert await rig.access.login("10.0.0.5", "ann", "wrong") is None
    for password in ("wrong", "right"):
        with pytest.raises(BusyError):
            await rig.access.login("10.0.0.5", "ann", password)
    assert await rig.access.login("10.0.0.6", "ann", "right") is not None
    rig.clock.now += FAILURES_S
    assert await rig.access.login("10.0.0.5", "ann", "right") is not None


async def test_successful_login_resets_the_failure_count(rig: AccessRig) -> None:
    for _ in range(3):
        for _ in range(FAILURES_MAX - 1):
            assert await rig.access.login("10.0.0.5", "ann", "wrong") is None
        assert await rig.access.login("10.0.0.5", "ann", "right") is not None


# Programs


@pytest.mark.parametrize(
    ("header", "right"),
    [
        (base64.b64encode(b"ann:right").decode(), True),
        (base64.b64encode(b"ann:wrong").decode(), False),
        (base64.b64encode(b"\xff\xfe").decode(), False),
        ("no base64!", False),
        ("", False),
    ],
)
async def test_basic_authentication_accepts_only_valid_credentials(rig: AccessRig, header: str, right: bool) -> None:
    assert await rig.access.basic(request(headers={"authorization": f"Basic {header}"}, **FAR)) is right


@pytest.mark.parametrize(("user", "reads"), [("ann", True), ("historian", True), ("plc", False), ("nobody", False)])
async def test_metrics_need_full_read_permission(rig: AccessRig, user: str, reads: bool) -> None:
    rig.passwords.add(user, b"right")
    assert await rig.access.basic(request(headers=basic(user, "right"), **FAR)) is reads


@pytest.mark.parametrize("scraper", ["ann", "historian"])
async def test_metrics_scrape_does_not_reset_the_count_of_wrong_passwords(rig: AccessRig, scraper: str) -> None:
    rig.passwords.add(scraper, b"right")
    for _ in range(FAILURES_MAX):
        assert await rig.access.basic(request(headers=basic(scraper, "right"), **FAR))
        assert not await rig.access.basic(request(headers=basic("ann", "wrong"), **FAR))
    with pytest.raises(BusyError):
        await rig.access.basic(request(headers=basic("ann", "wrong"), **FAR))


async def test_user_removed_during_password_hashing_is_refused(rig: AccessRig, monkeypatch: pytest.MonkeyPatch) -> None:
    rig.passwords.add("ann", b"right")
    monkeypatch.setattr(Passwords, "verify", lambda *_: rig.passwords.remove("ann") is None)
    assert await rig.access.login("10.0.0.5", "ann", "right") is None


async def test_authorization_schemes_other_than_basic_are_refused(rig: AccessRig) -> None:
    assert not await rig.access.basic(request(headers={"authorization": "Bearer x"}))


# Forms


def test_csrf_token_is_valid_only_for_its_own_session(rig: AccessRig) -> None:
    visitor, other = Visitor("", "s", False), Visitor("", "t", False)
    token = rig.access.form_token(visitor)
    assert rig.access.is_own_form(visitor, token)
    assert not rig.access.is_own_form(other, token)
    for wrong in ("", "x", token[:-1], "ä"):
        assert not rig.access.is_own_form(visitor, wrong)
    assert not rig.access.is_own_form(Visitor("", "s", True), token)


# The key


def test_cookie_key_is_created_once_and_readable_only_by_its_owner(tmp_path: Path) -> None:
    path = tmp_path / "web.key"
    key = read_key(path)
    assert read_key(path) == key
    assert len(key) == 32
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_error_names_a_key_file_that_is_too_short_or_cannot_be_created(tmp_path: Path) -> None:
    (tmp_path / "short").write_bytes(b"x")
    for path in (tmp_path / "short", tmp_path / "no folder" / "key"):
        with pytest.raises(KeyFileError, match=path.name):
            read_key(path)


def test_has_users_is_true_only_if_a_user_exists(rig: AccessRig, tmp_path: Path) -> None:
    assert rig.access.has_users()
    nobody = Access(Passwords(tmp_path / "none"), rig.roles, KEY, False, time.monotonic, rig.log, rig.logouts)
    assert not nobody.has_users()


async def test_parallel_guesses_are_limited_by_address_and_in_total(rig, monkeypatch):
    async def checked(addresses):
        guesses = [rig.access.login(address, "ann", "wrong") for address in addresses]
        return (await asyncio.gather(*guesses, return_exceptions=True)).count(None)

    monkeypatch.setattr(asyncio.get_running_loop(), "run_in_executor", lambda *_: asyncio.sleep(0, False))
    monkeypatch.setattr(rig.log, "record", lambda *_: None)
    assert await checked(["10.0.0.5"] * 20) == FAILURES_MAX
    assert await checked(f"10.0.1.{number}" for number in range(20)) == HASHES_WAITING_MAX
