"""Requests to InfluxDB, and answers that the real servers of tests/system/outputs do not give on demand."""

import contextlib
import gzip
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import Mock
from urllib.parse import unquote_plus

import pytest
import trustme

from gateway.common.settings.groups.output import Outputs
from gateway.connectors.outputs.database import (
    Found,
    Mark,
    NoDatabaseError,
    Receipt,
    RefusedValuesError,
    TooLargeError,
    UnavailableError,
)
from gateway.connectors.outputs.expected import BEGINNING
from gateway.connectors.outputs.influxdb import client as influxdb
from gateway.connectors.outputs.influxdb.client import PERIOD_NS, InfluxDb
from gateway.connectors.outputs.influxdb.http_requests import Answer, Http

POINT = b",topic=t,metric=a value=1,quality=192i 1\n"


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if self.headers["Content-Encoding"] == "gzip":
            body = ("gzip", gzip.decompress(body))
        self.server.requests.append(
            (self.path, self.headers["Proxy-Authorization"] or self.headers["Authorization"], body)
        )
        status, document = self.server.answer
        answer = b"" if document is None else json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(answer)))
        self.send_header("Location", "/elsewhere")
        self.send_header("Retry-After", self.server.retry_after)
        self.send_header("X-Influxdb-Build", self.server.build)
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_POST

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def stand_in(answer=(204, None), tls=None, retry_after="", build="OSS", is_proxy=False, **keys):
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.answer, server.retry_after, server.requests = answer, retry_after, []
        server.build = build
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}/"
        row = {"name": "history", "type": "influxdb", "url": url, "topics": ["#"], "database": "my plant"} | keys
        if is_proxy:
            row |= {"proxy": url.rstrip("/"), "url": url + "behind"}
        with contextlib.closing(InfluxDb(Outputs().row(row, "output"), "north")) as database:
            try:
                yield database, server.requests
            finally:
                server.shutdown()


@pytest.mark.parametrize(
    ("keys", "path", "login"),
    [
        ({"user": "u", "password": "ü", "retention_policy": "day"}, "/write?db=my+plant&rp=day", "Basic dTrDvA=="),
        ({"token": "t0k", "org": "a&b"}, "/api/v2/write?org=a%26b&bucket=my+plant&precision=ns", "Token t0k"),
        ({"token": "t0k", "api": 3}, "/api/v3/write_lp?db=my+plant&precision=nanosecond", "Bearer t0k"),
    ],
)
def test_each_api_gets_its_path_and_login(keys, path, login):
    with stand_in(tags=["site=a b,c=d"], gateway_tag=False, **keys) as (database, requests):
        database.write([POINT, POINT])
    assert requests == [(path, login, 2 * (rb"history_values,site=a\ b\,c\=d" + POINT))]


@pytest.mark.parametrize("status", [200, 307, 401, 403, 404, 429, 500, 503, 507])
def test_any_other_answer_keeps_the_queue(status):
    with stand_in((status, {"message": "not with s3cret\n\x1b"}), token="s3cret") as (database, requests):
        with pytest.raises(UnavailableError, match=rf"^HTTP {status}: not with \*\*\* \?$"):
            database.write([POINT])
    assert len(requests) == 1


@pytest.mark.parametrize(("header", "seconds"), [("60", 60), ("", 0), ("-1", 0), ("Fri, 01 Jan 2027 00:00:00 GMT", 0)])
def test_a_rate_limit_gives_its_pause(header, seconds):
    with stand_in((429, None), retry_after=header) as (database, _), pytest.raises(UnavailableError) as raised:
        database.write([POINT])
    assert raised.value.retry_after_s == seconds


@pytest.mark.parametrize(
    ("status", "document", "reason", "is_too_old"),
    [
        (400, {"error": "partial write: points beyond retention policy dropped=1"}, "beyond", True),
        (500, {"message": "unexpected error: partial write: points beyond retention policy dropped=1"}, "beyond", True),
        (400, {"error": "partial write", "data": [{"error_message": "invalid column type"}]}, "column type", False),
        (413, None, "no reason given", False),
    ],
)
def test_refused_values_have_the_servers_reason(status, document, reason, is_too_old):
    with stand_in((status, document)) as (database, _), pytest.raises(RefusedValuesError, match=reason) as caught:
        database.write([POINT])
    assert caught.value.is_too_old == is_too_old


def test_a_check_writes_nothing():
    with stand_in((400, {"message": "writing requires points"})) as (database, requests):
        database.check()
    assert requests[0][2] == b""
    with stand_in((400, {"message": "org is required"})) as (database, _), pytest.raises(UnavailableError):
        database.check()


@pytest.mark.parametrize(("name", "trusted"), [("127.0.0.1", True), ("127.0.0.1", False), ("other.example", True)])
def test_the_certificate_and_its_name_are_verified(tmp_path, name, trusted):
    authority, tls = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert(name).configure_cert(tls)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    with stand_in(tls=tls, **({"ca": str(tmp_path / "ca.pem")} if trusted else {})) as (database, requests):
        if trusted and name == "127.0.0.1":
            database.write([POINT])
            assert len(requests) == 1
        else:
            with pytest.raises(UnavailableError, match="certificate verify failed"):
                database.write([POINT])
            assert requests == []


@pytest.mark.parametrize(
    ("document", "count", "named"),
    [
        ({"error": "partial write: field type conflict dropped=2"}, 2, []),
        ({"error": "partial", "data": [{"line_number": n, "error_message": "type"} for n in (1, 3, 9)]}, 0, [0, 2]),
        ({"message": "partial write has occurred, errors encountered on line(s): line 2: a\nline 3: b"}, 0, [1, 2]),
    ],
)
def test_a_partial_write_tells_how_many_or_which_points_are_refused(document, count, named):
    with stand_in((400, document)) as (database, _), pytest.raises(RefusedValuesError) as caught:
        database.write([POINT] * 3)
    assert (caught.value.count, list(caught.value.named)) == (count, named)


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        ((404, {"error": 'database not found: "plant"'}), NoDatabaseError),
        ((404, {"message": "page not found"}), UnavailableError),
        ((503, {"message": "database node not found"}), UnavailableError),
        ((413, None), TooLargeError),
    ],
)
def test_a_database_is_lost_or_a_batch_too_large_only_if_the_server_says_so(answer, error):
    with stand_in(answer) as (database, _), pytest.raises(UnavailableError) as raised:
        database.write([POINT, POINT])
    assert raised.type is error


@pytest.mark.parametrize(("tags", "name"), [([], b"north"), (["gateway=own"], b"own")])
def test_a_new_output_compresses_and_names_its_gateway(tags, name):
    with stand_in(gzip=True, gateway_tag=True, tags=tags) as (database, requests):
        database.write([POINT] * 20)
    assert requests[0][2] == ("gzip", 20 * (b"history_values,gateway=" + name + POINT))


def test_a_proxy_gets_the_whole_address_and_its_own_login():
    with stand_in(is_proxy=True, proxy_user="u", proxy_password="ü") as (database, requests):
        database.write([POINT])
    [(address, login, _)] = requests
    assert (address[:7], address.partition("/behind")[2], login) == ("http://", "/write?db=my+plant", "Basic dTrDvA==")


@pytest.mark.parametrize("answer", [(403, {"error": "no"}), (404, None), (200, []), (200, {"results": [{"error": 1}]})])
def test_a_server_that_answers_no_query_keeps_no_mark(answer):
    with stand_in(answer) as (database, _):
        found = database.inspect("w", BEGINNING, ())
    assert found.no_mark_reason and not found.can_read_rows


def test_the_cloud_confirms_before_it_stores():
    with stand_in(build="Cloud") as (database, _):
        database.check()
        assert "queue" in database.inspect("w", BEGINNING, ()).unsafe_reason


def test_the_point_of_another_gateway_is_not_taken_for_its_own():
    with stand_in((200, {"results": [{}]}), gateway_tag=True, tags=["plant.hall=Joe's, 2"]) as (database, requests):
        assert not database.has_row(POINT)
    assert """"gateway" = 'north' AND "plant.hall" = 'Joe\\'s, 2' AND "topic" = 't'""" in unquote_plus(requests[0][0])


STORED, EXPIRED = (204, None), (400, {"error": "points beyond retention policy"})


@pytest.fixture
def scripted(monkeypatch):
    """Give a database whose server has these answers, and the bodies or queries that it gets."""

    def make(*answers, version="1.8", **keys):
        def request(_, path, body=None):
            if path == "/ping":
                return Answer(204, b"", {"X-Influxdb-Version": version})
            status, document = answers[len(sent)]
            sent.append(unquote_plus(path) if body is None else body.decode())
            return Answer(status, json.dumps(document).encode(), {})  # InfluxDB 3 names its version only at /ping

        sent = []
        monkeypatch.setattr(Http, "get", request)
        monkeypatch.setattr(Http, "post", request)
        monkeypatch.setattr(influxdb, "time", Mock(time_ns=lambda: 10 * PERIOD_NS + 5))
        row = {"name": "db", "type": "influxdb", "url": "http://127.0.0.1", "topics": ["#"], "database": "plant"}
        return InfluxDb(Outputs().row(row | keys, "output")), sent

    return make


def test_victoria_metrics_gets_texts_as_labels_and_no_query(scripted, monkeypatch):
    database, sent = scripted(measurement="m")
    answer = Answer(204, b"", {"X-Influxdb-Version": "1.8.0", "X-Server-Hostname": "vm"})
    monkeypatch.setattr(Http, "post", lambda _, _path, body: sent.append(body.decode()) or answer)
    database.check()
    database.write([POINT, b',topic=a\\ "b,metric=s value_string="R \\"1\\",\n=",quality=192i,unit="" 2\n'])
    assert sent[-1].splitlines() == [
        "m,topic=t,metric=a value=1,quality=192i 1",
        'm,topic=a\\ "b,metric=s quality=192i,unit=1 2',
        'm,topic=a\\ "b,metric=s,text=R\\ "1"\\,%0A\\= value_string=1 2',
    ]
    with pytest.raises(RefusedValuesError) as refusal:
        database.write([POINT, b',topic=t,metric=s value_string="%b",quality=192i 2\n' % (b"x" * 4097)])
    assert list(refusal.value.named) == [1]
    assert database.inspect("w", BEGINNING, ()).unsafe_reason and not database.stored_sources("")


@pytest.mark.parametrize(("version", "refusals", "base"), [("1.8", [], 0), ("1.8", [EXPIRED], 10 * PERIOD_NS)])
def test_progress_is_dated_only_where_a_retention_would_take_it(scripted, version, refusals, base):
    database, sent = scripted(
        (200, {"results": [{}]}),
        *refusals,
        STORED,
        STORED,
        version=version,
        measurement="a b",
    )
    database.inspect("w", BEGINNING, ())
    database.write_mark("w", Mark(1, 2, 3))
    database.write([POINT], Receipt("w", 256))
    assert sent[-2:] == [
        f"forebay_progress,writer=w-a_b number=1i,log_offset=2i,complete_until=3i {base}\n",
        f"a\\ b{POINT.decode()}forebay_progress,writer=w-a_b receipt=256i {base - 1}\n",
    ]


def test_a_dated_mark_is_looked_for_near_the_last_one_and_then_anywhere(scripted):
    def found(**row):
        return 200, {"results": [{"series": [{"columns": list(row), "values": [list(row.values())]}]}]}

    database, sent = scripted(
        found(), found(receipt=7), found(number=1, log_offset=2, complete_until=3), api=3, token="t0k"
    )
    found = database.inspect("w", Mark(0, 0, 5 * PERIOD_NS // 10**6), {9, 7})
    assert found == Found(Mark(1, 2, 3), {7}, no_delete_reason="this server cannot delete points")
    recent = f" AND time > {3 * PERIOD_NS}"
    assert [query.rpartition("'")[2] for query in sent] == [recent, f"{recent} AND receipt >= 7", ""]


def test_a_query_names_the_retention_policy_and_is_repeated_if_the_server_is_busy(scripted):
    database, sent = scripted((503, None), retention_policy="day")
    with pytest.raises(UnavailableError):
        database.inspect("w", BEGINNING, ())
    assert "&rp=day&" in sent[0]


@pytest.mark.parametrize(("line", "named", "has_stored_others"), [(1, [0], False), (2, [], True)])
def test_a_refused_receipt_refuses_no_value(scripted, line, named, has_stored_others):
    database, sent = scripted((400, {"message": f"line {line}: no"}), STORED)
    with pytest.raises(RefusedValuesError) as raised:
        database.write([POINT], Receipt("w", 1))
    assert (list(raised.value.named), raised.value.has_stored_others, len(sent)) == (named, has_stored_others, line)


def test_a_point_that_fits_only_alone_is_followed_by_its_receipt(scripted):
    database, sent = scripted((413, None), STORED, STORED)
    database.write([POINT], Receipt("w", 1))
    assert sent[1:] == sent[0].splitlines(keepends=True)


def test_lines_are_too_old_only_if_all_are_and_are_not_counted_past_a_line_break(scripted):
    database, _ = scripted(*[(400, {"message": "line 1: beyond retention policy\nline 2: type"})] * 2)
    with pytest.raises(RefusedValuesError) as mixed:
        database.write([POINT, POINT])
    with pytest.raises(RefusedValuesError) as broken:
        database.write([b',topic=t value_string="\n" 1\n', POINT])
    assert (mixed.value.is_too_old, broken.value.named) == (False, {})


def test_a_stored_point_shows_whether_the_server_takes_values(scripted):
    database, _ = scripted(STORED, EXPIRED, (400, None))
    assert [database.accepts_others(point) for point in (b"", POINT, POINT, POINT)] == [False, True, True, False]


def with_answer(monkeypatch, status, body):
    request = Mock(return_value=Answer(status, body, {}))
    monkeypatch.setattr(Http, "post", request)
    row = {"name": "db", "type": "influxdb", "url": "http://127.0.0.1", "topics": ["#"], "database": "plant"}
    return InfluxDb(Outputs().row(row, "output")), request


def test_a_batch_that_is_too_large_is_not_sent_again_without_its_receipt(monkeypatch):
    database, request = with_answer(monkeypatch, 413, b"")
    with pytest.raises(TooLargeError):
        database.write([POINT, POINT], Receipt("w", 1))
    assert request.call_count == 1


def test_a_mark_that_is_refused_but_not_for_its_age_is_not_dated(monkeypatch):
    database, request = with_answer(monkeypatch, 400, b'{"error":"partial write: field type conflict dropped=1"}')
    with pytest.raises(RefusedValuesError):
        database.write_mark("w", Mark(1, 2, 3))
    assert request.call_count == 1


EMPTY = (200, {"results": [{}]})


def test_influxdb_3_gets_no_mark_or_receipt_at_a_used_time(scripted):
    database, sent = scripted(EMPTY, EMPTY, *[STORED] * 600, version="3.10.1")
    database.inspect("w", BEGINNING, ())
    for number in range(0, 600, 2):
        database.write_mark("w", Mark(number, 2, 3))
        database.write([], Receipt("w", number + 1))
    times = {int(line.split()[-1]) for line in sent[2:]}
    assert len(times) == 600 and min(times) > 10 * PERIOD_NS - 10**9


@pytest.mark.parametrize(
    ("keys", "status_of_v3", "paths"),
    [
        ({}, 204, ["/api/v3/write_lp"] * 2),
        ({"org": "acme"}, 204, ["/api/v3/write_lp"] * 2),
        ({"api": 2}, 204, ["/api/v2/write"] * 2),
        ({"retention_policy": "day"}, 204, ["/write"] * 2),
        ({}, 404, ["/api/v3/write_lp", "/write", "/write"]),
    ],
)
def test_influxdb_3_gets_its_own_api_unless_another_is_needed(scripted, monkeypatch, keys, status_of_v3, paths):
    def post(_, path, body):
        used.append(path.partition("?")[0])
        return Answer(status_of_v3 if "v3" in path else 204, b"", {})

    used = []
    database, _ = scripted(EMPTY, EMPTY, version="3.10.1", **keys)
    monkeypatch.setattr(Http, "post", post)
    database.inspect("w", BEGINNING, ())
    database.write([POINT])
    database.write([POINT])
    assert used == paths
