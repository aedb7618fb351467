"""A mock of InfluxDB 3 Core, written after the source of 3.10. It has never been compared with a real server.

- Only ``/ping`` names the version (``ping`` in influxdb3_server/src/http.rs).
- A table has at most 500 columns. ``/api/v3/write_lp`` stores the other lines, and lists the refused ones with the
  status 422 (``PartialLpWrite`` there). The older APIs store nothing then (``WriteParams`` in influxdb3_types).
- Either version of an overwritten point may stay. The mock always keeps the older one.

A real InfluxDB 1 keeps the points and answers the queries. Names and texts must not contain a space, comma or ``=``.
"""

import copy
import gzip
import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

COLUMNS_MAX = 500
TOO_WIDE = f"Update to schema would exceed number of columns per table limit of {COLUMNS_MAX} columns"
OWN_API = "/api/v3/write_lp"
_KEY = re.compile(rb"[, ]([^,= ]+)=")


class Influx3Mock(ThreadingHTTPServer):
    def __init__(self, store):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.store, self.overwrites = store, 0
        self._columns, self._first_lines, self._lock = {}, {}, threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def answer(self, url, body):
        if url.path == "/ping":
            return 200, b'{"version":"3.10.0"}'
        if url.path == "/query":
            return self.store.request("/query", **dict(parse_qsl(url.query)))
        if not body:
            return 400, b"incoming write was empty"
        with self._lock:
            return self._write(url.path, body.splitlines())

    def _write(self, path, lines):
        columns, accepted, refused = copy.deepcopy(self._columns), [], []
        for number, line in enumerate(lines, 1):
            known = columns.setdefault(line.partition(b",")[0], {b"time"})
            new = set(_KEY.findall(line)) - known
            if len(known) + len(new) <= COLUMNS_MAX:
                known |= new
                accepted.append(line)
            else:
                refused.append({"error_message": TOO_WIDE, "line_number": number})
        if refused and path != OWN_API:
            return 400, json.dumps({"error": "line protocol parsing error", "data": refused[0]}).encode()
        self._columns = columns
        self.store.write(b"\n".join(map(self._first_version_of, accepted)).decode())
        if refused:
            return 422, json.dumps({"error": "partial write of line protocol occurred", "data": refused}).encode()
        return 204, b""

    def _first_version_of(self, line):
        series, _, time = line.split()
        first = self._first_lines.setdefault((series, time, *_KEY.findall(line)), line)
        self.overwrites += first != line and not line.startswith(b"forebay_gaps,")  # the manual names that limit
        return first


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        try:
            status, answer = self.server.answer(urlsplit(self.path), body)
        except OSError:  # the store is down
            return
        self.send_response(status)
        self.send_header("Content-Length", str(len(answer)))
        if self.path == "/ping":
            self.send_header("X-Influxdb-Build", "Core")
            self.send_header("X-Influxdb-Version", "3.10.0")
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_POST

    def log_message(self, *_):
        pass
