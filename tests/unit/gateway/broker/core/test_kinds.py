"""The core's general modules deliver to a session through its policy, without knowing its kind."""

import re
from pathlib import Path

import pytest

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits

CORE = Path(__file__).parents[5] / "gateway" / "broker" / "core"
FEATURE_MODULE = r"uplink|sparkplug|engine|_port|outcomes|arrival|stamp"
KIND_TEST = (
    r"startswith\(\(?\w+_PREFIX|[=!]= \w+_ID\b|is_replay\(|\.external\b|\.remote is|\)\.writer"
    r"|isinstance\(.*(Policy|Kind)\)"
)
FEATURE_STATE = (
    r"\.uplinks?\b|\.remote\b|core\.nodes\b|route\.source\b|has_engine|engine_of\(|\.external\b|outcomes\.|\.arrivals\b"
)

# To add to either list, first try a flag or a method of Policy.
KIND_TESTS = {
    "model/collector_clients.py": "finds its stored keys by a prefix",
    "client/declared.py": "only a client can be a declared collector",
    "client/policy.py": "finds the engine reader of a client",
    "log/history_scope.py": "of the streams, only the replay to a Sparkplug host has a history",
    "model/backlog.py": "marks the deliveries that come from an external log",
    "outbound/send.py": "counts the drop of such a delivery, although its queue is not in the log",
    "routing/route_cache.py": "ties are decided at arrival, also for the collectors behind the engine",
    "routing/senders.py": "the topic browser only watches, so it counts as no subscriber",
    "session/lifecycle.py": "recognizes the topic browser, whose connection the web process vouches for",
    "session/stored_state.py": "the store names the placeholders of lost session rows by a prefix",
    "status/diagnostics.py": "doctor shows an engine's readers in its place",
}
FEATURE_USERS = {
    "client/declared.py": "leaves the queues of collectors behind an engine as they are",
    "client/mapped_nodes.py": "keeps a mapped node from a receiver of its plain values",
    "log/hearing.py": "tells the record of presence of births and deaths",
    "inbound/publish.py": "leaves the ties of Sparkplug to its ingest",
    "log/quota_shares.py": "leaves superseded births out of their share",
    "log/shared_commits.py": "shares no commits while an engine is on",
    "routing/history_intake.py": "keeps the topics of expected sources",
    "routing/senders.py": "counts the messages of declared sources",
    "timers.py": "ends the wait for the clock",
    "client/policy.py": "a client can be the primary host or read from an engine",
    "dead_letters.py": "dates its copies, and reports requeued ones",
    "inbound/delayed.py": "dates a delayed message",
    "inbound/delivery.py": "dates each message, and reports forwarded frames",
    "inbound/foreign.py": "refuses a message for another login's Sparkplug node",
    "log/drops.py": "passes every drop on to the report",
    "log/group_commit.py": "stores the arrival times, and orders the writes that are deferred for an engine",
    "log/write_stall.py": "lets the report add its rows to a commit",
    "model/backlog.py": "has the mark of an external log",
    "model/broker_state.py": "holds the state of the nodes, the clock and the report",
    "model/session.py": "holds an uplink connection's state",
    "outbound/ownership.py": "gives a device only the commands of its own nodes",
    "outbound/send.py": "reports QoS 0 deliveries",
    "outbound/subscriber_acks.py": "reports acknowledgements",
    "router.py": "starts the report and the clock, and tells the driver of the nodes' events",
    "routing/fanout.py": "dates the gateway's own messages, and follows the primary host's STATE",
    "routing/route_cache.py": "attaches the Sparkplug source to a route",
    "session/lifecycle.py": "reports connections and ended sessions, and leaves the queues behind an engine alone",
    "session/subscribe.py": "reports changed subscriptions",
    "session/wills.py": "dates a will",
    "status/diagnostics.py": "describes the features for doctor",
}


def matching_lines(pattern):
    """Return the name of a general module once for each of its lines that matches."""
    names = [str(path.relative_to(CORE)) for path in CORE.rglob("*.py")]
    return [
        name
        for name in names
        if not re.search(FEATURE_MODULE, name)
        for line in (CORE / name).read_text().splitlines()
        if re.search(pattern, line) and not line.startswith(("from ", "import ", "def "))
    ]


def test_each_test_of_a_kind_in_a_general_module_has_a_reason():
    found = matching_lines(KIND_TEST)
    assert set(found) == set(KIND_TESTS)
    assert len(found) <= 20


def test_each_general_module_that_uses_the_state_of_a_feature_has_a_reason():
    assert set(matching_lines(FEATURE_STATE)) == set(FEATURE_USERS)
    assert len(FEATURE_USERS) <= 30


@pytest.mark.parametrize(
    ("client_id", "policy", "reserved"),
    [
        ("plc", "ClientPolicy", False),
        ("", "ClientPolicy", False),
        ("$engine2", "ClientPolicy", False),
        ("$uplink", "ClientPolicy", False),
        ("$uplink/cloud", "UplinkPolicy", True),
        ("$sparkplug/decoded", "StreamPolicy", True),
        ("$engine", "EnginePolicy", True),
        ("$dead/cloud", "DeadLetterPolicy", False),
        ("$dead/$engine", "DeadLetterPolicy", False),
    ],
)
def test_a_session_gets_the_policy_of_its_kind(client_id, policy, reserved):
    core = Router(Limits(), None, 0, 1, FEATURES).port(lambda core: core)
    assert type(core.add_session(1, client_id).policy).__name__ == policy
    assert core.kind_of(client_id).reserved is reserved
