"""Write a history without a broker."""

from gateway.broker.core.model.history_coverage import Coverage
from gateway.broker.core.model.history_record import BirthRecord, HistoryRecord, pack_sids
from gateway.broker.core.model.message import SYNCHRONISED, Message
from gateway.broker.history.file_writer import Block
from gateway.broker.history.folder import FileLimits, Folder
from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.manifest import Manifest
from gateway.broker.history.own_times import OwnTimes
from tests.support.sparkplug import spb_bytes as spb

T0, MINUTE, HOUR = 1_790_000_000_000, 60_000, 3_600_000
DATA_TOPIC = "spBv1.0/g/NDATA/press"
BIRTH = BirthRecord("spBv1.0/g/NBIRTH/press", 0, False, T0, spb.nbirth(0, 0, T0, spb.metric("force", alias=1)))
ONE_FILE = FileLimits(NUMBER_MAX, NUMBER_MAX)


def record(offset, topic, payload, arrived, clock_state=SYNCHRONISED):
    message = Message(topic.encode(), payload, 1, False)
    message.offset, message.arrived_utc, message.clock_state = offset, arrived, clock_state
    if topic == DATA_TOPIC:
        message.ingested_utc = arrived
    return HistoryRecord(message, pack_sids([1]), pack_sids([]), (BIRTH,) if topic == DATA_TOPIC else ())


def write_history(data_dir, blocks, limits=ONE_FILE, is_finished=True, **manifest):
    """Each block is a list of the arguments of ``record``, without the offset. The offsets count from 1."""
    folder, end = Folder(data_dir / "history"), 1
    for messages in blocks:
        records = [record(offset, *message) for offset, message in enumerate(messages, end)]
        folder.append(Block(end, end + len(records), records), OwnTimes(), limits)
        end += len(records)
    if is_finished:
        folder.finish_below(end)
    folder.save(Manifest(is_on=True, end=end, coverage=Coverage().pack(), files=folder.finished, **manifest))
    return folder
