"""Steps for the tests of a split pair. A copy of a folder is the moment of the split; the sides then run in turn."""

import shutil
import time
from pathlib import Path
from typing import NamedTuple

from gateway.appliance.pair import stores
from tests.support.aged import life
from tests.support.aged.life import ARCHIVE, TOPICS
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.system.aged.history_rig import numbers_in, send_counts


class Split(NamedTuple):
    winner: Path
    loser: Path
    at: int  # UTC ms

    @property
    def since(self):
        return self.at - 60_000

    def run(self, folder, after_s=5):
        return VirtualGateway(folder, self.at + 1000 * after_s)

    def rescue(self, gateway, since=None):
        """Do what the pair does, with the running gateway as the winner."""
        since = self.since if since is None else since
        source = (self.loser if gateway.folder == self.winner else self.winner) / "data"
        copy = gateway.folder / "data/rescue"
        shutil.rmtree(copy, ignore_errors=True)
        names = stores.files_to_rescue(source, since)
        stores.note_split(gateway.config, since)
        stores.require_room(gateway.config, sum((source / name).stat().st_size for name in names))
        for name in names:
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source / name, copy / name)
        return stores.deliver(gateway.config, copy, since)


def split_after(folder, prepare=lambda gateway: None, settings=""):
    life.write_settings(folder, settings)
    with VirtualGateway(folder) as gateway:
        gateway.collector(ARCHIVE, *TOPICS).close()
        gateway.machine.skip(200)
        prepare(gateway)
        time.sleep(2)
    life.copy(folder, folder / "loser")
    life.write_settings(folder / "loser", settings)
    return Split(folder, folder / "loser", gateway.machine.utc_ms)


def serve(split, folder, numbers, topic="works/count", after_s=5):
    with split.run(folder, after_s) as gateway:
        send_counts(gateway, numbers, topic=topic)
        gateway.machine.skip(100)


def drained(gateway, client_id=ARCHIVE, topics=TOPICS):
    collector = gateway.collector(client_id, *topics)
    time.sleep(5)
    collector.close()
    return numbers_in(collector.received)


def gaps(gateway, since):
    """Return causes and counts, without the stops that only the tests make."""
    found = gateway.json(f"report --since {since}")["gaps"]
    return sorted((gap["cause"], gap["messages"]) for gap in found if gap["cause"] != "gateway_down")


def cut_power(gateway):
    """Keep the files as they are now. Call the result after the stop to put them back, with their inodes."""
    files = {path: path.read_bytes() for path in (gateway.folder / "data").rglob("*") if path.is_file()}

    def put_back():
        for path in (gateway.folder / "data").rglob("*"):
            if path.is_file() and path not in files:
                path.unlink()
        for path, content in files.items():
            path.write_bytes(content)

    return put_back
