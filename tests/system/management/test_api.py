"""The API over HTTPS: generated requests, and the topic browser's permissions."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from gateway.cli.common import logins
from gateway.common.errors import RefusedError
from gateway.manage.operations import topics
from tests.support.mqtt.wire import Wire
from tests.support.process.command import Forebay
from tests.support.process.managed_gateway import PASSWORD, Managed, managed


@pytest.mark.timeout(900)
@pytest.mark.parametrize("examples", [2, 10])
def test_schemathesis_finds_no_server_error(forebay: Forebay, tmp_path: Path, examples: int) -> None:
    """The root service is not started, so that no generated URL is fetched."""
    with managed(with_root_service=False) as gateway:
        assert forebay(*gateway.login("gw", "--setup-code", gateway.code), stdin=PASSWORD.encode()).code == 0
        done = subprocess.run(
            [
                str(Path(sys.executable).with_name("schemathesis")),
                "run",
                f"https://127.0.0.1:{gateway.https}/api/v1/openapi.json",
                "--tls-verify",
                str(gateway.ca),
                "--header",
                f"Authorization: {logins.load('gw').authorization}",
                "--checks",
                "not_a_server_error",
                "--phases",
                "fuzzing",
                "--max-examples",
                str(examples),
                "--seed",
                "1",
                "--suppress-health-check",
                "all",
                "--exclude-operation-id",
                "login.logout",
                "--generation-with-security-parameters",
                "false",
            ],
            capture_output=True,
            text=True,
            cwd=tmp_path,
            check=False,
        )
        assert done.returncode == 0, done.stdout[-6000:] + done.stderr
        assert int(re.search(r"Tested: (\d+)", done.stdout)[1]) > 70
        changes = json.loads(forebay("--gateway", "gw", "audit", "--changes", "--json").out)
        assert len({entry["operation"] for entry in changes}) > 3, "the requests were authenticated"


def browse(remote, filter):
    return remote.call(topics.read, remote.call(topics.watch, filter)["id"], 3)["topics"]


def test_the_topic_browser_and_test_publish_obey_the_acl(gateway: Managed, forebay: Forebay) -> None:
    for line in ("user add ann --role operator --password-file -", "acl deny readwrite secret/# --user ann"):
        assert forebay("--gateway", "gw", *line.split(), stdin=PASSWORD.encode()).code == 0
    assert forebay(*gateway.login("ann", "--user", "ann"), stdin=PASSWORD.encode()).code == 0
    admin, ann = logins.load("gw"), logins.load("ann")
    admin.call(topics.publish, "secret/recipe", "42", retain=True)
    with Wire.connect(gateway.broker.port, "plc", username="admin", password=PASSWORD.encode()) as wire:
        wire.publish_done("line/raw", b"\x00\xff" * 1000, qos=1, retain=True)
        wire.subscribe("#", qos=0)
        with pytest.raises(RefusedError, match=r"(?i)not authorized"):
            ann.call(topics.publish, "secret/recipe", "0", retain=True)
        ann.call(topics.publish, "line/text", "héllo", retain=True)
        assert wire.take(3)[-1]["topic"] == "line/text"
    rows = {row["topic"]: row for row in browse(ann, "#")}
    assert {topic: (row["payload"][:8], row["bytes"], row["retained"]) for topic, row in rows.items()} == {
        "line/raw": ("00ff00ff", 2000, True),
        "line/text": ("héllo", 6, True),
    }
    with pytest.raises(RefusedError, match=r"(?i)not authorized"):
        browse(ann, "secret/#")
    assert [row["payload"] for row in browse(admin, "secret/#")] == ["42"]
    assert not re.search("forebay-[0-9a-f]{16}", forebay("--gateway", "gw", "doctor").out), "a browser is no collector"
