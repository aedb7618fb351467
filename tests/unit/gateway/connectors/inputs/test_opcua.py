"""The OPC UA reader against asyncua's server, which numbers its sessions and subscriptions from the same start."""

import json

import pytest
import pytest_asyncio
from asyncua import Server, ua
from asyncua.client.ua_session import UaSession
from asyncua.server.internal_session import InternalSession

from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.settings.plc.tag_table import Tag
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.opcua import clocks, device
from gateway.connectors.inputs.opcua.device import OpcUa
from gateway.connectors.inputs.opcua.items import Grant, Items
from gateway.connectors.inputs.opcua.nodes import datetime_of, sample_of
from gateway.connectors.inputs.opcua.overflows import OverflowWatch
from gateway.connectors.inputs.opcua.saved import Saved
from tests.support.process.harness import free_port
from tests.unit.gateway.connectors.inputs.opcua.daters import dater_of
from tests.unit.gateway.connectors.inputs.opcua.variants import variant_of
from tests.unit.gateway.connectors.inputs.running import Running, row_of

HOUR = 3_600_000
pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]


async def add_variable(parent, node_id, name, value):
    browse_name = ua.QualifiedName(name, node_id.NamespaceIndex) if isinstance(name, str) else name
    return await parent.add_variable_with_id(node_id, browse_name, variant_of(value))


class Tokens:
    """Many PLCs count their sessions' tokens, so a token returns after a restart. The library's tokens are random."""

    next = 1000


@pytest.fixture(autouse=True)
def _counted_tokens(monkeypatch):
    create = InternalSession.__init__

    def create_with_next_token(session, *arguments, **options):
        create(session, *arguments, **options)
        session.iserver.unregister_external_session(session)
        session.auth_token = ua.NodeId(Tokens.next)
        Tokens.next += 1
        session.iserver.register_external_session(session)

    monkeypatch.setattr(InternalSession, "__init__", create_with_next_token)


async def delete_all(service):
    for number, subscription in list(service.subscriptions.items()):
        await service.delete_subscriptions([number], subscription.session_id)


class Plc:
    async def start(self):
        self.server, self.address = Server(), f"opc.tcp://127.0.0.1:{free_port()}"
        await self.server.init()
        self.server.set_endpoint(self.address)
        self.server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
        for name in "ab":
            await add_variable(self.server.nodes.objects, ua.NodeId(name, 1), name, 0)
        await self.server.start()

    async def set(self, name, value, status=ua.StatusCodes.Good, source_time=None):
        source_time = source_time or utc_ms() - 2 * HOUR
        data = ua.DataValue(variant_of(value), ua.StatusCode(status), SourceTimestamp=datetime_of(source_time))
        await self.server.write_attribute_value(ua.NodeId(name, 1), data)

    async def boot_anew(self, first_token, started=None):
        """Forget what a restart forgets. A real one takes seconds."""
        inner = self.server.iserver
        service = inner.subscription_service
        await delete_all(service)
        service._sub_id_counter, Tokens.next = 77, first_token
        inner._external_sessions.clear()
        start = self.server.get_node(ua.NodeIds.Server_ServerStatus_StartTime)
        await start.write_value(datetime_of(started or utc_ms()))

    def read(self, name, timeout="5s", keys=(), **tags):
        table = "name,address\n" + "".join(
            f"{tag},{node if '=' in node else f'ns=1;s={node}'}\n" for tag, node in tags.items()
        )
        row = row_of(name, self.address, table, security="none", timeout=timeout, **dict(keys))
        return Running(OpcUa(row, self.folder, True))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def started():
    made = Plc()
    await made.start()
    yield made
    await made.server.stop()


@pytest_asyncio.fixture(loop_scope="module")
async def plc(started, tmp_path):
    started.folder = tmp_path
    (tmp_path / "inputs").mkdir()
    await started.boot_anew(Tokens.next + 100)
    await started.set("a", 1)
    await started.set("b", 2)
    return started


@pytest.mark.parametrize("same_tokens", [False, True])
async def test_after_a_restart_of_the_server_the_saved_ids_are_another_clients(plc, same_tokens):
    token = Tokens.next
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
    await plc.boot_anew(token if same_tokens else token + 100)
    async with plc.read("two", b="b") as two:
        await two.until(two.latest)
        async with plc.read("one", a="a") as one:
            await one.until(lambda: one.device.cover)
            await plc.set("b", 20)
            await one.until(one.latest)
            assert one.latest() == {"a": 1}
            assert [cause for cause, *_ in one.lapses] == ["server_restart"]
            if not same_tokens:
                await two.until(lambda: two.latest() == {"b": 20})


@pytest.mark.parametrize("same_tokens", [False, True])
async def test_a_server_may_have_the_same_start_time_at_each_boot(plc, same_tokens, monkeypatch):
    token = Tokens.next
    await plc.boot_anew(token, HOUR)
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
    await plc.boot_anew(token if same_tokens else token + 100, HOUR)
    async with plc.read("two", b="b") as two:
        await two.until(two.latest)
    await plc.set("b", 20)
    monkeypatch.setattr(device, "KEEP_ALIVE_MS", 100)
    one, errors = plc.read("one", "500ms", a="a"), []
    while not one.samples and len(errors) < 10:
        try:
            async with one:
                await one.until(one.latest)
        except InputError as error:
            errors.append(str(error))
    assert {sample.value for sample in one.samples} == {1}
    # With another token, the server itself refuses to hand over the other client's subscription.
    assert any("another client" in error for error in errors) == same_tokens, errors


async def test_a_subscription_that_delivers_nothing_is_no_progress_and_is_replaced(plc, monkeypatch):
    async def refuse(*_):
        raise ua.uaerrors.BadTooManyPublishRequests

    monkeypatch.setattr(UaSession, "publish", refuse)
    one = plc.read("one", a="a")
    for error in ["BadTooManyPublishRequests"] * device.STALLS_MAX + ["is replaced"]:
        async with one:
            with pytest.raises(InputError, match=error):
                await one.until(lambda: one.answers)
    monkeypatch.undo()
    async with one:
        await one.until(lambda: one.answers and one.latest() == {"a": 1})


async def test_a_long_interval_does_not_let_the_session_expire(plc):
    row = row_of("one", plc.address, "name,address\na,ns=1;s=a", security="none", interval="10m")
    async with Running(OpcUa(row, plc.folder, True)) as one:
        await one.until(lambda: one.device.cover)
        (subscription,) = plc.server.iserver.subscription_service.subscriptions.values()
        assert subscription.data.RevisedPublishingInterval == device.INTERVAL_MS_MAX


async def test_a_gap_keeps_its_times_when_the_servers_clock_is_set_back(plc):
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
    path = plc.folder / "inputs/one.json"
    saved = json.loads(path.read_text())
    stopped = saved["complete_to"] - HOUR  # by the gateway's clock; the server's was a day ahead
    path.write_text(json.dumps(saved | {"complete_to": stopped + 24 * HOUR, "clock_offset": -24 * HOUR}))
    await plc.boot_anew(Tokens.next)
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
        assert [round((first - stopped) / HOUR, 1) for _, first, _ in one.lapses] == [0]


async def test_the_cover_is_that_of_the_queue_that_fills_first():
    saved = Saved(items={"0 9 i=1": [0, 1, 10, 5000], "0 9 i=2": [1, 2, 20, 100]})
    assert Items(row_of("one", "opc.tcp://plc", ""), saved, lambda: None).granted() == (10, 2000)


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
async def test_a_text_need_not_be_in_utf_8(encoding):
    received = "Größe".encode(encoding).decode(errors="surrogateescape")  # as asyncua decodes it
    assert sample_of(Tag("a", "i=1"), ua.DataValue(variant_of(received)), 0).value == "Größe"


async def test_a_constant_value_is_published_under_its_new_name(plc):
    async with plc.read("one", a="a") as one:
        await one.until(one.latest)
    async with plc.read("one", renamed="a") as one:
        await one.until(lambda: one.latest() == {"renamed": 1})


@pytest.mark.parametrize("status", ["BadNodeIdUnknown", "BadNoCommunication", "Bad"])
async def test_a_tag_fails_until_it_has_a_value_again_also_across_a_restart(plc, status):
    async with plc.read("one", a="a", b="b") as one:
        await one.until(one.latest)
        await plc.set("a", None, getattr(ua.StatusCodes, status))
        await one.until(lambda: one.device.failures == {"a": status})
        await plc.set("b", 3)
        await one.until(lambda: one.latest()["b"] == 3)
    async with plc.read("one", a="a", b="b") as one:
        await one.until(lambda: one.device.failures == {"a": status})
        await plc.set("a", 5)
        await one.until(lambda: not one.device.failures)


async def lose_subscriptions(plc):
    service = plc.server.iserver.subscription_service
    await delete_all(service)
    plc.server.iserver._external_sessions.clear()


@pytest.mark.parametrize("changes", [False, True])
async def test_a_downtime_is_a_gap_unless_the_value_and_its_lagging_source_time_are_unchanged(plc, changes):
    one = plc.read("one", a="a")
    async with one:
        await one.until(lambda: one.answers and one.samples)
    await lose_subscriptions(plc)
    stopped = utc_ms()
    if changes:
        await plc.set("a", 7)  # dated two hours back
    async with one:
        answers = len(one.answers)
        await one.until(lambda: len(one.answers) > answers)
    gaps = [(first, last) for cause, first, last in one.lapses if cause == "input_gap" or changes]
    assert len(gaps) == changes
    assert all(stopped - 60_000 < first <= stopped <= last + 100 for first, last in gaps)


async def test_a_lost_server_turns_its_values_bad_until_it_is_back_also_across_a_restart(plc):
    async with plc.read("one", a="a") as one:
        await one.until(lambda: one.answers and one.samples)
    for _ in range(2):
        await one.device.mark_lost(one)
    good, bad = one.samples
    assert (bad.value, bad.quality) == (None, 0)
    async with plc.read("one", a="a") as one:
        await one.until(lambda: one.samples and one.samples[-1].is_repeat)
    assert one.samples[-1].value == good.value and one.samples[-1].time > bad.time


async def test_a_saved_tag_follows_its_namespace_or_fails(plc):
    array = plc.server.get_node(ua.NodeIds.Server_NamespaceArray)
    own = (await array.read_value())[:2]
    for index, value in ((2, 180.5), (3, 1450.0)):
        await add_variable(plc.server.nodes.objects, ua.NodeId(6001, index), ua.QualifiedName("Level", index), value)
    for namespaces, expected in ((["urn:press"], 180.5), (["urn:drive", "urn:press"], 1450.0), (["urn:drive"], None)):
        await array.write_value(own + namespaces)
        await plc.boot_anew(Tokens.next + 100)
        async with plc.read("one", t="ns=2;i=6001") as one:
            await one.until(one.latest)
        assert one.latest() == {"t": expected}
    assert one.device.failures == {"t": "the server lacks its namespace urn:press"}


async def test_a_folder_gives_lasting_addresses_units_distinct_names_and_each_value_once(plc):
    index = await plc.server.register_namespace("urn:oven;1")
    folder = await plc.server.nodes.objects.add_folder(index, "Oven")
    zones = await add_variable(folder, ua.NodeId("Zones", index), "Zones", [181, 182])
    await add_variable(zones, ua.NodeId("Zones[0]", index), ua.QualifiedName("0", index), 181)
    unit = variant_of(ua.EUInformation(DisplayName=ua.LocalizedText("°C")))
    await zones.add_property_with_id(ua.NodeId("Unit", index), ua.QualifiedName("EngineeringUnits", 0), unit)
    for number in (1, 2):
        await add_variable(folder, ua.NodeId(f"State{number}", index), ua.QualifiedName("State", number), number)
    for identifier, name in (("Padded", "State "), ("Broken", "Door\nopen\0"), ("A", "Zones/0"), ("B", "Zones/max")):
        await add_variable(folder, ua.NodeId(identifier, index), ua.QualifiedName(name, index), 0)
    async with plc.read("one", zones="nsu=urn:oven%3B1;s=Zones") as one:
        await one.until(lambda: one.latest() == {"zones": [181, 182]})
        found = await one.device.browse("Oven", True, Choice())
    assert [(node["name"], node["address"], node["unit"]) for node in found] == [
        ("Zones", "nsu=urn:oven%3B1;s=Zones", "°C"),
        ("State", "nsu=urn:oven%3B1;s=State1", ""),
        ("State (2)", "nsu=urn:oven%3B1;s=State2", ""),
        ("State (3)", "nsu=urn:oven%3B1;s=Padded", ""),
        ("Door open", "nsu=urn:oven%3B1;s=Broken", ""),
        ("Zones/0 (2)", "nsu=urn:oven%3B1;s=A", ""),  # Zones/0 is the array's first element
        ("Zones/max", "nsu=urn:oven%3B1;s=B", ""),
    ]


async def test_a_limit_that_the_server_does_not_announce_is_learnt(plc, monkeypatch):
    create = UaSession.create_monitored_items

    async def limited(session, parameters):
        if len(parameters.ItemsToCreate) > 1:
            raise ua.uaerrors.BadTooManyOperations
        return await create(session, parameters)

    monkeypatch.setattr(UaSession, "create_monitored_items", limited)
    async with plc.read("one", a="a", b="b") as one:
        await one.until(lambda: one.latest() == {"a": 1, "b": 2})


async def test_after_a_stall_the_published_values_are_not_known_to_be_current(plc, monkeypatch):
    async with plc.read("one", a="a") as one:
        await one.until(lambda: one.answers and one.device.is_caught_up())
    monkeypatch.setattr(device, "utc_ms", lambda: utc_ms() + 60_000)
    assert not one.device.is_caught_up()


async def test_a_frozen_source_time_is_not_used_again_after_a_restart(plc):
    frozen = utc_ms() - HOUR
    await plc.set("a", 5, source_time=frozen)
    async with plc.read("one", a="a") as first:
        await first.until(lambda: first.latest() == {"a": 5})
        await plc.set("a", 6, source_time=frozen)
        await first.until(lambda: first.latest() == {"a": 6})
    await plc.set("a", 7, source_time=frozen)
    async with plc.read("one", a="a") as second:
        await second.until(lambda: second.latest() == {"a": 7})
    assert {sample.value for sample in first.samples + second.samples if sample.time == frozen} == {5}


NOW, UNSET = 1_790_000_000_000, 1_325_376_000_000


@pytest.mark.parametrize(
    ("time_from", "offset", "source_and_server_times", "expected"),
    [
        ("source", 0, [(NOW - HOUR, NOW), (NOW - HOUR + 5, NOW + 5)], [NOW - HOUR, NOW - HOUR + 5]),
        ("server", 0, [(NOW - HOUR, NOW)], [NOW]),
        ("gateway", HOUR, [(NOW - 9, NOW)], [NOW + HOUR]),
        ("source", 0, [(NOW - HOUR, NOW + at) for at in range(3)], [NOW - HOUR, NOW + 1, NOW + 2]),  # frozen
        ("source", 0, [(UNSET, NOW)], [NOW]),
        ("source", 0, [(NOW - HOUR, NOW - HOUR)] * 3, [NOW - HOUR, NOW + 50, NOW + 51]),  # the server copies them
        ("source", 0, [(UNSET + at, UNSET + at) for at in (0, 1000)], [NOW + 50, NOW + 51]),
        ("source", NOW - UNSET, [(UNSET + at, UNSET + at) for at in (0, 1000)], [NOW, NOW + 1000]),
    ],
)
async def test_values_get_usable_times(monkeypatch, time_from, offset, source_and_server_times, expected):
    monkeypatch.setattr(clocks, "utc_ms", lambda: NOW + 50)
    dater, times = dater_of(time_from, offset), []
    for value, (source, server) in enumerate(source_and_server_times):
        data = ua.DataValue(variant_of(value), SourceTimestamp=datetime_of(source), ServerTimestamp=datetime_of(server))
        times.append(dater.take(Tag("a", "i=1"), data, NOW + 50).time)
        assert dater.take(Tag("a", "i=1"), data, 0).time == times[-1], "a value that arrives twice has one time"
    assert times == expected


@pytest.mark.parametrize(
    ("time_from", "complete_to", "expected"),
    [
        ("server", 0, NOW),
        ("gateway", NOW - HOUR, NOW),
        ("server", NOW - 49 * HOUR, NOW - 48 * HOUR),  # it has changed while the input was down
        ("source", 0, NOW - 48 * HOUR),
    ],
)
async def test_a_steady_value_with_an_old_server_time_gets_the_present_time(time_from, complete_to, expected):
    changed = datetime_of(NOW - 48 * HOUR)
    data = ua.DataValue(variant_of(1), SourceTimestamp=changed, ServerTimestamp=changed)
    assert dater_of(time_from, 0, complete_to).take(Tag("a", "i=1"), data, NOW).time == expected


@pytest.mark.parametrize(("count", "waited_ms", "overflows"), [(4, 12_000, True), (3, 12_000, False), (4, 2000, False)])
async def test_a_full_queue_is_an_overflow_if_it_had_the_time_for_one(count, waited_ms, overflows):
    watch, values = OverflowWatch(), [ua.DataValue(variant_of(number)) for number in range(count)]
    survivors = [watch.survivor(1, value, Grant(1, 1, 4, 500), waited_ms) for value in values]
    assert [survivor for survivor in survivors if survivor is not None] == values[:overflows]
