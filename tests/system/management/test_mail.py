"""E-mail that is set up in the browser reaches a real mail server, encrypted and with a login."""

import pytest

from tests.support.peers import mail_server
from tests.support.peers.mail_server import MailServer
from tests.support.process.managed_gateway import PASSWORD, Managed
from tests.support.process.web_user import WebUser

RECIPIENTS = ["lead@plant.example", "shift@plant.example"]


@pytest.mark.parametrize("tls", ["starttls", "implicit"])
def test_a_test_notice_needs_the_right_ca_and_password(gateway: Managed, tmp_path, tls: str) -> None:
    admin = WebUser(gateway.page(), "admin", PASSWORD)
    with MailServer(tmp_path, tls) as server:
        typed = {
            "alarms.email_to": ", ".join(RECIPIENTS),
            "alarms.smtp_server": server.address,
            "alarms.smtp_tls": tls,
            "alarms.smtp_user": mail_server.USER,
            "alarms.smtp_password": "wrong",
        }
        assert "certificate" in admin.submit("/notifications", typed).text
        assert "535" in admin.submit("/notifications", {"alarms.smtp_ca": str(server.ca)}).text
        assert not server.received
        page = admin.submit("/notifications", {"alarms.smtp_password": mail_server.PASSWORD})
        assert page.text.count("all notices were accepted") == 1 and mail_server.PASSWORD not in page.html
        assert server.recipients[-1] == RECIPIENTS and "test notice" in server.received[-1].get_content()
