"""Provide the in-process ``forebay`` command."""

from tests.unit.gateway.cli.conftest import forebay as forebay
