"""Only changed uplinks are reconfigured, and a pause survives a restart."""

from pathlib import Path
from typing import Any
from unittest.mock import Mock, call

import pytest

from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context
from gateway.broker.services.uplink import uplinks
from gateway.broker.services.uplink.saved_state import SavedState
from gateway.broker.services.uplink.uplinks import Uplinks, orphan_rows
from gateway.common.settings.groups.uplink import UplinkRow, parsed
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log
from gateway.mqtt.packets import Unsubscribe
from tests.support.uplink.mock_remote import FakeRemote
from tests.unit.gateway.broker.services.uplink.uplink_gateway import Gateway


def row(remote: FakeRemote, name: str, **keys: Any) -> UplinkRow:
    rules = [{"direction": "out", "filter": "t/#"}]
    address = f"mqtt://127.0.0.1:{remote.port}"
    return parsed({"name": name, "addresses": [address], **{"rules": rules, **keys}}, "")


class GatewayWithUplinks(Gateway):
    """A gateway with the broker's uplink components."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.uplinks = Uplinks(Context(self.turn, self.log), Settings(data_dir=folder))

    def after(self, now: int) -> None:
        self.commit(now)
        self.uplinks.run()

    def states(self) -> dict[str, str]:
        return {one["name"]: one["state"] for one in self.uplinks.status()}

    async def forwarding(self, *names: str) -> None:
        await self.until(lambda: self.states() == dict.fromkeys(names, "forwarding"), "forwarding")

    async def stop(self) -> None:
        self.uplinks.stop()
        await self.uplinks._remembered.save()
        await self.until(lambda: not self.turn.open_connections, "the end of the connections")


async def test_unchanged_uplinks_are_not_interrupted(tmp_path: Path) -> None:
    async with FakeRemote() as remote:
        here = GatewayWithUplinks(tmp_path)
        one, two = row(remote, "one"), row(remote, "two")
        here.uplinks.apply([one, two], here.now())
        await here.forwarding("one", "two")
        here.uplinks.apply([one, row(remote, "two", keep_alive="10s"), row(remote, "three")], here.now())
        await here.forwarding("one", "two", "three")
        names = [connect.client_id.rpartition("-")[2] for connect in remote.connects]
        assert sorted(names) == ["one", "three", "two", "two"]
        here.uplinks.apply([one], here.now())
        await here.until(lambda: len(remote.links) == 1, "the end of the others")
        await here.forwarding("one")
        await here.stop()


async def test_pause_survives_a_restart(tmp_path: Path) -> None:
    async with FakeRemote() as remote:
        here = GatewayWithUplinks(tmp_path)
        here.uplinks.apply([row(remote, "one")], here.now())
        await here.forwarding("one")
        assert (await here.uplinks.command("uplink_pause", {"name": "one"}))["state"] == "paused"
        await here.stop()
        again = GatewayWithUplinks(tmp_path)
        again.uplinks.apply([row(remote, "one")], again.now())
        assert again.states() == {"one": "paused"}
        await again.uplinks.command("uplink_resume", {"name": "one"})
        await again.forwarding("one")
        first, second = remote.connects
        assert first.client_id == second.client_id
        await again.stop()


async def test_command_for_an_unknown_uplink_is_refused(tmp_path: Path) -> None:
    here = GatewayWithUplinks(tmp_path)
    for name in ("x", None, 5):
        with pytest.raises(CommandError, match="no uplink is configured"):
            here.uplinks.command("uplink_pause", {"name": name})


async def test_disabled_certificate_verification_logs_a_warning(tmp_path: Path) -> None:
    here = GatewayWithUplinks(tmp_path)
    rules = [{"direction": "out", "filter": "t/#"}]
    here.uplinks.apply(
        [parsed({"name": "u", "addresses": ["mqtts://127.0.0.1:1"], "rules": rules, "insecure": True}, "")], here.now()
    )
    assert "insecure = true" in here.text.getvalue()
    await here.stop()


async def test_removed_rules_are_unsubscribed_after_a_restart(tmp_path: Path) -> None:
    def rules(*filters: str) -> dict[str, Any]:
        return {"rules": [{"direction": "in", "filter": name} for name in filters], "heartbeat": 0}

    def ended() -> list[list[str]]:
        return [packet.filters for packet in remote.packets if isinstance(packet, Unsubscribe)]

    async with FakeRemote() as remote:
        here = GatewayWithUplinks(tmp_path)
        here.uplinks.apply([row(remote, "one", **rules("a/#", "b/#", "c/#"))], here.now())
        await here.until(lambda: remote.links and remote.links[0].filters, "the subscriptions")
        assert ended() == []
        await here.stop()
        remote.present, remote.forgets = True, False
        here = GatewayWithUplinks(tmp_path)  # another process
        here.uplinks.apply([row(remote, "one", **rules("a/#"))], here.now())
        await here.until(lambda: ended() == [["b/#", "c/#"]], "the UNSUBSCRIBE")
        await here.stop()
        remote.forgets = True
        here = GatewayWithUplinks(tmp_path)
        here.uplinks.apply([row(remote, "one", **rules("c/#"))], here.now())
        await here.until(lambda: ended()[1:] == [["a/#", "b/#"]], "what was not answered is asked for again")
        await here.until(lambda: SavedState(tmp_path).asked("one", f"127.0.0.1:{remote.port}") == {"c/#"}, "an answer")
        here.uplinks.apply([row(remote, "one", **rules("c/#", "d/#"))], here.now())
        await here.until(lambda: remote.dials == 4 and remote.links[-1].filters == ["c/#", "d/#"], "a new rule")
        assert len(ended()) == 2
        await here.stop()


async def test_no_unsubscribe_is_sent_to_a_new_remote_session(tmp_path: Path) -> None:
    async with FakeRemote() as remote:
        for filter in ("a/#", "b/#"):
            here = GatewayWithUplinks(tmp_path)
            rules = [{"direction": "in", "filter": filter}]
            here.uplinks.apply([row(remote, "one", rules=rules, heartbeat=0)], here.now())
            await here.until(lambda: remote.links and remote.links[0].filters, "the subscription")
            await here.stop()
        assert not any(isinstance(packet, Unsubscribe) for packet in remote.packets)
        assert SavedState(tmp_path).asked("one", f"127.0.0.1:{remote.port}") == {"b/#"}


async def test_end_of_safe_mode_resumes_only_the_uplinks_that_nobody_paused(tmp_path, monkeypatch):
    made = {}
    monkeypatch.setattr(uplinks, "Site", Mock())
    monkeypatch.setattr(
        uplinks, "Supervisor", lambda row, site, paused, held: made.setdefault(row.name, Mock(row=row, held=held))
    )
    (tmp_path / "uplinks.json").write_text('{"id": "gw", "paused": ["b"]}')
    context, rows = Context(Mock(), Mock(spec=Log), held=True), [row(Mock(port=1), name) for name in "abc"]
    service = Uplinks(context, Settings(data_dir=tmp_path))
    for context.held, wanted in [(True, rows[:2]), (True, rows[:2]), (False, rows[:2]), (False, rows[1:])]:
        service.configure(Settings(uplink=wanted))
    assert [uplink.held for uplink in made.values()] == [True, True, False]
    assert made["a"].method_calls == [call.start(), call.resume(), call.stop(for_good=True)]
    assert made["b"].method_calls == [call.start()]


@pytest.mark.parametrize(
    ("versions", "is_renamed"), [(["b"], True), (["ab"], False), (["c"], False), (["a", "b"], False)]
)
def test_rename_applies_only_if_the_next_settings_replace_the_name(tmp_path, monkeypatch, versions, is_renamed):
    monkeypatch.setattr(uplinks, "Site", Mock())
    monkeypatch.setattr(uplinks, "Supervisor", lambda row, *_: Mock(row=row))
    service = Uplinks(Context(Mock(), Mock(spec=Log)), Settings(data_dir=tmp_path))
    service.apply([row(Mock(port=1), "a")], 0)
    service.command("uplink_rename", {"name": "a", "to": "b"})
    for names in versions:
        service.apply([row(Mock(port=1), name) for name in names], 0)
    assert service.context.renamed_uplink == (("a", "b") if is_renamed else None)


@pytest.mark.parametrize(("history", "advice"), [(0, "uplink rename old NEW"), (3, "[uplink.sparkplug]")])
def test_queue_without_an_uplink_is_shown_with_its_age_and_a_remedy(history, advice):
    session = {"orphaned_history": history, "orphaned_messages": 7, "oldest_ms": 9000}
    [shown] = orphan_rows(Mock(orphans=lambda now: {"old": session}), 0)
    assert (shown["since_s"], shown["error"][:10], advice in shown["error"]) == (9, "7 messages", True)
