"""A visitor of the web UI without a browser: it keeps its cookie, and submits forms as they are preset."""

import urllib.parse
from html.parser import HTMLParser

from tests.support.process.status_page import Page


class Seen(HTMLParser):
    """A page: its text, its elements, and the fields of its last form as a browser would send them."""

    def __init__(self, status, html, location=""):
        super().__init__()
        self.status, self.html, self.location = status, html, location
        self.confirmation = None  # the value of the button that answers a question
        self.fields, self.buttons, self.links = {}, {}, []
        self.action = self.invalid = None
        self.text = self.fault = self.printed = ""
        self._in_main, self._open, self._select = False, ("", {}), None
        self._button = [None, ""]  # its value and its text
        self.feed(html)

    def handle_starttag(self, tag, attributes):
        given = dict(attributes)
        self._open, name = (tag, given), given.get("name")
        self._in_main |= tag == "main"
        if not self._in_main:
            return
        if "aria-invalid" in given:
            self.invalid = name
        if tag == "form":
            self.fields, self.action = {}, given.get("action")
        elif tag == "button":
            self._button = [given.get("value"), ""]
            if name == "confirmed":
                self.confirmation = given["value"]
        elif tag == "a":
            self.links.append(given["href"])
        elif tag == "select":
            self._select = name
        elif tag == "option" and (self._select not in self.fields or "selected" in given):
            self.fields[self._select] = given.get("value")
        elif tag == "input" and given.get("type") == "checkbox":
            self.fields[name] = given.get("value", "on") if "checked" in given else None
        elif tag in ("input", "textarea") and name and "disabled" not in given:
            self.fields[name] = given.get("value") or ""

    def handle_endtag(self, tag):
        self._open = ("", {})
        self._in_main &= tag != "main"
        if tag == "button":
            self.buttons[self._button[1]] = self._button[0]

    def handle_data(self, data):
        tag, given = self._open
        self._button[1] += data
        if self._in_main:
            self.text += data + " "
        if tag == "textarea":
            self.fields[given["name"]] = data.replace("\n", "\r\n")
        elif tag == "option" and self.fields[self._select] is None:
            self.fields[self._select] = data
        elif tag == "pre":
            self.printed = data
        elif given.get("role") == "alert":
            self.fault = data


class WebUser:
    def __init__(self, page: Page, user: str, password: str) -> None:
        self._page = Page(page.port, page.tls)
        form = self.get("/login")
        assert self.post(form.action, form.fields | {"user": user, "password": password}).status == 303

    @property
    def cookie(self):
        return self._page.cookie

    def get(self, path):
        return self._ask("GET", path, None)

    def submit(self, path, typed=None, page=None):
        """Open a form, unless ``page`` has it, type into it and send it. None unticks a box.

        A question is answered with yes. After a save, the result is the page on which the browser ends.
        """
        page = page or self.get(path)
        assert page.action and (typed or {}).keys() <= {*page.fields, "preview"}, page.text
        seen = self.post(page.action, page.fields | (typed or {}))
        if seen.confirmation:
            seen = self.post(seen.action, seen.fields | {"confirmed": seen.confirmation})
        return self.get(seen.location) if seen.status == 303 else seen

    def post(self, path, fields):
        return self._ask("POST", path, urllib.parse.urlencode({k: v for k, v in fields.items() if v is not None}))

    def _ask(self, method, path, body):
        answer = self._page.ask(method, path, body)
        return Seen(answer.status, answer.text, answer.headers.get("location", ""))
