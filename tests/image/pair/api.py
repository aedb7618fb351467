"""The management API of the gateway at one address, with one token and one CA, whichever box answers."""

import base64
import json
import ssl
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from urllib.parse import urlencode

from tests.image.pair.cards import ADMIN, PASSWORD
from tests.image.pair.progress import STEP_S, wait_until


class Api:
    def __init__(self, address, ca):
        self.address, self.ca = address, ca
        self.tls = ssl.create_default_context(cadata=ca)
        self._error = None
        self._authorization = "Basic " + base64.b64encode(f"{ADMIN}:{PASSWORD}".encode()).decode()
        self.token = self.call("POST", "/login")["token"]
        self._authorization = f"Bearer {self.token}"

    def call(self, method, path, **arguments):
        """Return an operation's result, waiting for a gateway that is still starting."""

        def attempt():
            return self._attempt(method, path, arguments)

        answer = attempt() or wait_until(f"{path} answers", attempt, every_s=5, explain=lambda: self._error)
        return answer["result"]

    def _attempt(self, method, path, arguments):
        headers = {"Authorization": self._authorization, "Content-Type": "application/json"}
        try:
            with closing(HTTPSConnection(self.address, 8443, timeout=STEP_S, context=self.tls)) as connection:
                if method == "POST":
                    connection.request(method, f"/api/v1{path}", json.dumps(arguments), headers)
                else:
                    connection.request(method, f"/api/v1{path}?{urlencode(arguments)}", headers=headers)
                response = connection.getresponse()
                body = response.read()
        except (OSError, HTTPException) as error:
            self._error = error
            return None
        if response.status == HTTPStatus.SERVICE_UNAVAILABLE:
            self._error = body
            return None
        assert response.status == HTTPStatus.OK, (path, response.status, body)
        return json.loads(body)

    def alarms(self):
        return {row["alarm"] for row in self.call("GET", "/alarms")["active"]}

    def expect_alarm(self, name):
        wait_until(f"the alarm {name} is active", lambda: name in self.alarms(), every_s=5, explain=self.alarms)

    def expect_no_alarm(self, name):
        wait_until(f"the alarm {name} has ended", lambda: name not in self.alarms(), every_s=5)
