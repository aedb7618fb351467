"""``forebay consume``: run a Python consumer."""

import asyncio
import importlib
import json
import logging
import os
import sys
from dataclasses import asdict
from typing import Annotated

import typer
lazy from prometheus_client import start_http_server

from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import say
from gateway.common.errors import reraised
lazy from gateway.consumer.app import Consumer, DeclarationError, HandlerError, JournalError, RefusedError
lazy from gateway.consumer.declaration import subscriptions
lazy from gateway.consumer.logs import JsonLines, TextLines

_FORMS = ("text", "json")


def consume(
    program: Annotated[str, typer.Argument(metavar="MODULE:APP", help="Python module and the name of its Consumer.")],
    log: Annotated[str, typer.Option(metavar="text|json", help="Log format.")] = "text",
    metrics: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=65535,
            help="Serve Prometheus metrics on this port of 127.0.0.1.",
        ),
    ] = None,
    check: Annotated[bool, typer.Option("--check", help="Validate the consumer without running it.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print the final counts as JSON.")] = False,
) -> None:
    """Run a Python consumer.

    MODULE is looked up in the working directory first. On SIGINT or SIGTERM, running handlers finish before exit.
    """
    if log not in _FORMS:
        raise UsageError(f'--log "{log}": expected text or json')
    with reraised(DeclarationError, as_=UsageError, about=program):
        app = _load(program)
        wanted = subscriptions(app.registrations, app.version)
    if check:
        for subscription in wanted:
            names = [registration.name for registration in subscription.registrations]
            line = f"{subscription.wire_filter} (QoS {subscription.qos}): {', '.join(names)}"
            say(as_json, line, filter=subscription.wire_filter, qos=subscription.qos, handlers=names)
        return
    _log_to_stderr(log)
    if metrics is not None:
        _serve(app, metrics, program)
    try:
        asyncio.run(app.run())
    except (DeclarationError, JournalError) as error:
        raise UsageError(f"{program}: {error}") from None
    except (HandlerError, RefusedError) as error:
        typer.echo(f"forebay: {program}: {error}", err=True)
        raise typer.Exit(1) from None
    finally:
        if as_json:
            typer.echo(json.dumps(asdict(app.stats)))


def _load(program: str) -> Consumer:
    """Import MODULE:APP. Raises UsageError, DeclarationError."""
    module, colon, name = program.partition(":")
    if not module or not colon or not name:
        raise UsageError(f'"{program}": expected MODULE:APP, such as presses:app')
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())
    try:
        imported = importlib.import_module(module)
    except ModuleNotFoundError as error:
        raise UsageError(f'"{program}": {error}') from None
    except DeclarationError:
        raise
    except Exception as error:
        raise UsageError(f'"{program}": the module cannot be imported: {type(error).__name__}: {error}') from None
    found = getattr(imported, name, None)
    if found is None:
        raise UsageError(f'"{program}": the module has no {name}')
    if not isinstance(found, Consumer):
        raise UsageError(f'"{program}": expected a Consumer, found {type(found).__name__}')
    return found


def _log_to_stderr(form: str) -> None:
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonLines() if form == "json" else TextLines())
    logger = logging.getLogger("forebay")
    logger.addHandler(handler)
    logger.setLevel(logging.INFO)


def _serve(app: Consumer, port: int, program: str) -> None:
    try:
        app.metrics()
        start_http_server(port, "127.0.0.1")
    except ImportError:
        raise UsageError(f"--metrics {port}: expected prometheus_client to be installed") from None
    except OSError as error:
        raise UsageError(f"--metrics {port}: {error.strerror or error}") from None
