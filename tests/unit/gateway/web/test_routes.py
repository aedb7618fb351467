"""Every route refuses a missing, revoked or too weak credential before it does anything."""

import itertools
import json
from pathlib import Path

from starlette.routing import Route

from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import ROLES, Tokens
from gateway.manage.catalog import catalog
from gateway.web import manage_pages
from gateway.web.forms.routes import ACTIONS, FORMS
from tests.support.process.asgi import called
from tests.support.process.status_page import basic
from tests.unit.gateway.web.rig import FAR, Rig

OPEN = {"/healthz", "/readyz", "/login", "/logout", "/setup"}
NEEDS_ADMIN = ("users", "acl", "tokens", "backups")  # all of their operations, except for reading the bans
ADDRESSES = (f"10.1.{high}.{low}" for high, low in itertools.product(range(256), repeat=2))  # no lockout


async def ask(rig, method, path, headers):
    async def over_tls(scope, receive, send):
        await rig.app({**scope, "scheme": "https"}, receive, send)

    return await called(
        over_tls, path, b"{}", method=method, headers=headers, client=next(ADDRESSES), server="10.0.0.1"
    )


def bearer(token):
    return {"authorization": f"Bearer {token}"}


def snapshot(folder):
    """The files, without the record of refusals."""
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and "audit-" not in path.name}


async def test_each_route_refuses_missing_and_revoked_credentials(tmp_path: Path) -> None:
    async with Rig(tmp_path, config="") as rig:
        tokens = Tokens(tmp_path / "tokens")
        revoked = tokens.make("old", "admin")
        tokens.revoke("old")
        rig.passwords.add("ann", b"old")
        outdated = tokens.make_login("ann", rig.passwords.mark("ann"))[1]
        await rig.post("/login", form={"user": "ann", "password": "old"}, **FAR)
        session = {"cookie": rig.cookie, "x-csrf-token": await rig.token(**FAR)}
        assert (await ask(rig, "GET", "/api/v1/login", session)).status == 200
        assert (await ask(rig, "GET", "/api/v1/login", {"cookie": rig.cookie})).status == 401, "no CSRF token"
        rig.passwords.add("ann", b"new")
        before = snapshot(tmp_path)
        routes = [route for route in rig.all_routes() if isinstance(route, Route) and route.path not in OPEN]
        assert len(routes) > 60
        for route in routes:
            for method, headers in itertools.product(route.methods, ({}, bearer(revoked), bearer(outdated), session)):
                answer = await ask(rig, method, route.path, headers)
                to_login = answer.status == 303 and answer.headers["location"].startswith("/login")
                assert answer.status in (401, 403) or to_login, (method, route.path, headers)
        for path in ("/api/v1/login", "/api/v1/setup"):
            assert (await ask(rig, "POST", path, basic("ann", "old"))).status == 401
        assert (await ask(rig, "POST", "/api/v1/setup", basic("ann", "new"))).status == 403
        assert rig.asked == [] and snapshot(tmp_path) == before


async def test_each_operation_refuses_a_weaker_role(tmp_path: Path) -> None:
    async with Rig(tmp_path, config="") as rig:
        tokens = {role: Tokens(tmp_path / "tokens").make(role, role) for role in ROLES}
        before = snapshot(tmp_path)
        for operation in catalog():
            if operation.name.startswith("login."):
                continue
            group = operation.name.partition(".")[0]
            changes = operation.method != "GET"
            assert operation.role != "read-only" or not changes, operation.name
            if (group in NEEDS_ADMIN and operation.name != "users.bans") or (
                changes and group in ("updates", "certificates", "machine", "collectors")
            ):
                assert operation.role == "admin", operation.name
            for role in ROLES[: ROLES.index(operation.role)]:
                answer = await ask(rig, operation.method, f"/api/v1{operation.path}", bearer(tokens[role]))
                assert answer.status == 403, (operation.name, role)
                assert f"requires the {operation.role} role" in json.loads(answer.text)["error"]
        assert rig.asked == [] and snapshot(tmp_path) == before


async def test_operator_cannot_perform_admin_actions_through_forms(tmp_path: Path) -> None:
    async with Rig(tmp_path, config="") as rig:
        rig.passwords.add("ann", b"right")
        await rig.post("/login", form={"user": "ann", "password": "right"}, **FAR)
        await rig.get("/system", **FAR)  # the first look at the settings begins their record of changes
        before = snapshot(tmp_path)
        posts = [(form.path, "", form.operation) for form in FORMS]
        posts += [(path, name, form.operation) for path, forms in ACTIONS.items() for name, form in forms.items()]
        posts += [("/system", name, action.operation) for name, action in manage_pages.ACTIONS.items()]
        for path, action, _ in (post for post in posts if post[2].role == "admin"):
            form = {"action": action, "name": "ann", "password": "another one", "role": "admin"}
            assert (await rig.post(path, form=form, **FAR)).status == 403, (path, action)
        assert snapshot(tmp_path) == before and not Access(tmp_path / "access.toml").admins


def test_no_two_operations_share_a_route_or_a_name() -> None:
    operations = catalog()
    assert (
        len({(one.method, one.path) for one in operations}) == len({one.name for one in operations}) == len(operations)
    )
