"""Renew the gateway's own certificate while the broker runs, and report when the configured certificates expire."""

import asyncio
import contextlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, cast, final

from gateway.broker.features.source_port import SourcePort
from gateway.common.auth import renewal, token_expiry, trust
from gateway.common.auth.ca import Issued
from gateway.common.auth.certificates import WARN_S, read_chain
from gateway.common.auth.client_certificates import certificate_ends, issued_in
from gateway.common.installation import facts, pair
from gateway.common.settings.table import Settings
from gateway.common.status.process import CertificateFile, CertificateRow
from gateway.common.system.addresses import addresses
from gateway.common.system.clock import ntp_synchronised
from gateway.common.util.log import Log
from gateway.common.util.threads import in_thread

CHECK_S: Final = 5.0  # short, because a DHCP address arrives after the start
RETRY_S: Final = 3600.0  # after a failed renewal
_HOSTNAME: Final = Path("/etc/hostname")  # the sandbox keeps the kernel's host name as it was at the start
_EXPIRED: Final = "certificate has expired"  # as OpenSSL says it
_RENEW_S: Final = 300  # time limit of the process that renews the certificate


def own_names() -> list[str]:
    """Return the host names and addresses for a flashed gateway's certificate. On other installations the owner chooses
    them, so none are returned.
    """
    if not facts.PATH.exists():
        return []
    hosts = [address.ip for address in addresses()]
    if status := pair.read_status():
        hosts += status["addresses"]  # ``addresses`` finds only the first of each port
        if other := status["other"]["hostname"]:  # or else every switch would renew the certificate
            hosts += renewal.machine_names(other, ())
    return renewal.machine_names(_HOSTNAME.read_text().strip(), hosts)


@final
class CertificateWatch:
    """Renews the gateway's certificate and watches for expiry. Files are read in a thread, since the disk may hang."""

    def __init__(self, settings: Callable[[], Settings], log: Log, names: Callable[[], list[str]] = own_names) -> None:
        self._settings = settings
        self._log = log
        self._names = names
        self._rows: list[CertificateFile] = []
        self._issued: Sequence[Issued] = ()  # to clients
        self._error = ""  # of the last renewal
        self._retry_at = 0.0
        self._logged: set[str] = set()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = asyncio.get_running_loop().create_task(self._run())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def report(self) -> list[CertificateRow]:
        now = time.time_ns() // 1_000_000_000
        return [cast(CertificateRow, {**row, "expires_in_s": row["not_after"] - now}) for row in self._rows]

    def of_clients(self, port: SourcePort, now_ms: int) -> list[CertificateRow]:
        """Return the certificates of clients that expire within a month. An expired one counts for another month, and
        for as long as its address is refused for it.
        """
        if self._settings().tls_client_ca is None:
            return []
        now, presented = time.time_ns() // 1_000_000_000, port.publishers.certificates
        refused = {row["host"] for row in port.recent_refusals(now_ms) if row["why"].endswith(_EXPIRED)}
        in_use = {user: certificate.not_after for user, certificate in presented.items()}
        rows: list[CertificateRow] = []
        for user, end in certificate_ends(self._issued, in_use, port.removed_users()).items():
            is_refused = bool(refused)  # a client that has never connected may have any address
            if user in presented:
                is_refused = presented[user].host in refused
            if abs(end - now) < WARN_S or (end < now and is_refused):
                row = _row(f"client.{user}", "", trust.Trust(end))
                rows.append({**row, "expires_in_s": end - now, "user": user})
        return rows

    async def check(self) -> None:
        settings = self._settings()
        if not (any(_configured(settings)) or trust.remote_authorities(settings) or token_expiry.secrets_of(settings)):
            self._rows = []
            return
        folder, path = settings.data_dir / "ca", settings.tls_cert
        self._issued = await in_thread(lambda: issued_in(folder)) if settings.tls_client_ca else ()
        names = await in_thread(lambda: None if path is None else self._due(folder, path))
        if names is None:
            self._error = ""
        elif time.monotonic() >= self._retry_at:
            self._rows = await in_thread(lambda: list(self._read(settings)))  # a renewal can take minutes
            self._error = await _renew(folder, str(path), names)
            self._retry_at = time.monotonic() + RETRY_S if self._error else 0.0
            if self._error:
                self._log.error(f"the gateway's certificate cannot be renewed: {self._error}")
            else:
                self._log.info("the gateway's certificate was renewed")
        self._rows = await in_thread(lambda: list(self._read(settings)))
        problems = {f"{row['name']}: {row['problem']}" for row in self._rows if row["problem"]}
        for problem in sorted(problems - self._logged):
            self._log.error(problem)
        self._logged = problems

    async def _run(self) -> None:
        while True:
            try:
                await self.check()
            except OSError as error:
                self._log.noise("certificates", f"certificates cannot be checked: {error}")
            await asyncio.sleep(CHECK_S)

    def _due(self, folder: Path, path: Path) -> list[str] | None:
        names = self._names()
        return names if renewal.is_due(folder, path, names, time.time_ns() // 1_000_000, ntp_synchronised()) else None

    def _read(self, settings: Settings) -> Iterator[CertificateFile]:
        for name, path in _configured(settings):
            if chain := read_chain(path):
                own = name == "tls.cert" and renewal.is_own(settings.data_dir / "ca", path, time.time_ns() // 1_000_000)
                not_after = min(certificate.not_after for certificate in chain)
                yield _row(name, path, trust.Trust(not_after), own, self._error if own else "")
            else:  # the certificate that was loaded is still in use
                yield from (row for row in self._rows if row["name"] == name)
        for name, path, state in trust.of_settings(settings, time.time_ns() // 1_000_000_000):
            yield _row(name, path, state)
        for name, state in token_expiry.of_settings(settings):
            yield _row(name, "", state)


def _row(name: str, path: Path | str, state: trust.Trust, renews: bool = False, error: str = "") -> CertificateFile:
    return {
        "name": name,
        "file": str(path),
        "renews": renews,
        "error": error,
        "not_after": state.not_after,
        "warn_s": state.warn_s,
        "problem": state.problem,
        "admits": state.admits,
    }


def _configured(settings: Settings) -> Iterator[tuple[str, Path]]:
    """Yield the certificates that this gateway presents."""
    if settings.tls_cert is not None:
        yield "tls.cert", settings.tls_cert
    for uplink in settings.uplink:
        if uplink.cert is not None:
            yield f"uplink.{uplink.name}.cert", uplink.cert
    for row in settings.input:
        if row.user_certificate is not None:
            yield f"input.{row.name}.user_certificate", row.user_certificate
    if settings.syslog_server and settings.syslog_cert is not None:
        yield "syslog.cert", settings.syslog_cert
    if settings.application_log_engine != "sqlite" and settings.application_log_engine_cert is not None:
        yield "application_log.engine_cert", settings.application_log_engine_cert


async def _renew(folder: Path, path: str, names: list[str]) -> str:
    """Run the certificate renewal in a subprocess. Return the error text, or ""."""
    command = [sys.executable, "-P", "-m", renewal.__name__, str(folder), path, *names]
    process = await asyncio.create_subprocess_exec(*command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)
    try:
        _, output = await asyncio.wait_for(process.communicate(), _RENEW_S)
    except TimeoutError:
        return f"no result within {_RENEW_S} s"
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
    lines = output.decode(errors="replace").strip().splitlines() or [f"exit status {process.returncode}"]
    return lines[-1] if process.returncode else ""
