"""The request to a webhook, with a mock in place of the network."""

import errno
import http.client
import io
import urllib.error
from unittest.mock import Mock

import pytest

from gateway.broker.services.alarms.webhook import Webhook, call
from gateway.common.settings.table import Settings


@pytest.fixture
def opener(monkeypatch):
    opener = Mock()
    monkeypatch.setattr("urllib.request.build_opener", lambda *_: opener)
    monkeypatch.setattr("urllib.request.HTTPSHandler", Mock())
    return opener


def test_a_login_in_the_url_becomes_a_header(opener):
    assert Webhook().post(Settings(alarms_webhook="http://a@b:c%21@127.0.0.1/hook?x=1"), b"{}") == ""
    [request], options = opener.open.call_args
    assert (request.full_url, request.get_header("Authorization"), options) == (
        "http://127.0.0.1/hook?x=1",
        "Basic YUBiOmMh",
        {"timeout": 10},
    )


@pytest.mark.parametrize(("errors", "is_posted"), [([errno.EIO], True), ([errno.ENOENT, errno.EIO], False)])
def test_the_last_url_outlasts_a_failed_disk_but_not_the_removal_of_its_file(opener, errors, is_posted):
    file = Mock()
    file.open.side_effect = [io.BytesIO(b"http://127.0.0.1/hook\n"), *(OSError(number, "") for number in errors)]
    webhook, settings = Webhook(), Settings(alarms_webhook_file=file)
    webhook.preload(settings)
    for _ in errors:
        webhook.post(settings, b"{}")
    assert opener.open.called == is_posted


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (urllib.error.HTTPError("", 503, "", {}, io.BytesIO()), "HTTP status 503"),
        (http.client.BadStatusLine("secret"), "no valid HTTP response (BadStatusLine)"),
        (TimeoutError("timed out"), "timed out"),
    ],
)
def test_a_failed_request_names_its_cause_without_the_url(opener, error, text):
    opener.open.side_effect = error
    assert call("http://127.0.0.1/secret", b"{}", None) == text


def test_a_file_without_a_url_is_reported_in_advance_and_read_again(opener, tmp_path):
    file = tmp_path / "url"
    webhook, settings = Webhook(), Settings(alarms_webhook_file=file)
    file.write_text("secret")
    assert webhook.preload(settings) == f"alarms.webhook_file {file}: expected one http:// or https:// URL"
    file.write_text("http://127.0.0.1/hook")
    assert (webhook.preload(settings), opener.open.called) == ("", False)


def test_nothing_is_sent_if_the_private_authority_cannot_be_read(opener, tmp_path):
    url, missing = "https://127.0.0.1/hook", tmp_path / "ca.pem"
    assert "ca.pem" in call(url, b"{}", missing)
    assert "ca.pem" in Webhook().post(Settings(alarms_webhook=url, alarms_webhook_ca=missing), b"{}")
    opener.open.assert_not_called()


def test_a_refusal_has_the_servers_words_without_the_url(opener):
    opener.open.side_effect = urllib.error.HTTPError("", 400, "", {}, io.BytesIO(b"/t0ken?key=s3cret:\ntoo long"))
    error = Webhook().post(Settings(alarms_webhook="http://127.0.0.1/t0ken?key=s3cret"), b"{}")
    assert error == "HTTP status 400: /***?key=***: too long"
