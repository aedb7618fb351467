"""The queue commands find a destination's refused messages by its name."""

import pytest

from gateway.broker.services.alarms.faults import of_dead_letters
from gateway.broker.store.admin.queue_reader import QueueError
from gateway.common.errors import NoBrokerError
from gateway.manage.operation import Download
from tests.unit.gateway.cli.scripted import Scripted
from tests.unit.gateway.manage.prepared import session

DATABASE, PROGRAM, BROKER = "$dead/$collector/output:plant", "$dead/$collector/plant", "$dead/plant"
COMMANDS = ["peek --refused", "export --refused", "drop --refused --yes", "requeue"]


def gateway_with(*queues):
    return Scripted(
        {
            "sessions.list": [session(queue) for queue in ("output:plant", *queues)],
            "sessions.show": session("any"),
            "queues.export": Download("", []),
            "queues.drop": 1,
            "queues.requeue": 1,
        }
    )


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("queue", [DATABASE, PROGRAM, BROKER])
def test_name_stands_for_the_queue_of_refused_messages(command, queue):
    gateway = gateway_with(queue)
    assert gateway.run(f"queue {command} plant").code == 0
    assert repr(queue) in repr(gateway.calls[-1])


@pytest.mark.parametrize("command", COMMANDS)
def test_ambiguous_name_changes_nothing_and_the_full_id_works(command):
    gateway = gateway_with(DATABASE, BROKER)
    result = gateway.run(f"queue {command} plant")
    assert result.code == 2 and f"expected one of '{DATABASE}', '{BROKER}'" in result.err
    assert len(gateway.calls) == 1
    assert gateway.run(f"queue {command} '{BROKER}'").code == 0


def test_waiting_messages_are_never_dropped_in_place_of_refused_ones():
    gateway = gateway_with()
    result = gateway.run("queue drop --refused --yes plant")
    assert result.code == 1 and "no destination of this name has refused messages" in result.err
    assert len(gateway.calls) == 1


def test_name_also_works_while_the_gateway_is_stopped():
    exports = (Download("", [b"{}\n"]), QueueError("none"), QueueError("none"), Download("", []))
    gateway = Scripted({"sessions.list": NoBrokerError("stopped"), "queues.export": exports})
    assert gateway.run("queue peek --refused plant").code == 0
    assert repr(DATABASE) in repr(gateway.calls[-1])


@pytest.mark.parametrize("queue", [DATABASE, PROGRAM, BROKER])
def test_next_step_uses_the_name(queue):
    step = of_dead_letters(queue, 1).step
    assert "queue peek --refused plant." in step and "queue requeue plant;" in step and "$dead" not in step


def test_next_step_keeps_the_id_of_a_queue_that_has_no_name():
    assert "queue requeue '$dead/$sparkplug/uplink/hq'" in of_dead_letters("$dead/$sparkplug/uplink/hq", 1).step
