"""What health and the pages say about clients that nobody has declared as sources."""

import pytest

from gateway.broker_access.control_client import ask
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from tests.support.mqtt.wire import Wire
from tests.support.process.status_page import broker_with_page
from tests.support.process.waiting import wait_for
from tests.support.process.web_user import WebUser

PASSWORD = "correct horse"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("refusals")
    config = folder / "forebay.toml"
    config.write_text("")
    broker, page = broker_with_page(folder / "data", {"http.login": "always"}, arguments=["--config", str(config)])
    broker.data_dir.mkdir()
    Passwords(broker.data_dir / "passwd").add("boss", PASSWORD.encode())
    access = Access(broker.data_dir / "access.toml")
    with access.change():
        access.set_role("boss", "admin")
    with broker:
        admin = WebUser(page.wait(), "boss", PASSWORD)
        admin.submit("/devices/add", {"name": "plc", "password": PASSWORD})
        admin.submit("/collectors/add", {"name": "historian", "topics": "line/#"})
        admin.submit("/users/edit?name=historian", {"password": PASSWORD})
        yield broker, admin


def shows(admin, path, text):
    wait_for(lambda: text in admin.get(path).text, f"{path} does not show: {text}")


@pytest.mark.parametrize(("user", "path"), [("plc", "/source?name=plc"), ("historian", "/destinations")])
def test_a_wrong_password_is_named_until_the_user_logs_in(site, user, path):
    broker, admin = site
    for name in ("stranger", user):
        Wire.connect(broker.port, name, username=name, password="wrong", code=4).close()
    shows(admin, path, "from 127.0.0.1 is refused, so its ")
    shows(admin, path, "wrong password")
    shows(admin, "/sources", "user stranger, client stranger, from 127.0.0.1")
    shows(admin, "/", f"login of {user} from 127.0.0.1 is refused")
    with Wire.connect(broker.port, user, clean=False, username=user, password=PASSWORD) as client:
        client.disconnect()
    wait_for(lambda: "refused" not in admin.get(path).text + admin.get("/").text, "the refusal stays")


def test_ending_the_session_of_a_collector_says_that_it_gets_a_new_one(site):
    assert "gets a new, empty session at once" in site[1].get("/session/end?id=historian").text


def test_one_gap_of_several_topics_is_acknowledged_as_one(site):
    broker, admin = site
    with Wire.connect(broker.port, "plc", username="plc", password=PASSWORD) as plc:
        for topic in ("line/a", "line/b"):
            plc.publish_done(topic, b"1", qos=1)
        plc.disconnect()
    ask(broker.data_dir / "control.sock", {"cmd": "discard", "client_id": "historian"})
    assert "Gaps acknowledged: 1." in admin.submit("/report/acknowledge", {"note": "seen"}).text


def test_a_gap_that_grows_after_the_form_was_loaded_stays_open(site):
    broker, admin = site

    def lose():
        with Wire.connect(broker.port, "plc", username="plc", password=PASSWORD) as plc:
            plc.publish_done("line/a", b"1", qos=1)
            plc.disconnect()
        ask(broker.data_dir / "control.sock", {"cmd": "discard", "client_id": "historian"})

    lose()
    form = admin.get("/report/acknowledge")
    lose()
    done = admin.submit("/report/acknowledge", {"note": "seen"}, form).text
    assert "Gaps acknowledged: 0." in done and "stay open" in done
    done = admin.submit("/report/acknowledge", {"note": "seen"}).text
    assert "Gaps acknowledged: 1." in done and "Acknowledged gaps" in done and "stay open" not in done
