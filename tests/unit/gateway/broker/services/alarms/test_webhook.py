"""The request to a webhook, with a mock in place of the network."""

import errno
import http.client
import io
from unittest.mock import Mock

import pytest
import urllib3

from gateway.broker.services.alarms.webhook import Webhook, call
from gateway.common.settings.table import Settings


def answer(status, body=b""):
    return urllib3.HTTPResponse(io.BytesIO(body), status=status, preload_content=False)


@pytest.fixture
def opener(monkeypatch):
    opener = Mock(spec=urllib3.PoolManager.urlopen, return_value=answer(204))
    monkeypatch.setattr("urllib3.PoolManager.urlopen", opener)
    return opener


def test_a_login_in_the_url_becomes_a_header(opener):
    assert Webhook().post(Settings(alarms_webhook="http://a@b:c%21@127.0.0.1/hook?x=1"), b"{}") == ""
    request, options = opener.call_args
    assert request == ("POST", "http://127.0.0.1/hook?x=1")
    assert (options["headers"]["authorization"], options["timeout"]) == ("Basic YUBiOmMh", 10)


@pytest.mark.parametrize(("no_proxy", "proxy"), [("", "http://127.0.0.2:3128"), ("127.0.0.1", None)])
@pytest.mark.parametrize("scheme", ["http://", ""])
def test_the_proxy_of_the_environment_is_used_unless_it_exempts_the_host(monkeypatch, no_proxy, proxy, scheme):
    used = []

    def urlopen(manager, *_, **__):
        used.append((manager.proxy and manager.proxy.url, getattr(manager, "proxy_headers", None)))
        return answer(204)

    monkeypatch.setattr("urllib3.PoolManager.urlopen", urlopen)
    monkeypatch.setenv("https_proxy", f"{scheme}a:b@127.0.0.2:3128")
    monkeypatch.setenv("no_proxy", no_proxy)
    assert call("https://127.0.0.1/hook", b"{}", None) == ""
    assert used == [(proxy, proxy and {"proxy-authorization": "Basic YTpi"})]


@pytest.mark.parametrize(("errors", "is_posted"), [([errno.EIO], True), ([errno.ENOENT, errno.EIO], False)])
def test_the_last_url_outlasts_a_failed_disk_but_not_the_removal_of_its_file(opener, errors, is_posted):
    file = Mock()
    file.open.side_effect = [io.BytesIO(b"http://127.0.0.1/hook\n"), *(OSError(number, "") for number in errors)]
    webhook, settings = Webhook(), Settings(alarms_webhook_file=file)
    webhook.preload(settings)
    for _ in errors:
        webhook.post(settings, b"{}")
    assert opener.called == is_posted


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (answer(503), "HTTP status 503"),
        (answer(302), "HTTP status 302"),
        (urllib3.exceptions.ProtocolError("aborted", http.client.BadStatusLine("secret")), "no valid HTTP response"),
        (TimeoutError("timed out"), "timed out"),
    ],
)
def test_a_failed_request_names_its_cause_without_the_url(opener, error, text):
    opener.side_effect = [error]
    assert call("http://127.0.0.1/secret", b"{}", None) == text


def test_a_file_without_a_url_is_reported_in_advance_and_read_again(opener, tmp_path):
    file = tmp_path / "url"
    webhook, settings = Webhook(), Settings(alarms_webhook_file=file)
    file.write_text("secret")
    assert webhook.preload(settings) == f"alarms.webhook_file {file}: expected one http:// or https:// URL"
    file.write_text("http://127.0.0.1/hook")
    assert (webhook.preload(settings), opener.called) == ("", False)


def test_nothing_is_sent_if_the_private_authority_cannot_be_read(opener, tmp_path):
    url, missing = "https://127.0.0.1/hook", tmp_path / "ca.pem"
    assert "ca.pem" in call(url, b"{}", missing)
    assert "ca.pem" in Webhook().post(Settings(alarms_webhook=url, alarms_webhook_ca=missing), b"{}")
    opener.assert_not_called()


def test_a_refusal_has_the_servers_words_without_the_url(opener):
    opener.return_value = answer(400, b"/t0ken?key=s3cret:\ntoo long")
    error = Webhook().post(Settings(alarms_webhook="http://127.0.0.1/t0ken?key=s3cret"), b"{}")
    assert error == "HTTP status 400: /***?key=***: too long"
