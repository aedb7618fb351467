"""Options and error handling shared by the MQTT client commands."""

import asyncio
import ssl
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Annotated, NamedTuple, final

import typer

from gateway.broker.net.tls import TlsError, trusting
from gateway.broker.net.tls_files import TlsFileError, load_trust
from gateway.cli.common.options import PasswordFileOption, UsageError, read_password
from gateway.cli.common.remote import Remote
from gateway.cli.common.target import chosen_remote
from gateway.cli.common.terminal import print_error
from gateway.client import Client, LostError, RefusedError
from gateway.common.base.limits import NEVER
from gateway.common.settings.kinds import Duration
from gateway.common.util.hostname import is_host


def _host(text: str) -> str:
    if not is_host(text):
        raise UsageError(f"--host {text}: expected a name or an address")
    return text


RetryOption = Annotated[
    float, typer.Option("--retry", min=0, help="Seconds to keep reconnecting after a lost connection.")
]


@final
class BrokerOptions(NamedTuple):
    """Where an MQTT client command connects, and as whom."""

    host: Annotated[str, typer.Option("--host", "-h", help="Broker host name or address.", callback=_host)] = (
        "127.0.0.1"
    )
    port: Annotated[int, typer.Option("--port", "-p", min=1, max=65535)] = 1883
    user: Annotated[str | None, typer.Option("--user", "-u", help="User name.")] = None
    password_file: PasswordFileOption = None
    tls_ca: Annotated[Path | None, typer.Option(help="Use TLS, and trust the CA in this PEM file.")] = None

    def client_factory(self) -> Callable[..., Client]:
        """Read the password and the CA, and return Client with them and the address filled in. Raises UsageError."""
        password = password_of(self.user, self.password_file)
        return partial(Client, self.host, self.port, username=self.user, password=password, tls=tls_with(self.tls_ca))


def expiry_seconds(expiry: str) -> int:
    span = Duration(1, words={"never": NEVER})
    try:
        return span.parse(expiry)
    except ValueError:
        raise UsageError(f'--expiry "{expiry}": expected {span.allowed}') from None


def password_of(user: str | None, file: Path | None) -> bytes | None:
    """Read the user's password; return None without a user. Raises UsageError."""
    if user is None:
        if file is not None:
            raise UsageError("--password-file: expected --user too")
        return None
    return read_password(file, f"Password for {user}")


class _LoginContext(ssl.SSLContext):
    """Verifies a gateway by the name in its saved login, which can differ from its address."""

    remote: Remote

    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        name = self.remote.server_name if server_hostname == self.remote.host else server_hostname
        return super().wrap_bio(incoming, outgoing, server_side, name, session)


def tls_with(ca: Path | None) -> ssl.SSLContext | None:
    """Return a TLS context that trusts the CA, or None without one. Raises UsageError."""
    if ca is None:
        return None
    try:
        context, remote = trusting(ca), chosen_remote()
        if remote is None or not remote.server_name or remote.ca != ca:
            return context
        named = _LoginContext(ssl.PROTOCOL_TLS_CLIENT)
        named.remote, named.verify_flags = remote, context.verify_flags
        load_trust(named, ca)
        return named
    except TlsError as error:
        reason = error.reason if isinstance(error, TlsFileError) else str(error)
        raise UsageError(f"{ca}: cannot be used as a CA: {reason}") from None


def run_client(work: Coroutine[object, object, None]) -> None:
    """Run a client command. Exit 0 on Ctrl-C, 3 on a lost connection and 1 on a rejection."""
    try:
        asyncio.run(work)
    except KeyboardInterrupt:
        raise typer.Exit(0) from None
    except LostError as error:
        print_error(str(error))
        raise typer.Exit(3) from None
    except RefusedError as error:
        print_error(str(error))
        raise typer.Exit(1) from None


async def while_open(link: Client, work: Coroutine[object, object, None], retry_s: float) -> None:
    """Run ``work``, reconnecting whenever the connection is lost. Raises the error that ends it early."""

    async def hold() -> None:
        while True:
            await link.lost.wait()
            print_error(f"{link.lost_reason()}; trying again")
            await link.reopen(retry_s)

    tasks = [asyncio.ensure_future(work), asyncio.ensure_future(hold())]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
