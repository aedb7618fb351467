import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from unittest import mock

import pytest

from gateway.appliance.pair import channel, link, rescue, stores
from gateway.appliance.provisioning.effects import Places
from tests.unit.gateway.appliance.pair.samples import loopback_ends

FILES = {"forebay.db": bytes(range(256)) * 5000, "empty": b"", "history/1": b"segment"}


@pytest.fixture
def store(tmp_path, monkeypatch):
    for folder in ("loser/history", "winner", "pair"):
        (tmp_path / folder).mkdir(parents=True)
    for name, content in FILES.items():
        (tmp_path / "loser" / name).write_bytes(content)
    store = mock.create_autospec(stores)
    store.files_to_rescue.return_value = list(FILES)
    monkeypatch.setattr(rescue, "stores", store)
    return store


@contextlib.contextmanager
def active_box(top):
    """Answer one request, and yield the standby's ends."""
    own, other = loopback_ends()
    handlers = {rescue.VERB: partial(rescue.receive, Places(top, top, top / "forebay.toml", top / "winner"))}
    with socket.create_server((own.own, link.PEER_PORT)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(30)
        pool.submit(lambda: channel.answer(listener.accept()[0], own, handlers))
        yield other
    assert list((top / "winner").iterdir()) == []


def test_files_arrive_whole(tmp_path, store):
    def deliver(_config, folder, since_ms):
        assert {name: (folder / name).read_bytes() for name in FILES} == FILES
        assert since_ms == 40_000
        return 7

    store.deliver.side_effect = deliver
    with active_box(tmp_path) as ends:
        assert rescue.send(ends, tmp_path / "loser", 100_000) == 7


@pytest.mark.parametrize("step", ["files_to_rescue", "require_room", "deliver"])
def test_both_boxes_learn_of_a_failure(tmp_path, store, step):
    getattr(store, step).side_effect = stores.RescueError("no room")
    with active_box(tmp_path) as ends, pytest.raises((OSError, stores.RescueError), match="no room"):
        rescue.send(ends, tmp_path / "loser", 100_000)
    store.note_split.assert_called_once_with(tmp_path / "forebay.toml", 40_000)
    assert store.deliver.called == (step == "deliver")


def test_wrong_key_is_refused(tmp_path, store):
    with active_box(tmp_path) as ends, pytest.raises(OSError, match="another pair"):
        rescue.send(ends._replace(key=b"wrong"), tmp_path / "loser", 0)
    assert not store.require_room.called


def test_cut_transfer_delivers_nothing(tmp_path, store):
    with active_box(tmp_path) as ends, channel.request(ends, rescue.VERB, sizes={"a": 99}, since_ms=0) as active:
        active.receive()
        active.send_file(tmp_path / "loser/history/1")
    assert not store.deliver.called


def test_unknown_request_is_refused(tmp_path, store):
    with active_box(tmp_path) as ends, pytest.raises(OSError, match="does not take the request install"):
        channel.ask(ends, "install")
