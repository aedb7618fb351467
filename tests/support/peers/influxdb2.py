"""A real InfluxDB 2, with the bucket ``plant`` of the organisation ``acme``. The first use builds it."""

import contextlib
import json
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlencode

from tests.support.peers import influxdb2_build
from tests.support.peers.databases import PASSWORD, WAIT_S, Influx

ORG, ADMIN_TOKEN = "acme", "admin-token"


class Influx2(Influx):
    program = influxdb2_build.PROGRAM
    stored_in = ("data",)

    @classmethod
    def why_missing(cls):
        return influxdb2_build.build()

    def command(self):
        files = ["--bolt-path=data/influxd.bolt", f"--engine-path={self.folder}/data/engine"]
        return [self.program, *files, f"--http-bind-address=127.0.0.1:{self.port}", "--reporting-disabled"]

    def create(self):
        self.start()
        made = self.api("POST", "setup", username="admin", password=PASSWORD, org=ORG, bucket="a", token=ADMIN_TOKEN)
        self.org_id = made["org"]["id"]

    def reset(self):
        self.has_fields = False
        for bucket in self.api("GET", "buckets")["buckets"]:
            if bucket["type"] == "user":
                self.api("DELETE", f"buckets/{bucket['id']}")
        self.bucket_id = self.add_bucket("plant")
        self.authorization = self.authorize(self.bucket_id)
        (self.folder / "token").write_text(self.authorization["token"])
        self.login = f"--org {ORG} --token-file {self.folder}/token"

    def add_bucket(self, name, retention_s=0):
        rules = [{"type": "expire", "everySeconds": retention_s}]
        return self.api("POST", "buckets", orgID=self.org_id, name=name, retentionRules=rules)["id"]

    def authorize(self, bucket_id, actions=("read", "write")):
        """Make a token for one bucket."""
        bucket = {"type": "buckets", "id": bucket_id, "orgID": self.org_id}
        permissions = [{"action": action, "resource": bucket} for action in actions]
        return self.api("POST", "authorizations", orgID=self.org_id, permissions=permissions)

    def set_password(self, password):
        """A token cannot be changed, so any other password than the first disables it."""
        status = "active" if password == PASSWORD else "inactive"
        self.api("PATCH", f"authorizations/{self.authorization['id']}", status=status)

    def api(self, method, path, **document):
        status, body = self.request(f"/api/v2/{path}", json.dumps(document).encode() if document else b"", method)
        assert status < 300, body
        return json.loads(body) if body else None

    def request(self, path, body=b"", method="POST", **parameters):
        with contextlib.closing(HTTPConnection("127.0.0.1", self.port, timeout=WAIT_S)) as link:
            link.request(method, f"{path}?{urlencode(parameters)}", body, {"Authorization": f"Token {ADMIN_TOKEN}"})
            response = link.getresponse()
            return response.status, response.read()

    def answers(self):
        with contextlib.suppress(OSError, HTTPException):
            return self.request("/api/v2/setup", method="GET")[0] == 200
        return False
