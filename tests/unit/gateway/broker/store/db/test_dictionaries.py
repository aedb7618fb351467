"""Which rows may depend on a dictionary."""

from gateway.broker.store.db.compression import Compressor
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.dictionaries import SMALL_BYTES, DictionaryWriter, LiveDictionaries
from tests.unit.gateway.broker.store.small_log import small_log


def test_only_later_small_rows_use_a_dictionary_that_is_safely_stored(tmp_path):
    plain, live = Compressor(), LiveDictionaries()
    writer = DictionaryWriter(plain, live)
    with small_log(tmp_path / DATABASE) as database:
        for id in range(20, 0, -1):
            writer.sample(id, b"temperature" * 20)
        writer.maintain(database)
        assert [writer.compressor(*row) is plain for row in ((20, 9), (21, SMALL_BYTES), (21, 9))] == [
            True,
            True,
            False,
        ]
        live.damaged[21] = live.current
        assert writer.compressor(21, 9) is plain and writer.due(idle=False)
        writer.deleted([1])
        writer.maintain(database)
        assert writer.compressor(21, 9) is not plain and not writer.due(idle=True)
        writer.stop()
        assert writer.compressor(21, 9) is plain
