"""A viewer sees a fixed list of pages, and every other route refuses it."""

from starlette.routing import Route

from gateway.common.auth.policy import STORED_VIEWER, VIEWER, Access
from gateway.common.auth.tokens import ADMIN
from gateway.common.base.acl import READ, WRITE, Rule
from gateway.common.settings.table import SettingsOrigins
from gateway.common.util.times import utc_ms
from gateway.manage.catalog import catalog
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations import users
from gateway.web.navigation import FOR_VIEWERS
from tests.unit.gateway.web.rig import FAR, Rig

OPEN = {"/healthz", "/readyz", "/metrics", "/login", "/logout", "/setup", "/password"}


def give_role(folder, role, *sets):
    gateway = Gateway(SettingsOrigins(None, (f"data_dir={folder / 'data'}", *sets)), Caller("test", ADMIN), print)
    users.add.function(gateway, "wall", "a long password", role)
    return Access(gateway.settings.access_file)


async def log_in(rig, role=STORED_VIEWER):
    rig.passwords.add("wall", b"right")
    rig.site.settings.access_file.write_text(f'[roles]\nwall = "{role}"\n')
    return (await rig.post("/login", form={"user": "wall", "password": "right"}, **FAR)).status


async def test_viewer_gets_its_pages_and_nothing_else(tmp_path):
    async with Rig(tmp_path, config="") as rig:
        assert await log_in(rig) == 303
        token = await rig.token(**FAR)
        for route in rig.all_routes():
            if isinstance(route, Route) and route.path not in OPEN and not route.path.startswith("/api/"):
                if "POST" in route.methods:
                    assert (await rig.post(route.path, token, **FAR)).status == 403, route.path
                if "GET" in route.methods and route.path not in FOR_VIEWERS:
                    assert (await rig.get(route.path, **FAR)).status == 403, route.path
        for view in ("log", "diagnostics"):
            assert (await rig.get(f"/live?view={view}", **FAR)).status == 403
        assert (await rig.get("/api/v1/logs", headers={"x-csrf-token": token}, **FAR)).status == 403
        assert rig.asked == []
        page = await rig.get("/backlog", **FAR)
        assert page.status == 200 and 'href="/report"' in page.text and 'href="/settings"' not in page.text


def test_only_the_live_values_and_the_trend_are_added_to_what_a_read_only_caller_may_do():
    assert {operation.path for operation in catalog() if operation.for_viewers} == {"/values/watch", "/history/trend"}


async def test_a_role_that_the_owner_has_named_viewer_opens_no_page(tmp_path):
    own = give_role(tmp_path, VIEWER, "acl=allow read a/#;role=viewer")
    assert own.roles == {"wall": VIEWER}
    async with Rig(tmp_path, config="") as rig:
        assert await log_in(rig, VIEWER) == 401


async def test_the_long_login_ends_when_the_viewer_becomes_an_operator(tmp_path, monkeypatch):
    async with Rig(tmp_path, config="") as rig:
        await log_in(rig)
        tomorrow = utc_ms() + 86_400_000
        monkeypatch.setattr("gateway.web.access.utc_ms", lambda: tomorrow)
        assert (await rig.get("/values", **FAR)).status == 200
        rig.site.settings.access_file.write_text('[roles]\nwall = "operator"\n')
        assert (await rig.get("/values", **FAR)).status == 303


def test_viewer_reads_topics_and_cannot_publish_whatever_the_general_rules_allow(tmp_path):
    access = give_role(tmp_path, VIEWER)
    assert (access.role_of("wall"), access.rules) == (VIEWER, [])
    rights = access.acl([Rule(True, READ | WRITE, "#")]).of("wall", "screen")
    assert rights.may_read("line/1") and not rights.may_write("line/1")


async def test_a_viewer_changes_its_own_password_only_with_the_present_one(tmp_path):
    async with Rig(tmp_path, config="") as rig:
        rig.answers["reload_users"] = []
        await log_in(rig)
        earlier_login, new = rig.cookie, {"password": "brand new", "again": "brand new"}
        assert (await rig.post("/password", form=new | {"present": "wrong"}, **FAR)).status == 403
        assert (await rig.post("/password", form=new | {"present": "right", "again": "other"}, **FAR)).status == 422
        assert (await rig.post("/password", form=new | {"present": "right"}, **FAR)).status == 303
        assert (await rig.get("/trend", **FAR)).status == 200
        assert "brand new" not in rig.text.getvalue() + (tmp_path / "audit.log").read_text()
        rig.cookie = earlier_login
        assert (await rig.get("/trend", **FAR)).status == 303
        assert (await rig.post("/login", form={"user": "wall", "password": "brand new"}, **FAR)).status == 303
