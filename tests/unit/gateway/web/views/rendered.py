"""What a template makes of a view's values."""

import re

from gateway.web.render import Pages


def text_of(template: str, values: dict) -> str:
    """Return the words of the page without its markup."""
    return " ".join(re.sub(r"<[^>]*>", " ", Pages().fragment(template, values)).split())
