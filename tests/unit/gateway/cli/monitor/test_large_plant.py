"""A bad morning in a plant of 500 machines: one line is silent, and the database is down."""

import contextlib
import json

import pytest

from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker, free_port
from tests.support.process.waiting import wait_for

pytestmark = pytest.mark.slow

MACHINES, LINE = 500, 20


def settings(port):
    text = f'[[output]]\nname = "plantdb"\ntype = "postgresql"\nurl = "postgresql://u@127.0.0.1:{port}/plant"\n'
    text += 'topics = ["plant/#"]\n'
    for number in range(MACHINES):
        line = number // LINE + 1
        text += f'[[source]]\nname = "m{number}"\nlabel = "Press {number}"\ngroup = "Line {line}"\n'
        text += f'topic = "plant/m{number}/#"\nsilence = "{"1s" if line == 2 else "1h"}"\n'
    return text


def test_status_doctor_and_report_each_fit_in_50_lines(forebay, tmp_path):
    config = tmp_path / "plant.toml"
    config.write_text(settings(free_port()))
    here = ("--config", str(config), "--data-dir", str(tmp_path / "data"))

    def has_both_problems():
        reasons = json.loads(forebay("status", "--json", *here).out)["health"]["reasons"]
        silent = sum(1 + reason.get("more", 0) for reason in reasons if reason["code"] == "source_silent")
        return silent == LINE and any(reason["code"] == "output_failing" for reason in reasons)

    with Broker(tmp_path / "data", arguments=["--config", str(config)]) as broker, contextlib.ExitStack() as clients:
        for number in range(MACHINES):
            client = clients.enter_context(Wire.connect(broker.port, f"esp-{number:06x}"))
            client.publish_done(f"plant/m{number}/data", b'{"bar": 1.5}', qos=1)
        wait_for(has_both_problems, broker.log)
        status, doctor, report = (forebay(command, *here).out for command in ("status", "doctor", "report"))
        whole_status, whole_doctor = (forebay(command, "--all", *here).out for command in ("status", "doctor"))

    for text in (status, doctor, report):
        assert len(text.splitlines()) <= 50, text
    for text in (status, doctor):
        assert text.index("the database plantdb cannot store values") < text.index("Line 2 is silent: all 20 machines")
        assert "Press 20, Press 21, Press 22 and 17 more" in text and "esp-" not in text
    assert "Press 0 has no persistent session, and 499 more like this [publisher_clean_session]" in doctor
    assert "Line 2 (all 20 machines)" in report
    assert whole_status.count("has sent nothing") == whole_doctor.count("has sent nothing") == LINE
    assert whole_doctor.count("[publisher_clean_session]") == MACHINES
    assert "source, Press 499 (esp-0001f3 at 127.0.0.1)" in whole_doctor
