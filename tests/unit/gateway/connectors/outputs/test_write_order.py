"""An output waits until the broker has stored the ties of a batch, then writes it, and then acknowledges it.

A tie tells readings of one millisecond apart. If a crash lost it, the message would come again as another row.
"""

import pytest

from gateway.common.base.output_notes import BACKLOG
from tests.support.peers.memory_output import output as output


def test_each_batch_waits_for_a_commit_that_was_asked_for_after_its_arrival(output):
    commits = output.broker.commits = []
    for count, name in enumerate("abcd"):
        assert commits == []
        output.store(name)
        assert len(output.database.rows) == len(output.broker.acknowledged) == count
        commits.pop().set_result(True)
        output.wait()
        assert len(output.database.rows) == len(output.broker.acknowledged) == count + 1


@pytest.mark.parametrize(("details", "waits"), [({}, False), ({"note": BACKLOG}, True), ({"copy_of": 1}, True)])
def test_with_exact_times_only_messages_that_may_be_older_than_that_setting_wait(output, details, waits):
    output.start(exact_times=True)
    output.wait()
    output.broker.commits = []
    output.store("a", **details)
    assert (bool(output.broker.commits), bool(output.database.rows)) == (waits, not waits)


def test_commit_of_an_earlier_batch_does_not_release_a_later_one(output):
    output.broker.commits = []
    output.store("a", "b")
    output.broker.commits[0].set_result(True)
    output.wait()
    assert (output.database.names, output.broker.acknowledged) == ({"a"}, [1])


def test_nothing_is_written_if_the_broker_ends_before_the_commit(output):
    output.broker.commits = []
    output.store("a")
    output.broker.commits[0].set_exception(ConnectionResetError())
    with pytest.raises(ExceptionGroup) as raised:
        output.wait()
    assert raised.group_contains(ConnectionResetError)
    assert output.database.writes == output.broker.acknowledged == []
