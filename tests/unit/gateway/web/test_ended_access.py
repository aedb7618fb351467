"""A ban, a removal or a weaker role reaches every credential of a user: logins, sessions and tokens."""

import json

import pytest

from gateway.common.auth.policy import Access, Ban
from gateway.common.auth.tokens import Tokens
from tests.support.process.asgi import called
from tests.support.process.status_page import basic
from tests.unit.gateway.web.rig import FAR, Rig

PASSWORD = "long enough"


class Site:
    """A gateway with the admins ``boss`` and ``eve``."""

    def __init__(self, rig, folder):
        self.rig, self.folder = rig, folder
        rig.answers |= {"reload_users": [], "sessions": [], "bans": {"flapping": []}}
        for name in ("boss", "eve"):
            self.add_admin(name)

    def add_admin(self, name):
        access = Access(self.folder / "access.toml")
        with access.change():
            access.set_role(name, "admin")
        self.rig.passwords.add(name, PASSWORD.encode())

    async def ask(self, method, path, headers, **body):
        async def over_tls(scope, receive, send):
            await self.rig.app({**scope, "scheme": "https"}, receive, send)

        return await called(over_tls, path, json.dumps(body).encode(), method=method, headers=headers, **FAR)

    async def new_token(self, path, headers, **body):
        answer = await self.ask("POST", f"/api/v1{path}", headers, **body)
        return {"authorization": f"Bearer {json.loads(answer.text)['result']['token']}"}

    async def log_in(self, user):
        return await self.new_token("/login", basic(user, PASSWORD))

    async def role_of(self, headers):
        """Return the role that a credential has, or None if it is refused."""
        answer = await self.ask("GET", "/api/v1/login", headers)
        return json.loads(answer.text)["result"]["role"] if answer.status == 200 else None

    async def tokens_of(self, user):
        """Return a login, a token that it has made, and a token that this token has made."""
        login = await self.log_in(user)
        made = await self.new_token("/tokens", login, name="script", role="admin")
        return [login, made, await self.new_token("/tokens", made, name="spare", role="admin")]


@pytest.fixture
async def site(tmp_path):
    async with Rig(tmp_path, config="") as rig:
        yield Site(rig, tmp_path)


@pytest.mark.parametrize("pattern", ["eve", "e*"])
async def test_a_ban_stops_logins_sessions_and_tokens_until_it_is_lifted(site, pattern):
    boss, tokens = await site.log_in("boss"), await site.tokens_of("eve")
    await site.rig.post("/login", form={"user": "eve", "password": PASSWORD}, **FAR)
    session = {"cookie": site.rig.cookie, "x-csrf-token": await site.rig.token(**FAR)}
    assert await site.role_of(session) == "admin"
    assert (await site.ask("POST", "/api/v1/bans", boss, name=pattern)).status == 200
    assert [await site.role_of(credential) for credential in (*tokens, session)] == [None] * 4
    assert (await site.ask("POST", "/api/v1/login", basic("eve", PASSWORD))).status == 401
    assert (await site.ask("GET", "/metrics", basic("eve", PASSWORD))).status == 401
    assert (await site.ask("DELETE", f"/api/v1/bans?name={pattern}", boss)).status == 200
    assert [await site.role_of(token) for token in tokens] == ["admin"] * 3


async def test_banning_all_admins_does_not_open_the_pages_to_a_local_browser(site, tmp_path):
    access = Access(tmp_path / "access.toml")
    with access.change():
        access.bans.append(Ban("username", "*"))
    assert (await site.rig.get("/")).headers["location"].startswith("/login")


async def test_an_admin_who_can_log_in_always_remains(site):
    boss = await site.log_in("boss")
    assert (await site.ask("POST", "/api/v1/bans", boss, name="*")).status == 409
    assert (await site.ask("POST", "/api/v1/bans", boss, name="eve")).status == 200
    assert (await site.ask("POST", "/api/v1/bans", boss, name="boss")).status == 409
    assert (await site.ask("POST", "/api/v1/users/role", boss, name="boss", role="operator")).status == 409
    assert (await site.ask("DELETE", "/api/v1/users?name=boss", boss)).status == 409


@pytest.mark.parametrize(("role", "left"), [("operator", "operator"), ("viewer", "read-only"), ("device", None)])
async def test_a_token_has_no_more_rights_than_its_maker(site, role, left):
    boss, tokens = await site.log_in("boss"), await site.tokens_of("eve")
    weak = await site.new_token("/tokens", tokens[0], name="monitoring")
    assert (await site.ask("POST", "/api/v1/users/role", boss, name="eve", role=role)).status == 200
    assert [await site.role_of(token) for token in tokens] == [left] * 3
    assert await site.role_of(weak) == (left and "read-only")


async def test_a_removed_users_tokens_do_not_return_with_the_name(site, tmp_path):
    boss, tokens = await site.log_in("boss"), await site.tokens_of("eve")
    local = {"authorization": f"Bearer {Tokens(tmp_path / 'tokens').make('local', 'admin')}"}
    removed = await site.ask("DELETE", "/api/v1/users?name=eve", boss)
    assert "script, spare" in json.loads(removed.text)["warnings"][0]
    site.add_admin("eve")
    assert [await site.role_of(token) for token in (*tokens, local, boss)] == [None, None, None, "admin", "admin"]


async def test_a_new_password_ends_only_the_logins(site):
    tokens = await site.tokens_of("eve")
    site.rig.passwords.add("eve", b"another password")
    assert [await site.role_of(token) for token in tokens] == [None, "admin", "admin"]
