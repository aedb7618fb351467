"""``forebay collect`` names the command that queues QoS 0 for it, and that command works."""

import json
import shlex

from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker


def test_printed_command_queues_qos0_while_collect_is_stopped(forebay, tmp_path):
    file = tmp_path / "forebay.toml"
    file.write_text(f'data_dir = "{tmp_path}/data"\nmqtt.mqueue_store_qos0_persistent = true\n')
    with Broker(tmp_path / "data", arguments=["--config", str(file)]) as broker:
        collect = ("collect", "line/#", "-o", str(tmp_path / "m.jsonl"), "-p", str(broker.port), "-n")

        def publish(payload):
            with Wire.connect(broker.port, "plc") as plc:
                plc.publish("line/a", payload, 0)
                plc.ping()

        assert forebay(*collect, "0").code == 0
        publish(b"1")
        command = forebay(*collect, "1").err.partition("password: forebay ")[2].splitlines()[0]
        added = forebay(*shlex.split(command), "--json", "-c", str(file))
        (tmp_path / "password").write_text(json.loads(added.out)["password"])
        assert forebay("config", "unset", "mqtt.mqueue_store_qos0_persistent", "-c", str(file)).code == 0
        login = ("--user", "collect", "--password-file", str(tmp_path / "password"))
        assert forebay(*collect, "0", *login).code == 0
        publish(b"2")
        assert "QoS 0" not in forebay(*collect, "1", *login).err
    assert json.loads((tmp_path / "m.jsonl").read_text().splitlines()[-1])["payload"] == "2"
