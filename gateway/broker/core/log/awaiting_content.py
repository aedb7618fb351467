"""Store the checksums of the QoS 2 messages that await their PUBREL, to detect a reused packet id after a restart.

The checksums are stored as counter rows, in the same commit as the session's list of awaited packet ids.
Each commit overwrites the rows from the first one on, so later rows may be outdated.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import Commit
from gateway.broker.core.model.session import Session
from gateway.common.base.store_batch import Snapshot

PREFIX: Final = "session.awaiting."
NAMES: Final = [f"{PREFIX}{at:02}" for at in range(20)]  # only a session's oldest packet ids get a row


def save(commit: Commit, session: Session) -> None:
    """Add a session's rows to the commit. Each has a packet id in its high bits, and the CRC-32 in the low 32."""
    crcs = session.awaiting_pubrel.crcs
    index = 0
    for packet_id in session.awaiting_pubrel.commits:
        if packet_id in crcs:
            commit.counters.append((session.sid, NAMES[index], packet_id << 32 | crcs[packet_id]))
            index += 1
            if index == len(NAMES):
                return


def restore(core: Core, snapshot: Snapshot) -> None:
    """Load the checksums at start-up. The first row of a packet id wins, since a later one may be outdated."""
    rows = [(sid, name, value) for sid, name, value in snapshot.counters if name.startswith(PREFIX)]
    for sid, _, value in sorted(rows):
        packet_id = value >> 32
        session = core.by_sid.get(sid)
        if session is not None and packet_id not in session.awaiting_pubrel.crcs:
            session.awaiting_pubrel.note_content(packet_id, value & 0xFFFF_FFFF)
