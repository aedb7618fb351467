"""Publishing retry and dead-letter copies of a message: immediately, delayed by the broker, or delayed
in the journal.
"""

import asyncio
import logging
import sqlite3
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from gateway.consumer.copies import DELAYED_MAX_S, UNHEARD_RETRY_MS, Copies
from gateway.consumer.journal import Journal, JournalError
from gateway.consumer.message import Outgoing
from gateway.mqtt.packets import Properties
from tests.support.process.waiting import until
from tests.unit.gateway.consumer.rig import Peer, said

pytestmark = pytest.mark.slow

COPY = Outgoing("t", b"x", 1)


class Clock:
    ms = 1000

    def __call__(self) -> int:
        return self.ms


@pytest.fixture
async def peer() -> Peer:
    return Peer()


@pytest.fixture
async def clock() -> Clock:
    return Clock()


@pytest.fixture
async def copies(peer: Peer, clock: Clock, tmp_path: Path) -> AsyncIterator[Copies]:
    made = Copies(peer.publish, tmp_path / "j", clock)
    await made.start()
    yield made
    await made.close()


def topics(peer: Peer) -> list[str]:
    return [message.topic for message in peer.published]


async def test_immediate_retry_copy_completes_when_the_broker_acknowledges_it(
    copies: Copies, peer: Peer, tmp_path: Path
) -> None:
    peer.open.clear()
    making = asyncio.ensure_future(copies.make(COPY, 0))
    await until(lambda: peer.log)
    assert not making.done()
    peer.open.set()
    assert await making
    assert topics(peer) == ["t"]
    assert not (tmp_path / "j").exists()


async def test_retry_copy_is_published_again_after_a_temporary_refusal(copies: Copies, peer: Peer) -> None:
    peer.codes = [0x97, 0x80, 0x83, 0]
    assert await copies.make(COPY, 0)
    assert topics(peer) == ["t"] * 4


@pytest.mark.parametrize("code", [0x87, 0x90, 0x95, 0x99])
async def test_retry_copy_is_not_published_again_after_a_permanent_refusal(
    copies: Copies, peer: Peer, code: int, caplog: pytest.LogCaptureFixture
) -> None:
    peer.codes = [code]
    assert not await copies.make(COPY, 0)
    assert said(caplog.records) == [f"the broker rejected a copy to t (reason code 0x{code:02x})"]


async def test_copies_without_a_subscriber_wait_for_one_across_a_restart(
    peer: Peer, clock: Clock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    letters = [Outgoing("dead", b"%d" % number, 1) for number in range(3)]
    first = Copies(peer.publish, tmp_path / "j", clock)
    peer.codes = [0x10] * 4
    assert [await first.make(letter, 0) for letter in letters] == [True] * 3
    await first.close()
    assert set(said(caplog.records)) == {"no subscriber for dead: the copy waits in the journal until there is one"}
    second = Copies(peer.publish, tmp_path / "j", clock)
    await second.start()
    assert second.journaled == 3
    peer.published.clear()
    clock.ms += UNHEARD_RETRY_MS
    await until(lambda: peer.published)
    clock.ms += UNHEARD_RETRY_MS
    await until(lambda: second.journaled == 0)
    await second.close()
    assert peer.published == [letters[0], *letters], "only the oldest is tried while nobody listens"


async def test_due_copy_without_a_subscriber_stays_in_the_journal(copies: Copies, peer: Peer, clock: Clock) -> None:
    peer.codes = [0x10]
    assert await copies.make(COPY, 1)
    clock.ms += 1000
    await until(lambda: peer.published)
    clock.ms += UNHEARD_RETRY_MS
    await until(lambda: len(peer.published) == 2 and copies.journaled == 0)


async def test_copy_without_a_subscriber_is_not_safe_if_the_journal_is_full(
    copies: Copies, peer: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.consumer.copies.JOURNALED_MAX", 2)
    peer.codes = [0x10] * 3
    assert [await copies.make(COPY, 0) for _ in range(3)] == [True, True, False]


@pytest.mark.parametrize(("delay_s", "topic"), [(5, "$delayed/5/t"), (0.2, "$delayed/1/t"), (1.01, "$delayed/2/t")])
async def test_retry_copy_uses_delayed_publish_if_the_broker_supports_it(
    copies: Copies, peer: Peer, delay_s: float, topic: str, tmp_path: Path
) -> None:
    copies.through_broker = True
    assert await copies.make(COPY, delay_s)
    assert topics(peer) == [topic]
    assert not (tmp_path / "j").exists()


async def test_retry_copy_is_journaled_if_the_broker_has_no_delayed_publish(
    copies: Copies, peer: Peer, clock: Clock, tmp_path: Path
) -> None:
    assert await copies.make(COPY, 0.2)
    assert topics(peer) == []
    beside = Journal(tmp_path / "j", "")
    beside.open(clock.ms)
    assert copies.journaled == beside.count() == 1
    clock.ms += 200
    await until(lambda: topics(peer) == ["t"])
    await until(lambda: beside.count() == 0)


@pytest.mark.parametrize("code", [0x90, 0x97, 0x87])
async def test_retry_copy_that_the_broker_refuses_to_delay_goes_to_the_journal(
    copies: Copies, peer: Peer, code: int
) -> None:
    copies.through_broker = True
    peer.codes = [code]
    assert await copies.make(COPY, 60)
    assert copies.journaled == 1
    assert await copies.make(COPY, DELAYED_MAX_S + 1.0)
    assert topics(peer) == ["$delayed/60/t"]
    assert copies.journaled == 2


async def test_concurrent_retry_copies_are_journaled_in_one_commit(copies: Copies, clock: Clock, peer: Peer) -> None:
    assert all(await asyncio.gather(*[copies.make(COPY._replace(payload=b"%d" % i), 1) for i in range(500)]))
    assert copies.journaled == 500
    clock.ms += 1000
    await until(lambda: len(peer.published) == 500)
    assert [message.payload for message in peer.published] == [b"%d" % i for i in range(500)]


async def test_journal_of_an_earlier_run_is_resumed(peer: Peer, clock: Clock, tmp_path: Path) -> None:
    first = Copies(peer.publish, tmp_path / "j", clock)
    assert await first.make(COPY, 5)
    await first.close()
    second = Copies(peer.publish, tmp_path / "j", clock)
    await second.start()
    assert second.journaled == 1
    assert topics(peer) == []
    clock.ms += 5000
    await until(lambda: topics(peer) == ["t"])
    await until(lambda: second.journaled == 0)
    await second.close()


async def test_refused_retry_copy_stays_in_the_journal(
    copies: Copies, peer: Peer, clock: Clock, caplog: pytest.LogCaptureFixture
) -> None:
    peer.codes = [0x87, 0x87, 0]
    for _ in range(2):
        assert await copies.make(COPY, 0.001)
    clock.ms += 1
    await until(lambda: len(peer.published) == 2)
    assert copies.journaled == 2

    def is_empty_later() -> bool:
        clock.ms += 30_000
        return copies.journaled == 0

    await until(is_empty_later)
    assert len(peer.published) == 4
    assert all("it stays in the journal" in line for line in said(caplog.records))


async def test_delayed_retry_copy_fails_while_the_journal_cannot_be_written(
    peer: Peer, clock: Clock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    copies = Copies(peer.publish, tmp_path / "none" / "j", clock)
    assert not await copies.make(COPY, 1)
    assert "cannot be stored" in said(caplog.records)[0]
    (tmp_path / "none").mkdir()
    assert await copies.make(COPY, 1)
    await copies.close()


async def test_journal_write_waits_for_a_lock_held_by_another_process(
    peer: Peer, clock: Clock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    first = Copies(peer.publish, tmp_path / "j", clock)
    assert await first.make(COPY, 5)
    await first.close()
    other = sqlite3.connect(tmp_path / "j", isolation_level=None)
    other.execute("BEGIN IMMEDIATE")
    copies = Copies(peer.publish, tmp_path / "j", clock)
    await copies.start()
    assert "database is locked; retrying" in said(caplog.records)[0]
    making = asyncio.ensure_future(copies.make(COPY._replace(topic="u"), 5))
    cancelled = asyncio.ensure_future(copies.make(COPY._replace(topic="v"), 5))
    await asyncio.sleep(0)
    cancelled.cancel()
    other.execute("COMMIT")
    other.close()
    assert await making
    clock.ms += 5000
    await until(lambda: sorted(topics(peer)) == ["t", "u"])
    await copies.close()


async def test_unsendable_retry_copy_does_not_block_other_copies(
    clock: Clock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    sent: list[str] = []

    async def publish(message: Outgoing) -> int:
        if message.topic == "t":
            raise ValueError("no")
        sent.append(message.topic)
        return 0

    copies = Copies(publish, tmp_path / "j", clock)
    for topic in ("t", "u"):
        assert await copies.make(COPY._replace(topic=topic), 1)
    clock.ms += 1000
    await until(lambda: sent == ["u"])
    await until(lambda: copies.journaled == 1)
    assert await copies.make(COPY._replace(topic="v"), 1)
    clock.ms += 1000
    await until(lambda: sent == ["u", "v"])
    assert "it stays in the journal" in said(caplog.records)[0]
    await copies.close()


async def test_damaged_journal_is_logged(
    peer: Peer, clock: Clock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "j").write_bytes(b"x" * 5000)
    copies = Copies(peer.publish, tmp_path / "j", clock)
    with caplog.at_level(logging.ERROR):
        await copies.start()
    assert "moved to" in said(caplog.records)[0]
    assert await copies.make(COPY, 1)
    await copies.close()


async def test_message_expiry_counts_down_while_a_retry_copy_is_in_the_journal(
    copies: Copies, peer: Peer, clock: Clock
) -> None:
    properties = Properties()
    properties.message_expiry_interval = 100
    assert await copies.make(COPY._replace(properties=properties), 40.5)
    clock.ms += 41_000
    await until(lambda: peer.published)
    found = peer.published[0].properties
    assert found is not None
    assert found.message_expiry_interval == 60


async def test_retry_copy_is_journaled_if_its_topic_is_too_long_for_delayed_publish(
    copies: Copies, peer: Peer, clock: Clock
) -> None:
    copies.through_broker = True
    assert await copies.make(COPY._replace(topic="t" * 65_535), 1)
    assert (peer.published, copies.journaled) == ([], 1)
    clock.ms += 1000
    await until(lambda: topics(peer) == ["t" * 65_535])


async def test_excessive_delay_fails_only_that_retry_copy(copies: Copies, caplog: pytest.LogCaptureFixture) -> None:
    assert not await copies.make(COPY, 2.0**70)
    assert "a copy to t cannot be stored" in caplog.text
    assert await copies.make(COPY, 5)
    assert copies.journaled == 1


async def test_copy_refused_with_0x80_is_journaled_and_tried_again_after_30_seconds(copies, peer, clock, tmp_path):
    copies.through_broker, peer.codes = True, [0x80, 0x80]
    assert await copies.make(COPY, 2.5)
    beside = Journal(tmp_path / "j", Path("/proc/sys/kernel/random/boot_id").read_text().strip())  # noqa: ASYNC240
    beside.open(0)
    assert beside.next_due_ms() == 3500
    await copies.close()
    clock.ms = 4000
    await copies.start()
    await until(lambda: beside.next_due_ms() != 3500)
    assert beside.next_due_ms() == 34_000
    beside.close()


async def test_unusable_journal_fails_the_start(peer, tmp_path):
    copies = Copies(peer.publish, tmp_path)
    with pytest.raises(JournalError):
        await copies.start()
    await copies.close()


@pytest.mark.parametrize(("waited_s", "expiries"), [(99, [1, -1]), (100, [-1]), (101, [-1])])
async def test_overdue_retry_copy_keeps_expiring(
    copies: Copies, peer: Peer, clock: Clock, waited_s: int, expiries: list[int]
) -> None:
    for expiry_s in (100, -1):
        properties = Properties()
        properties.message_expiry_interval, properties.content_type = expiry_s, "text/plain"
        assert await copies.make(COPY._replace(properties=properties), 40)
    clock.ms += waited_s * 1000
    await until(lambda: peer.published and not copies.journaled)
    assert [each.properties.message_expiry_interval for each in peer.published if each.properties] == expiries
    assert copies.expired == 2 - len(expiries)
