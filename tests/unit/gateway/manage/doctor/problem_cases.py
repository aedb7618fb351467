"""How each row of the catalogue is provoked in the plant of ``problem_rig``. A new row needs an entry in ``CASES``."""

import dataclasses
import re
from types import SimpleNamespace

from gateway.broker.core.model.message import Message
from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.features.engine_port import EnginePort
from gateway.common.base.destinations import refused_queue_of_sender
from gateway.common.base.limits import ClientRule
from gateway.common.base.owners import Claim
from gateway.common.base.value_options import DEFAULTS
from gateway.common.problems import catalogue
from gateway.common.problems.problem import OFFLINE_AFTER, filled, parameters
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.groups.source import SourceRule
from gateway.common.status.diagnostics import Route, Session
from gateway.values.clocks.device_clock import DeviceClock
from tests.support.appliance.pair_status import pair_status
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.manage.doctor.problem_rig import OFFLINE_AFTER_S, STORE

STEPS_MAX = 30
NEW = {"queue_qos0": True, "keep_queue": True}
UPLINK = {
    "name": "hq",
    "state": "forwarding",
    "max_bytes": 100,
    "queue_bytes": 0,
    "no_progress_s": 0,
    "has_progressed": True,
    "takeovers": None,
    "remote_client_id": "edge",
    "error": None,
}
OUTPUT = {"name": "history", "state": "failing", "error": "HTTP 401: authorization failed"}
SHORTFALL = {"percent": 40, "text": "a poll takes 2500 ms", "remedy": "read fewer tags"}
OVERLOADED = {"is_judged": True, "ordered": 9, "shortfall": SHORTFALL | {"cause": "slow_gateway"}}
INPUT = {"name": "plc", "state": "connected", "down_s": 0, "error": None, "failed_tags": 0, "clock_ahead_s": 0}
CERTIFICATE = {"name": "tls.cert", "file": "cert.pem", "renews": False, "expires_in_s": 10**9, "error": None}
PACING = {"paced": True, "fixed": False, "life_s": None, "earned_day_bytes": 1000}
FORECAST = {
    "too_short": True,
    "day_bytes": 10**10,
    "life_years": 2,
    "least_life_years": 2,
    "cause": "late_receiver",
    "client_id": "telegraf",
}
HISTORY = {"state": "on", "stopped_by": None, "limited_by": "quota", "reach_s": 60, "wanted_s": 600}
REPLAY = {"uplink": None, "primary_host": "scada", "backlog": 1, "state": "live", "dead_letters": 0, "stand_in": True}
RULE = CollectorRule("historian", "historian", "other", ("line/#",))
LAPTOP = SimpleNamespace(name="-laptop", user="", collector=False, may_be_ignored=True, is_removed=False)

# A case provokes its problem. It returns the cure, unless that is Plant.repair.


def status(**fields):
    return lambda plant: plant.status.update(fields)


def uplink(**fields):
    return status(uplinks=[UPLINK | fields])


def fault(source):
    return status(settings_faults=[{"source": source, "text": "something is wrong"}])


def scene(**changes):
    return lambda plant: plant.scene.update(changes)


def snapshot(**fields):
    return lambda plant: plant.snapshot.update(fields)


def gateway_untrusted(plant):
    line = {"is_gateway": True, "times_trusted": False, "user": "admin", "version": "5.0", "expiry_s": 0xFFFFFFFF}
    plant.scene["publisher"] = line
    plant.snapshot["timestamped"] = frozenset({"historian"})


def gap(messages, destination="historian", log_is_kept=False, cause="evicted"):
    def provoke(plant):
        period = {"from": plant.utc, "to": plant.utc}
        plant.gaps = [{"destination": destination, "source": "#", "cause": cause, "messages": messages} | period]
        if cause == "misdated":
            plant.gaps[0]["clock_error_ms"] = -5000
        plant.destinations, plant.log_is_kept = [LAPTOP], log_is_kept

    return provoke


def down(field, row, seconds):
    """The status counts the time since the fault began."""

    def provoke(plant):
        began = plant.b.now
        plant.traffic = lambda: plant.status.update({field: [row | {seconds: (plant.b.now - began) // 1000}]})

    return provoke


def line_silent(plant):
    plant.status["uptime_s"] = 3600
    down("lines", {"name": "lyon/line-4", "state": "silent"}, "silent_s")(plant)


def source(name, collected):
    def provoke(plant):
        if collected:
            plant.subscriber()
        rule = SourceRule(name=name, topic="line/press/#", node="", silence=10 if collected else 0)
        plant.configure(source=[rule])
        return lambda: plant.configure(source=[])

    return provoke


def foreign_sender(plant):
    """tests/system/machines provokes this with real logins."""
    router, queue = plant.b.router, refused_queue_of_sender("hub")
    message = Message(b"lathe/speed", b"1", 1, False)
    router.core.arrivals.date(message, plant.b.now)
    router.core.kind_of(queue).keep(router.core, queue, "hub", Claim("lathe/#", "lathe", "lathe"), message, plant.b.now)
    return lambda: router.discard(queue, plant.b.now)


def gateway_was_down(plant):
    plant.subscriber()
    plant.put("line/press/1")
    plant.recorder.previous_end = plant.utc - 7_200_000
    plant.settings.source = [SourceRule(name="press", topic="line/press/#", node="", silence=3600)]
    plant.restart_alarms()
    return lambda: plant.step(900_000)


def nothing_collected(plant):
    plant.subscriber("other", "hall/#")
    plant.put()
    return plant.subscriber


def values(payload_at):
    """A topic gives a number, and then the payloads that depend on the UTC time."""

    def provoke(plant):
        def send(payload):
            plant.b.router.port(ConversionPort).value_samples.offer(
                "line/oven", payload.encode(), plant.utc, True, DEFAULTS, plant.b.now
            )

        send('{"temp": 1}')
        plant.step(20_000)
        plant.traffic = lambda: (plant.b.advance(20_000), send(payload_at(plant.utc)))
        return lambda: setattr(plant, "traffic", lambda: send(f'{{"temp": 1, "timestamp": {plant.utc}}}'))

    return provoke


def values_uncertain(plant):
    mend = values(lambda utc: '{"temp": -9999}')(plant)
    for _ in range(31):
        plant.step(0)
    return mend


def devices_in_doubt(plant):
    questions = plant.b.router.port(ConversionPort).watch.questions
    questions["line/oven"] = "id"
    return questions.clear


def device_clock(plant):
    clock = plant.b.router.port(ConversionPort).watch.wrong_clocks["line/oven"] = DeviceClock()
    clock.offsets.measure(7_200_000, 7_200_000, plant.utc, False)
    return lambda: clock.offsets.measure(7_200_000, 7_200_000, plant.utc, True)


def of_table(problem, **fields):
    """tests/system/machines provokes these in a whole gateway."""
    return lambda plant: plant.of_tables.append(problem.found("press", **fields))


def payload_lost(plant):
    def send(payload, error=""):
        plant.b.router.port(ConversionPort).value_samples.offer(
            "line/oven", payload, plant.utc, True, DEFAULTS, plant.b.now, error
        )
        plant.step(1000)

    send(b'{"temp": 1}')
    send(b'{"temp": ', "the payload is not valid JSON")
    send(b'{"temp": 2}')
    return lambda: plant.step(600_000)


def collector_offline(plant):
    plant.declare(**NEW)
    plant.put()
    return lambda: plant.drain(plant.subscriber())


def collector_undrained(plant):
    cure = collector_offline(plant)
    plant.subscriber("reinstalled")
    return cure


def collector_replaced(plant):
    plant.declare(**NEW, by_login=True)
    plant.subscriber("reinstalled")
    return lambda: plant.step(900_000)


def device_uncollected(plant):
    plant.subscriber()
    plant.b.limits.users.devices = {"scale"}
    TimedClient(plant.b, "scale", user="scale").publish("hall/scale", b"1", 1)
    return lambda: plant.subscriber("second", "hall/#")


def topic_uncollected(plant):
    historian, hub = plant.subscriber(), TimedClient(plant.b, "scale")

    def send():
        for topic in ("line/oven", "hall/scale"):
            hub.publish(topic, b"1", 0)
        plant.drain(historian)

    plant.traffic = send
    for _ in range(5):
        plant.step(100_000)
    return lambda: plant.alarms.command("source_ignore", {"user": "", "name": "scale"})


def never_readable(plant):
    def send(payload):
        plant.b.advance(20_000)
        plant.b.router.port(ConversionPort).value_samples.offer(
            "line/oven", payload, plant.utc, True, DEFAULTS, plant.b.now
        )

    plant.traffic = lambda: send(b'{"running": TRUE}')
    return lambda: setattr(plant, "traffic", lambda: send(b'{"running": true}'))


def device_moved(plant):
    plant.declare(**NEW)
    historian, second = plant.subscriber(), plant.subscriber("second", "hall/#")
    plant.b.limits.users.devices = {"scale"}
    plant.b.limits.users.passwords = {"historian", "scale"}
    scale = TimedClient(plant.b, "scale", user="scale")

    def send(topic):
        scale.publish(topic, b"1", 1)
        plant.drain(historian)
        plant.drain(second)

    for _ in range(2):
        send("line/scale")
        plant.step(5000)
    send("hall/scale")
    return lambda: send("line/scale")


def second_sender(plant):
    plant.declare(**NEW)
    historian = plant.subscriber()
    plant.b.limits.users.devices = {"saw", "drill"}
    plant.b.limits.users.passwords = {"historian", "saw", "drill"}
    for login in ("saw", "drill"):
        plant.step(5000)
        TimedClient(plant.b, login, user=login).publish("line/data/saw", b"1", 1)
        plant.drain(historian)
    return lambda: plant.alarms.command("source_assign", {"user": "drill", "topics": ["line/data/saw"], "to": "owner"})


def collector_buffer_filling(plant):
    plant.b.limits.client_types = [ClientRule("historian", "", True, max_bytes=10_000)]
    plant.declare(**NEW)
    plant.subscriber().disconnect()
    plant.put(payload=b"x" * 900, count=9)
    return lambda: plant.drain(plant.subscriber())


def collector_stalled(plant):
    plant.declare(**NEW)
    client = plant.subscriber()
    plant.put()
    return lambda: plant.drain(client)


def collector_skips(plant):
    plant.declare(**NEW)
    client = plant.subscriber()
    plant.put(count=2)
    client.puback(client.pids(mqtt.PUBLISH)[-1])
    for _ in range(25):
        plant.b.advance(1000)
    again = plant.subscriber()
    plant.configure(alarms_offline_after=0)  # it has not stalled for long
    return lambda: plant.drain(again)


def collector_undated(plant):
    plant.declare(**NEW)
    rule = CollectorRule("historian", "historian", "factry", ("line/#",), **NEW)
    plant.put()
    plant.b.advance(61_000)
    plant.drain(plant.subscriber())
    plant.configure(collector=[rule])
    return lambda: plant.configure(collector=[dataclasses.replace(rule, accept_undated=True)])


def behind(name="historian", **limits):
    def provoke(plant):
        for limit, value in limits.items():
            setattr(plant.b.limits, limit, value)
        client = plant.subscriber(name)
        plant.traffic = lambda: (plant.acknowledge(client), plant.put(count=60))
        return lambda: setattr(plant, "traffic", lambda: plant.drain(client))

    return provoke


def collector_behind(plant):
    plant.b.limits.client_types = [ClientRule("historian", "", True, drain_rate=1)]
    plant.declare(**NEW)
    plant.put(count=100)
    client = plant.subscriber()
    advance = plant.b.advance
    plant.b.advance = lambda ms: (advance(ms), plant.drain(client))
    plant.traffic = lambda: plant.put(count=20)


def engine_awaits_subscription(plant):
    plant.b.limits.client_types = [ClientRule("historian", "", True)]
    plant.b.router.port(EnginePort).configure(True, ["line/#"], plant.b.now)
    plant.declare(**NEW)
    plant.subscriber(topics="line/other")
    return plant.subscriber


def messages_waiting(plant):
    plant.declare(**NEW)
    plant.subscriber(topics="line/other")
    plant.put()
    return lambda: plant.drain(plant.subscriber())


def loses_qos0(plant):
    plant.subscriber().disconnect()
    plant.put(qos=0)
    return plant.subscriber


def discards_queue(plant):
    plant.subscriber().disconnect()
    plant.put()
    plant.step()
    plant.subscriber(clean=True)


def messages_dropped(plant):
    plant.status["drops"] = {"evicted": 3}


def webhook_fails(plant):
    plant.settings.alarms_webhook, plant.alarms._error = "http://127.0.0.1:1/", "HTTP status 404"
    return lambda: plant.configure(alarms_webhook="")


def notification_fails(plant):
    channels = {"email": {"pending": 1, "dropped": 0, "error": "the mail server answers 421 busy"}}
    plant.alarms._channels.status = lambda: channels
    return channels.clear


def survey_fails(plant):
    plant.is_surveyed = False
    plant.alarms._survey.failed("exit status -9", plant.b.now)


def sparkplug_host_unbuffered(plant):
    state = Route(publisher="historian", topic="spBv1.0/STATE/scada", qos=(1,), targets={})
    plant.scene.update(session={"persistent": False}, routes=[state])


GROUP = Session(
    client_id="$share/g/line/#", kind="group", persistent=False, subscriptions={"line/#": 1}, members=("a",)
)
V5 = {"version": "5.0"}
CASES = {
    "gap": gap(3),
    "gap_resendable": gap(3, "$uplink/hq", log_is_kept=True),
    "gap_undeclared": gap(3, "-laptop"),
    "gap_undeclared_uncertain": gap(None, "-laptop"),
    "gap_uncertain": gap(None, None, cause="rejected"),
    "gap_restore": gap(None, None, cause="restore"),
    "gap_no_subscriber": gap(None, "$uplink/hq", log_is_kept=True, cause="no_subscriber"),
    "gap_table_lost": gap(None, "$uplink/hq", log_is_kept=True, cause="table_lost"),
    "misdated": gap(None, cause="misdated"),
    "misdated_resendable": gap(None, "$uplink/hq", log_is_kept=True, cause="misdated"),
    "messages_dropped": messages_dropped,
    "subscriber_loses_qos0": loses_qos0,
    "subscriber_discards_queue": discards_queue,
    "dead_letters": uplink(dead_letters=2),
    "store_buffer_filling": status(store=STORE | {"used_bytes": 900}),
    "uplink_buffer_filling": uplink(queue_bytes=90),
    "collector_buffer_filling": collector_buffer_filling,
    "store_full": snapshot(store=STORE | {"full": True}),
    "store_share": snapshot(
        store=STORE | {"shares": STORE["shares"] | {"wills": {"used_bytes": 95, "max_bytes": 100}}}
    ),
    "source_silent": source("press", collected=True),
    "input_silent": source("input:press", collected=True),
    "source_uncollected": source("press", collected=False),
    "input_uncollected": source("input:press", collected=False),
    "nothing_collected": nothing_collected,
    "input_halted": down("inputs", INPUT | {"state": "disconnected", "error_code": "own_process"}, "down_s"),
    "input_offline": down("inputs", INPUT | {"state": "disconnected"}, "down_s"),
    "output_failing": down("outputs", OUTPUT, "down_s"),
    "output_paused": status(outputs=[OUTPUT | {"state": "paused"}]),
    "output_unverified": status(
        outputs=[
            OUTPUT
            | {
                "state": "connected",
                "auto_resend": True,
                "assurance": {"proof": "unverified", "proof_note": "lost rows may go unnoticed", "warning": None},
            }
        ]
    ),
    "output_twin": status(outputs=[OUTPUT | {"state": "connected", "has_twin": True}]),
    "output_upkeep": status(outputs=[OUTPUT | {"state": "connected", "assurance": {"warning": "it cannot delete"}}]),
    "output_repaired": status(outputs=[OUTPUT | {"state": "connected", "repaired": "5 messages"}]),
    "input_tags_failing": status(inputs=[INPUT | {"failed_tags": 1, "tags": 2, "failures": {"a": "refused"}}]),
    "input_shortfall": status(inputs=[INPUT | {"delivery": {"is_judged": True, "shortfall": SHORTFALL}}]),
    "gateway_overloaded": status(inputs=[INPUT | {"tags": 9, "delivery": OVERLOADED}]),
    "input_certificate_expiring": status(inputs=[INPUT | {"certificate_expires_in_s": 86_400}]),
    "input_clock": status(inputs=[INPUT | {"clock_ahead_s": 7200, "is_clock_disputed": True}]),
    "payload_unreadable": values(lambda utc: "182,5"),
    "payload_lost": payload_lost,
    "values_uncertain": values_uncertain,
    "devices_in_doubt": devices_in_doubt,
    "table_covers_other": of_table(
        catalogue.TABLE_COVERS_OTHER, other="oven", topic="line/oven", name="press", machine="press"
    ),
    "foreign_sender": foreign_sender,
    "second_sender": second_sender,
    "count_restarted": of_table(catalogue.COUNT_RESTARTED, names="total", name="total", counter="total"),
    "named_field_stopped": of_table(catalogue.NAMED_FIELD_STOPPED, names="Pressure"),
    "number_became_text": values(lambda utc: '{"temp": "182.5 C"}'),
    "device_clock": device_clock,
    "publish_qos0": scene(route={"qos": (0,)}),
    "publish_qos0_stored": scene(route={"qos": (0,)}, gateway={"store_qos0": True}),
    "sparkplug_not_raised": scene(route={"qos": (0,), "topic": "spBv1.0/g/NDATA/n"}, gateway={"bridge": False}),
    "publish_denied": scene(publisher={"all_denied": True}, route={"closed": True}),
    "publisher_message_expiry": scene(route={"expiry_s": 60}),
    "publisher_stuck": scene(publisher={"rejections": 3, "rejection": "too large"}),
    "login_refused": snapshot(refused_logins=({"user": "plc", "host": "10.0.0.1", "why": "wrong password"},)),
    "gateway_untrusted": gateway_untrusted,
    "duplicate_client_id": scene(publisher={"quarrels": 3, "rival": "10.0.0.9:1"}),
    "duplicate_node_id": snapshot(duplicate_nodes={"g/n": ["oven", "press"]}),
    "collector_offline": collector_offline,
    "collector_undrained": collector_undrained,
    "collector_replaced": collector_replaced,
    "device_moved": device_moved,
    "topic_uncollected": topic_uncollected,
    "never_readable": never_readable,
    "device_uncollected": device_uncollected,
    "token_expiry": status(certificates=[CERTIFICATE | {"name": "uplink.cloud.password", "expires_in_s": -60}]),
    "client_certificate_expiring": status(certificates=[CERTIFICATE | {"user": "scale", "expires_in_s": 86_400}]),
    "client_certificate_expired": status(certificates=[CERTIFICATE | {"user": "scale", "expires_in_s": -60}]),
    "collector_stalled": collector_stalled,
    "collector_skips": collector_skips,
    "collector_undated": collector_undated,
    "collector_behind": collector_behind,
    "subscriber_behind": behind(),
    "republish_behind": behind("forebay-republish-plant"),
    "messages_waiting": messages_waiting,
    "engine_awaits_subscription": engine_awaits_subscription,
    "subscription_missing": scene(gateway={"collectors": (RULE,)}, session={"subscriptions": {"other": 1}}),
    "subscription_refused": scene(collector={"asked": {"line/#": 1, "secret/#": 0x87}, "user": "historian"}),
    "subscription_qos0": scene(session={"subscriptions": {"line/#": 0}}),
    "collector_missing": scene(gateway={"collectors": (CollectorRule("mes", "mes", "other", ("line/#",)),)}),
    "collector_wrong_user": scene(
        gateway={"collectors": (CollectorRule("historian", "historian", "other", ("line/#",), **NEW),)},
        session={"queues_qos0": False},
    ),
    "collector_poisoned": scene(session={"stuck_ends": 3, "stuck_position": 11, "stuck_topic": "line/1"}),
    "collector_clean_session": scene(session={"persistent": False}, collector={"clean": True}),
    "collector_clean_start": scene(collector=V5 | {"clean": True}),
    "collector_no_expiry": scene(session={"persistent": False}, collector=V5),
    "collector_random_id": scene(collector={"assigned": True}),
    "collector_max_packet": scene(collector={"max_packet": 50}),
    "group_not_persistent": scene(sessions={GROUP.client_id: GROUP}),
    "session_user_removed": snapshot(revoked={"-old one": "ann"}),
    "drain_slow": scene(session={"drain_rate": 1, "rate": 2.0}),
    "sparkplug_host_unbuffered": sparkplug_host_unbuffered,
    "replay_error": snapshot(replays=(REPLAY | {"error": "its ACL denies a node"},)),
    "replay_stalled": status(replays=[REPLAY | {"state": "replaying", "session": "$sparkplug/host", "stalled_s": 60}]),
    "sparkplug_topic_renamed": status(
        replays=[REPLAY | {"state": "waiting_for_host", "uplink": "central", "renamed_topic": "spBv1/0/STATE/scada"}]
    ),
    "host_state_ignored": status(
        replays=[REPLAY | {"state": "waiting_for_host", "backlog": 5, "ignored_state": "ignored an online STATE"}]
    ),
    "node_without_birth": status(nodes_without_birth=["Plant/press"]),
    "node_qos_lowered": status(sparkplug_qos={"nodes": 1, "at_qos1": 0, "upgraded": 1, "lowered": ["Plant/press"]}),
    "session_expiry": scene(session={"expiry_s": 60}),
    "session_expiry_capped": scene(
        session={"expiry_s": 60}, collector=V5 | {"expiry_s": 10**6}, gateway={"max_session_expiry_s": 60}
    ),
    "collector_expiry": scene(session={"expiry_s": 60}, collector=V5),
    "message_expiry": scene(gateway={"message_expiry_s": 60}),
    "retention_age": scene(session={"application": True, "max_age_s": 60}),
    "retention_bytes": scene(session={"application": True, "max_bytes": 1000, "rate": 1.0}),
    "device_ttl": scene(gateway={"device_ttl_s": 60}),
    "device_limit": scene(gateway={"device_limit": 10}, session={"rate": 1.0}),
    "disk_budget": scene(gateway={"store_max": 1000}, session={"rate": 1.0}),
    "line_silent": line_silent,
    "uplink_offline": down("uplinks", UPLINK | {"state": "waiting"}, "no_progress_s"),
    "uplink_paused": uplink(state="paused"),
    "uplink_taken_over": uplink(takeovers="another client uses it"),
    "uplink_orphaned": uplink(state="orphaned", error="5 messages wait"),
    "uplink_rejected": snapshot(uplinks=(UPLINK | {"blocked": "not authorized", "rejecting": True},)),
    "uplink_denied": snapshot(uplinks=(UPLINK | {"denied": {"commands/#": 0x87}},)),
    "uplink_heartbeat": snapshot(uplinks=(UPLINK | {"state": "stalled"},)),
    "read_only": status(read_only="read-only file system"),
    "store_fails": status(store=STORE | {"error": "disk I/O error"}),
    "store_read_errors": status(store=STORE | {"read_errors": True}),
    "flash_failing": scene(gateway={"flash_spares_low": True}),
    "history_stopped": status(store=STORE | {"history": HISTORY | {"stopped_by": "disk"}}),
    "history_short": status(store=STORE | {"history": HISTORY | {"cut_short": True}}),
    "flash_life_short": status(store=STORE | {"pacing": PACING | {"paced": False, "forecast": FORECAST}}),
    "flash_life_very_short": status(
        store=STORE | {"pacing": PACING | {"paced": False, "forecast": FORECAST | {"least_life_years": 1}}}
    ),
    "flash_ending": status(wear={"life_left": 0.04, "years_left": 1}),
    "commit_pacing": status(store=STORE | {"pacing": PACING}),
    "gateway_was_down": gateway_was_down,
    "safe_mode": scene(gateway={"safe_mode": "after 3 crashes"}),
    "certificate_expiring": status(certificates=[CERTIFICATE | {"expires_in_s": 86_400}]),
    "certificate_expired": status(certificates=[CERTIFICATE | {"expires_in_s": -60}]),
    "trust_file_unusable": status(certificates=[CERTIFICATE | {"problem": "it has expired", "admits": False}]),
    "trust_file_partly_usable": status(certificates=[CERTIFICATE | {"problem": "one has expired", "admits": True}]),
    "card_error": fault("card"),
    "settings_not_applied": fault("settings"),
    "restart_pending": status(restart_pending=["listeners.mqtt"]),
    "no_volume": fault("container"),
    "low_memory": fault("memory"),
    "notification_fails": notification_fails,
    "webhook_fails": webhook_fails,
    "pair_unprotected": status(pair=pair_status("unprotected", "box b is absent")),
    "pair_split": status(pair=pair_status("split", "no room")),
    "syslog_fails": status(syslog_error="cannot send to logs.plant port 6514: timed out"),
    "survey_fails": survey_fails,
}


def delay_ms_of(problem):
    return 1000 * (OFFLINE_AFTER_S if problem.delay_s == OFFLINE_AFTER else problem.delay_s)


def notices_of(plant, problem, state):
    return [notice for notice in plant.notices if (notice["alarm"], notice["state"]) == (problem.alarm, state)]


def await_alarm(plant, problem):
    """Return the health when the alarm is raised, and the problem as it was found."""
    for _ in range(STEPS_MAX):
        health = plant.step(max(5000, delay_ms_of(problem) // 10))
        if notices_of(plant, problem, "alarm"):
            break
    (found,) = [found for found in plant.alarms._conditions.problems() if found.problem is problem]
    fields = [reason["fields"] for reason in health["reasons"] if reason["problem"] == problem.name]
    return health, found._replace(fields=fields[0]) if fields else found  # a survey passes no fields on


def commands_of(found):
    """Return the commands of its step, and of doctor's."""
    problem = found.problem
    assert "forebay " not in re.sub("`.*?`", "", problem.step), "a command stands between backticks"
    steps = problem.step + (problem.diagnosis.step if problem.diagnosis else "")
    values = parameters(found.subject, found.fields)
    commands = [filled(command, values) for command in re.findall("`(.*?)`", steps)]
    if not commands and "forebay " in found.step:  # the check has chosen it
        commands.append(found.step[found.step.index("forebay ") :])
    return commands
