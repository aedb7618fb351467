"""The ``collector`` rows in the settings, which declare collectors."""

import pytest

from gateway.common.base.limits import UNSET, ClientRule, Collector
from gateway.common.settings.groups.collector import CollectorRule, Collectors
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load

ROW = '[{ name = "h", client_id = "h-*", product = "factry", topics = ["a/#", "$share/g/b"] }]'
NO_VALUES = {"exact_times": False, "sparkplug_values": False}


def test_collector_rows_survive_formatting_and_parsing() -> None:
    kind = Collectors()
    rules = kind.parse(kind.from_text(ROW))
    assert rules == [CollectorRule("h", "h-*", "factry", ("a/#", "$share/g/b"), by_login=False, **NO_VALUES)]
    assert kind.show(rules) == ROW
    assert kind.parse(kind.from_text("")) == []
    assert kind.parse([{"name": "h"}]) == [CollectorRule("h", "h", "other", (), **NO_VALUES)]


@pytest.mark.parametrize(
    "text",
    [
        "h",
        "{}",
        '[{ client_id = "h" }]',
        '[{ name = "" }]',
        '[{ name = "h", product = "x" }]',
        '[{ name = "h", topics = ["a/#/b"] }]',
        '[{ name = "h", topics = ["$share/g"] }]',
        '[{ name = "h", more = 1 }]',
        '[{ name = "h" }, { name = "h" }]',
        '[{ name = "h", topics = "a" }]',
    ],
)
def test_invalid_rows_give_a_one_line_error(text: str) -> None:
    with pytest.raises(SettingsError, match=r"--set: collector(\[[12]\]\S*)? = .*: expected "):
        load(SettingsOrigins(None, (f"collector={text}",)), {})


def collector(**keys):
    return Collectors().parse([{"name": "h", "client_id": "h-*", **keys}])[0]


@pytest.mark.parametrize("key", ["queue_qos0", "keep_queue", "by_login"])
def test_each_switch_of_a_collector_reaches_the_core(key):
    switches = {"queue_qos0": False, key: True}
    rule = collector(product="ignition", topics=["a", "spBv1.0/#"], failover_client_id="spare", **switches)
    assert Settings(collector=[rule]).limits().declared == [Collector("h-*", "h", ("a",), "spare", **{key: True})]


@pytest.mark.parametrize(
    ("own", "general", "window", "default"), [(UNSET, 32, 1000, 1000), (UNSET, 5000, 5000, 5000), (7, 32, 7, UNSET)]
)
def test_batching_collector_gets_a_wide_window_unless_it_has_its_own(own, general, window, default):
    rules = [ClientRule("", "h", True, max_inflight=own), ClientRule("", "other", True)]
    limits = Settings(collector=[collector(product="telegraf")], client_type=rules, mqtt_max_inflight=general).limits()
    assert [rule.max_inflight for rule in limits.client_types[:2]] == [window, UNSET]
    assert (limits.declared[0].default_window, limits.declared[0].widest_window) == (default, 10_000)


@pytest.mark.parametrize(
    "keys",
    [
        {"accept_undated": True},
        {"values": True},
        {"timestamp": "payload"},
        {"product": "other"},
        {"topics": ["$share/g/spBv1.0/#"]},
    ],
)
def test_only_factry_with_undated_plain_topics_must_choose_times(keys):
    undated = {"product": "factry", "topics": ["a", "spBv1.0/#"]}
    assert collector(**undated).must_choose_times()
    assert not collector(**undated | keys).must_choose_times()


@pytest.mark.parametrize(
    ("product", "topic", "is_host", "keeps", "by_login"),
    [
        ("other", "spBv1.0/#", False, True, True),
        ("other", "b", True, False, False),
        ("ignition", "spBv1.0/#", False, False, False),
        ("ignition", "b", False, True, False),
        ("other", "$share/g/b", False, True, False),
    ],
)
def test_defaults_of_a_collector_suit_its_kind(product, topic, is_host, keeps, by_login):
    row = f'collector=[{{ name = "h", product = "{product}", topics = ["a", "{topic}"] }}]'
    (rule,) = load(SettingsOrigins(sets=(row, f"primary_host.id={'h' if is_host else 'other'}")), {}).collector
    assert (rule.keep_queue, rule.by_login) == (keeps, by_login)
