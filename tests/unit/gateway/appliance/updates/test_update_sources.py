import functools
import http.server
import json
import os
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.appliance.updates import update_sources
from gateway.appliance.updates.update_sources import (
    SourceError,
    download,
    is_web,
    newest,
    on_stick,
    removable,
    stick,
    write_index,
)
from gateway.broker.store.space import Room
from tests.support.appliance.bundle_server import DATA, Handler
from tests.support.appliance.lsblk import lsblk_says, part, row


@pytest.fixture
def server(tmp_path: Path) -> Iterator[str]:
    folder = tmp_path / "www"
    folder.mkdir()
    bundle = folder / "forebay-1.3.0-test.raucb"
    bundle.write_bytes(DATA)
    write_index(bundle, "forebay-test", "1.3.0")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=str(folder))) as web:
        thread = threading.Thread(target=web.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{web.server_port}"
        web.shutdown()
        thread.join()


def test_newest_bundle_is_found_on_a_server(server: str, tmp_path: Path) -> None:
    version, url = newest(server, "forebay-test")
    assert (version, url) == ("1.3.0", f"{server}/forebay-1.3.0-test.raucb")
    steps: list[tuple[int, int]] = []
    download(url, tmp_path / "new" / "file", lambda *step: steps.append(step), Room(tmp_path))
    assert (tmp_path / "new" / "file").read_bytes() == DATA
    assert steps[-1] == (len(DATA), len(DATA)) and len(steps) > 1
    assert newest(f"{server}/x.raucb", "forebay-test")[1] == f"{server}/x.raucb"
    assert is_web(server) and not is_web("/media/stick")


def test_missing_bundle_on_a_server_raises(server: str, tmp_path: Path) -> None:
    def refused(url: str) -> str:
        with pytest.raises(SourceError) as error:
            download(url, tmp_path / "file", lambda *_: None, Room(tmp_path))
        assert not list(tmp_path.glob("file*"))
        return str(error.value)

    assert refused(f"{server}/none.raucb").endswith("none.raucb: the server returned 404 File not found")
    assert refused(f"{server}/cut.raucb") == f"{server}/cut.raucb: ended after 1000 of {len(DATA)} bytes"
    assert "Connection refused" in refused("http://127.0.0.1:1/x.raucb")
    assert refused("http://[/x.raucb")
    assert "must stay" in refused(f"{server}/huge.raucb")
    assert "No host specified" in refused(f"{server}/away.raucb")  # it redirects to a local file
    assert "too many redirects" in refused(f"{server}/around.raucb")
    assert refused(f"{server}/chunks.raucb").startswith(f"{server}/chunks.raucb: ")
    assert "404" in refused(f"{server}/a b.raucb")
    assert refused("http://../x.raucb").startswith("http://../x.raucb: ")
    download(f"{server}/odd.raucb", tmp_path / "whole", lambda *_: None, Room(tmp_path))
    assert (tmp_path / "whole").read_bytes() == DATA[:1000]
    with pytest.raises(SourceError, match="404"):
        newest(server, "forebay-other")
    for text in (
        json.dumps({"version": 1}),
        "[" * 60_000,
        "no JSON",
        "[]",
        json.dumps({"version": 1, "bundle": 5}),
        json.dumps({"version": 1, "bundle": "file:///dev/zero"}),
        json.dumps({"version": 1, "bundle": "http://[/"}),
    ):
        (tmp_path / "www" / "forebay-bad.json").write_text(text)
        with pytest.raises(SourceError, match="invalid update index"):
            newest(server, "forebay-bad")
    with pytest.raises(SourceError, match=r"forebay-chunks.json: "):
        newest(server, "forebay-chunks")


def test_download_to_an_unwritable_path_raises(server: str, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(SourceError, match=f"{tmp_path}/file: (File exists|Not a directory)"):
        download(f"{server}/forebay-1.3.0-test.raucb", tmp_path / "file" / "x", lambda *_: None, Room(tmp_path))


def test_highest_version_on_a_usb_stick_is_chosen(tmp_path: Path) -> None:
    assert on_stick(tmp_path, "forebay-test") is None
    (tmp_path / "forebay").mkdir()
    for name in (
        "forebay-1.9.0-test.raucb",
        "forebay/forebay-1.10.0-test.raucb",
        "forebay-2.0.0-other.raucb",
        "x.raucb",
        "forebay-\u00b2-test.raucb",
        f"forebay-{'9' * 50}-test.raucb",
    ):
        (tmp_path / name).touch()
    (tmp_path / "forebay-99-test.raucb").mkdir()
    assert on_stick(tmp_path, "forebay-test") == tmp_path / "forebay/forebay-1.10.0-test.raucb"


def test_only_removable_disks_are_searched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    media = tmp_path / "media"
    media.mkdir()
    (media / "forebay-1.3.0-test.raucb").touch()
    lsblk_says(
        monkeypatch,
        tmp_path,
        row("sda", rm=False, hotplug=False, tran="sata", children=[part("sda1", "sda", mountpoints=[str(media)])]),
        row(
            "sdb",
            children=[
                part("sdb1", "sdb", mountpoints=[str(tmp_path)]),
                part("sdb2", "sdb", mountpoints=[str(media)]),
            ],
        ),
    )
    assert removable() == [("/dev/sdb1", [str(tmp_path)]), ("/dev/sdb2", [str(media)])]
    with stick("forebay-test") as found:
        assert found == media / "forebay-1.3.0-test.raucb"
    with pytest.raises(SourceError, match="searched /dev/sdb1, /dev/sdb2"), stick("forebay-other"):
        pass


def test_missing_usb_stick_raises(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    lsblk_says(monkeypatch, tmp_path)
    with pytest.raises(SourceError, match="no removable disk found"), stick("forebay-test"):
        pass


def test_an_uploaded_file_is_copied_from_its_start(tmp_path):
    steps = []
    with (tmp_path / "upload").open("w+b", buffering=0) as upload:
        upload.write(b"bundle")
        update_sources.receive(upload.fileno(), tmp_path / "copy", lambda *step: steps.append(step), Room(tmp_path))
    assert ((tmp_path / "copy").read_bytes(), steps) == (b"bundle", [(6, 6)])


def test_a_stream_beyond_the_size_limit_leaves_the_earlier_bundle(tmp_path, monkeypatch):
    def receive(data):
        reading, writing = os.pipe()
        os.write(writing, data)
        os.close(writing)
        with os.fdopen(reading):
            update_sources.receive(reading, tmp_path / "copy", lambda *_: None, Room(tmp_path))

    monkeypatch.setattr(update_sources, "BUNDLE_BYTES_MAX", 6)
    receive(b"bundle")
    with pytest.raises(SourceError, match="not a bundle"):
        receive(b"7 bytes")
    assert [path.read_bytes() for path in tmp_path.glob("copy*")] == [b"bundle"]


def test_no_partition_of_the_boot_disk_is_mounted(tmp_path, monkeypatch):
    own = [
        part("sda1", "sda", mountpoints=["/boot"]),
        part("sda2", "sda", mountpoints=["/"]),
        part("sda3", "sda"),  # the other system slot
        part("sda4", "sda", mountpoints=["/settings"]),
    ]
    lsblk_says(monkeypatch, tmp_path, row("sda", children=own), row("sdb", children=[part("sdb1", "sdb")]))
    searched = dict(removable())
    assert [device for device, mounts in searched.items() if not mounts] == ["/dev/sdb1"]
    assert searched["/dev/sda4"] == ["/settings"]
