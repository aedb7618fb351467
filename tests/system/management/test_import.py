"""``config import mosquitto`` onto a remote gateway: all or nothing, and the admin keeps access."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.mqtt.mosquitto_db import Writer
from tests.support.mqtt.mosquitto_files import hashed
from tests.support.mqtt.mosquitto_site import check_clients, run_mosquitto
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.harness import free_port
from tests.support.process.managed_gateway import PASSWORD, Managed, managed

IMPORT = ("--gateway", "gw", "config", "import", "mosquitto")


@pytest.fixture
def gateway(forebay: Forebay) -> Iterator[Managed]:
    """A gateway without a root service, which restarts by itself."""
    with managed(with_root_service=False) as found:
        assert forebay(*found.login("gw", "--setup-code", found.code), stdin=PASSWORD.encode()).code == 0
        yield found


@pytest.mark.needs("mosquitto")
def test_clients_of_a_real_mosquitto_get_everything(gateway: Managed, forebay: Forebay, tmp_path: Path) -> None:
    tls = free_port()
    conf = run_mosquitto(tmp_path / "old", f"{gateway.broker.port} 127.0.0.1", f"{tls} 127.0.0.1")
    assert not forebay("--gateway", "gw", "cert", "ca").err
    code, out, err = forebay(*IMPORT, str(conf))
    assert code == 0 and out.endswith("3 users, 1 sessions, 200 queued messages and 2 retained messages\n"), err
    assert "stays in use" not in err
    check_clients(conf.parent, gateway.broker.port, tls)
    assert forebay("--gateway", "gw", "config", "diff").code == 0
    assert not (gateway.system.data_dir / "pending-listener.json").exists()
    printed = err.partition("Others need: forebay ")[2].split()
    assert forebay(*printed, "--user", "admin", "--password-file", "-", stdin=PASSWORD.encode()).code == 0
    assert "did not issue tls.cert" in forebay("--gateway", "gw", "cert", "ca").err
    published = forebay(
        "--gateway", "gw", "pub", "line/1", "1", "--user", "plc", "--password-file", "-", stdin=b"old plc"
    )
    assert published.code == 0, published.err
    assert "only once" in forebay(*IMPORT, str(conf)).err


def test_refusals_change_nothing(gateway: Managed, forebay: Forebay, tmp_path: Path) -> None:
    port, database = gateway.broker.port, Writer()
    database.message(1, "line/1", b"queued")
    for name in ("reader", "local.old-box.up"):
        database.client(name, "plc")
        database.delivery(name, 1)
    good = {
        "mosquitto.conf": f"persistence true\npassword_file users\nlistener {port} 127.0.0.1\n"
        f"connection up\naddress 127.0.0.1:{free_port()}\nremote_username u\nremote_password p\ntopic line/# out 1\n",
        "users": f"plc:{hashed('old')}\n",
        "mosquitto.db": database.data,
    }

    def attempt(changed: dict, *options: str) -> tuple[int, str, str]:
        for name, content in (good | changed).items():
            (tmp_path / name).unlink(missing_ok=True)
            if content is not None:
                (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        return forebay(*IMPORT, str(tmp_path / "mosquitto.conf"), *options)

    def refused(changed: dict) -> str:
        before = gateway.files()
        code, out, err = attempt(changed)
        assert code in (1, 2) and not out and gateway.files() == before, err
        return err

    with_admin = {"users": f"{good['users']}admin:{hashed('old')}\n"}
    large, conf = Writer(), good["mosquitto.conf"]
    large.message(1, "line/1", bytes(1 << 20))
    assert "--keep-users" in refused(with_admin)
    assert "listen: set by the gateway's" in refused({"mosquitto.conf": conf.replace(str(port), str(free_port()))})
    assert "--force" in refused({"mosquitto.db": None})
    assert "damaged" in refused({"mosquitto.db": database.data[:-1]})
    assert "http.listen_tls" in refused(
        {"mosquitto.conf": f"listener {gateway.https} 127.0.0.1\nprotocol websockets\n{conf}"}
    )
    assert "cannot be read" in refused({"mosquitto.conf": f"listener 1 127.0.0.1\ncertfile c\nkeyfile k\n{conf}"})
    assert forebay("--gateway", "gw", "config", "set", "store.max_bytes=1MiB", "acl=deny write x").code == 0
    assert "own acl" in refused({})
    assert forebay("--gateway", "gw", "config", "unset", "acl").code == 0
    assert "does not fit" in refused({"mosquitto.db": large.data})
    with Wire.connect(port, "reader", clean=False, username="admin", password=PASSWORD) as reader:
        reader.subscribe("line/#", qos=1)
    assert forebay("--gateway", "gw", "config", "unset", "store.max_bytes").code == 0
    with Wire.connect(port, "plc", username="admin", password=PASSWORD) as plc:
        plc.publish_done("line/1", b"own")
    assert "with 1 queued messages" in refused({})
    assert forebay("--gateway", "gw", "sessions", "remove", "reader").code == 0

    before = gateway.files()
    assert "would import 1 users" in attempt({}, "--dry-run").out and gateway.files() == before
    earlier = gateway.system.data_dir / f"certs/import-{hashlib.sha256(database.data).hexdigest()[:12]}-mosquitto.db"
    earlier.parent.mkdir(exist_ok=True)
    earlier.write_bytes(b"damaged since an earlier attempt")
    code, _, err = attempt(with_admin, "--keep-users")
    assert code == 0 and "does not work for: admin" in err, err
    Wire.connect(port, "c", username="admin", password="old", code=4).close()
    Wire.connect(port, "c", username="plc", password="old").close()
    status = json.loads(forebay("--gateway", "gw", "status", "--json").out)
    assert status["uplinks"][0]["queue_messages"] == 1
    assert any(str(gateway.mqtts) in listener for listener in status["listeners"])
