"""The facts of the own gateway come from the control socket, and those of others through the queue."""

import pytest

from gateway.common.base.output_notes import gateway_note, resent_note
from gateway.common.status.facts import GAP, MESSAGE_BYTES, Complete, Gap, Machine, Sweep, pack, unpack
from gateway.connectors.outputs import fact_writer, new_sources, source_names
from gateway.connectors.outputs.database import FactsRefusedError, NamedSource
from tests.support.peers.memory_output import T0
from tests.support.peers.memory_output import output as output

UPLINK = "$uplink/central"
A_GAP = Gap(UPLINK, T0, 1, GAP, "press", "t", ".*", T0, None, "crash", None, False, False)


def deliver_facts(output, *facts, gateway="south"):
    output.broker.deliver_facts(gateway, pack(facts)[0])


def completes(output, gateway="south"):
    return [batch.complete.until for batch in output.database.facts if batch.gateway == gateway and batch.complete]


def test_a_lines_complete_waits_for_the_values_that_arrived_before_it(output):
    arrived = output.broker.complete_until = output.broker.utc()
    deliver_facts(output, Machine("#", "press", "P", ""), A_GAP, Complete(UPLINK, T0, 77, UPLINK))
    output.wait()
    [batch] = [batch for batch in output.database.facts if batch.gateway]
    assert (batch.sources, batch.gaps, batch.complete) == ([NamedSource("t", "press", "P", "")], [A_GAP], None)
    output.broker.complete_until = arrived + 1
    output.wait()
    assert completes(output) == [77]


def test_a_lines_facts_wait_through_an_outage(output):
    output.database.outage = "down"
    deliver_facts(output, A_GAP)
    output.wait()
    assert not any(batch.gaps for batch in output.database.facts)
    output.database.outage = ""
    output.wait()
    assert [batch.gaps for batch in output.database.facts if batch.gaps] == [[A_GAP]]


def test_refused_facts_hold_up_no_value_and_a_line_without_its_gaps_is_not_complete(output):
    output.database.refuses_facts, output.broker.complete_until = True, 2 * T0
    output.broker.deliver_facts("south", b"no facts")
    output.store("a")
    output.wait()
    assert (sorted(output.broker.acknowledged), output.broker.writing["state"]) == ([1], "connected")
    assert output.broker.assurance["warning"] == "it cannot store the machines and gaps: no rights"
    output.database.refuses_facts = False
    deliver_facts(output, Complete(UPLINK, T0, 1, UPLINK))
    output.wait(40)
    assert (output.broker.assurance["warning"], completes(output)) == (None, [])
    output.broker.of_lines.clear()  # the line begins a new round
    deliver_facts(output, A_GAP, Sweep(UPLINK, T0, 5, 5), Complete(UPLINK, T0, 2, UPLINK))
    output.wait(fact_writer.LINE_RETRY_S + 12)
    assert completes(output) == [2]


def test_a_line_is_complete_only_after_its_refused_gap_has_been_stored(output):
    def refuse_gaps(batch):
        if batch.gaps:
            raise FactsRefusedError("no gaps")
        write(batch)

    write, output.database.write_facts = output.database.write_facts, refuse_gaps
    output.broker.complete_until = 2 * T0
    for fact in (A_GAP, Sweep(UPLINK, T0, 5, 5), Complete(UPLINK, T0, 2, UPLINK)):
        deliver_facts(output, fact)
    output.wait(fact_writer.LINE_RETRY_S + 12)
    assert completes(output) == []
    output.database.write_facts = write
    output.wait(fact_writer.LINE_RETRY_S + 12)
    assert ([batch.gaps for batch in output.database.facts if batch.gaps], completes(output)) == ([[A_GAP]], [2])


def test_the_own_facts_are_written_again_when_the_database_has_lost_them(output):
    output.broker.facts = [A_GAP]
    output.wait()
    assert not any(batch.gaps for batch in output.database.facts)
    output.database.facts.clear()
    output.wait()
    assert [batch.gaps for batch in output.database.facts if batch.gaps] == [[A_GAP]]


@pytest.mark.parametrize("note", [b"", resent_note(1, T0)])
def test_a_note_gives_the_points_another_gateway(output, note):
    output.store("a", note=gateway_note("lyon/line 4") + note)
    [point] = output.database.rows
    assert point.startswith(rb",gateway=lyon/line\ 4,topic=t,metric=a ")


def test_what_is_kept_for_other_gateways_has_limits(output, monkeypatch):
    monkeypatch.setattr(fact_writer, "GATEWAYS_MAX", 2)
    for until in range(1, 2 * fact_writer.HELD_MAX):
        deliver_facts(output, Complete(UPLINK, T0 + until, until, UPLINK))
    for name in ("east", "west"):
        deliver_facts(output, Complete(UPLINK, T0, 1, UPLINK), gateway=name)
    output.wait()
    output.broker.complete_until = 2 * T0
    output.wait()
    assert [completes(output, name) for name in ("south", "east", "west")] == [[2 * fact_writer.HELD_MAX - 1], [1], []]


def test_the_narrowest_filter_names_a_source_up_to_a_limit(monkeypatch):
    monkeypatch.setattr(source_names, "SOURCES_MAX", 3)
    monkeypatch.setattr(source_names, "FILTERS_MAX", 2)
    names = source_names.SourceNames()
    names.add_sources(["a/b/c", "a/d", "e", "a/too many"])
    for filter, name in (("a/#", "hub"), ("a/b/#", "press"), ("e", "too many")):
        names.add_machine(Machine(filter, name, name, ""))
    assert [named[:2] for named in names.take_changes()] == [("a/b/c", "press"), ("a/d", "hub")]
    names.add_machine(Machine("a/#", "", "", ""))
    assert names.take_changes() == []


def test_a_source_beyond_the_limit_is_noted_at_its_next_value(monkeypatch):
    monkeypatch.setattr(new_sources, "SERIES_MAX", 2)
    sources, taken = new_sources.NewSources(), set()
    for _ in range(2):
        for topic in (b"a", b"b", b"c") if not taken else (b"c",):
            sources.note({b",topic=" + topic})
        new = sources.take()
        assert len(new) <= 2
        taken |= new
    assert {source.name for source in taken} == set("abc")


def test_messages_are_small_and_survive_a_newer_sender():
    facts = [A_GAP._replace(id=number) for number in range(1000)]
    messages = pack(facts)
    assert max(map(len, messages)) < 2 * MESSAGE_BYTES
    assert [fact for message in messages for fact in unpack(message)] == facts
    assert unpack(b'[["new"],["machine","a","b","c","d","further"]]') == [Machine("a", "b", "c", "d")]


@pytest.mark.parametrize(
    "message", [b"", b"1", b"[1]", b'[["machine"]]', b'[["sweep","w",-1,1,1]]', b'[["sweep",1,1,1,1]]']
)
def test_a_damaged_message_is_refused(message):
    with pytest.raises(ValueError, match=r"fact|Expecting"):
        unpack(message)
