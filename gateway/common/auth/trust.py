"""Check whether CA files and revocation lists allow any client to authenticate.

OpenSSL loads these files without error even if they would reject every client.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple
lazy import tempfile  # 0.5 MB with shutil, and the broker does not call this

lazy from cryptography.x509 import load_der_x509_certificate as load

from gateway.common.auth.certificates import WARN_S, day, read_chain
from gateway.common.settings.table import Settings
from gateway.common.util import certificate_files
from gateway.common.util.pem import Bundle, Certificate, PemError, RevocationList

WARN_SHARE: Final = 8  # a list that is reissued every few days must not warn all the time


class Trust(NamedTuple):
    """The validity of a CA or CRL file.

    ``not_after`` is in UTC seconds; a warning is due ``warn_s`` before that time.
    """

    not_after: int
    warn_s: int = WARN_S
    problem: str = ""
    admits: bool = True  # False if the problem locks out every peer


def of_settings(settings: Settings, now_s: int) -> Iterator[tuple[str, Path, Trust]]:
    """Examine the CA and CRL files in use, and return the results by setting name. Unreadable files are left out."""
    ca, crl = settings.tls_client_ca, settings.tls_crl
    if ca is not None and settings.tls_cert is not None:
        if state := _of_authorities(ca, now_s, needs_root=True):
            yield "tls.client_ca", ca, state
        if crl is not None and (state := _of_revocations(crl, ca, now_s)):
            yield "tls.crl", crl, state
    for name, path in remote_authorities(settings).items():
        if state := _of_authorities(path, now_s, needs_root=False):
            yield name, path, state


def remote_authorities(settings: Settings) -> dict[str, Path]:
    """Return the CA files with which the gateway verifies servers, by setting name."""
    files = {f"uplink.{row.name}.ca": row.ca for row in settings.uplink if not row.insecure}
    files |= {f"output.{row.name}.ca": row.ca for row in settings.output}
    files["alarms.webhook_ca"] = settings.alarms_webhook_ca
    files["alarms.smtp_ca"] = settings.alarms_smtp_ca
    if settings.syslog_server:
        files["syslog.ca"] = settings.syslog_ca
    if settings.application_log_engine != "sqlite":
        files["application_log.engine_ca"] = settings.application_log_engine_ca
    return {name: path for name, path in files.items() if path is not None}


def lockout(key: str, path: Path, now_s: int, *, trusts_clock: bool) -> str:
    """Return why the file, as ``tls.client_ca`` or ``tls.crl``, would reject every client, or "".

    An untrusted clock may be behind, as at a boot without a battery, so a file that is not valid yet is accepted.
    """
    content = _read(path) or Bundle()
    starts = [one.not_before for one in content.certificates] + [one.not_before for one in content.crls]
    times = [now_s, *(start for start in starts if start > now_s and not trusts_clock)]
    states = [
        _of_revocations(path, path, at) if key == "tls.crl" else _of_authorities(path, at, needs_root=True)
        for at in times
    ]
    if states[0] is None or any(state and state.admits for state in states):
        return ""
    return f"no certificate can be accepted: {states[0].problem}"


def lockout_by(key: str, content: bytes, now_s: int, *, trusts_clock: bool) -> str:
    """Like ``lockout``, but check new content before it replaces the file."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "file"
        path.write_bytes(content)
        if key == "tls.crl" and not (_read(path) or Bundle()).crls:
            return "the file contains no revocation list"
        return lockout(key, path, now_s, trusts_clock=trusts_clock).replace(str(path), "the file")


def lacks_root(path: Path, now_s: int) -> bool:
    """Return whether a readable file has an unexpired certificate that does not chain to an unexpired root in it."""
    current = {certificate for certificate in read_chain(path) if certificate.not_after > now_s}
    chained = [certificate for certificate in current if certificate.issuer == certificate.subject]
    for issuer in chained:  # the list grows
        named = [certificate for certificate in current if certificate.issuer == issuer.subject]
        chained += [one for one in named if one not in chained and _is_signed_by(one.der, issuer.der)]
    return len(chained) < len(current)


def _is_signed_by(certificate: bytes, issuer: bytes) -> bool:
    """Tell whether the issuer signed the certificate. Also False if that cannot be verified."""
    try:
        load(certificate).verify_directly_issued_by(load(issuer))
    except Exception:  # its exception classes are missing if the library is
        return False
    return True


def _of_authorities(path: Path, now_s: int, *, needs_root: bool) -> Trust | None:
    """Examine a CA file, which is valid as long as any of its trust anchors is. None if it cannot be read."""
    if (content := _read(path)) is None:
        return None
    certificates = content.certificates
    anchors = [
        certificate for certificate in certificates if certificate.issuer == certificate.subject or not needs_root
    ]
    if not certificates:
        return Trust(0, problem=f"{path} contains no CA certificate", admits=False)
    if not anchors:
        problem = f"{path} contains no root CA: add the self-signed certificate at the top of the chain"
        return Trust(max(certificate.not_after for certificate in certificates), problem=problem, admits=False)
    problem = _invalid(anchors, now_s, f"the CA certificate in {path}")
    return Trust(max(anchor.not_after for anchor in anchors), problem=problem, admits=not problem)


def _of_revocations(path: Path, authorities: Path, now_s: int) -> Trust | None:
    """Examine a file's revocation lists; return None if it has none. A client is refused unless its issuer has a
    current list.
    """
    by_issuer: dict[str, list[RevocationList]] = {}
    for crl in (_read(path) or Bundle()).crls:
        by_issuer.setdefault(crl.issuer, []).append(crl)
    if not by_issuer:
        return None
    first = min((max(lists, key=_end) for lists in by_issuer.values()), key=_end)
    warn_s = min(WARN_S, (first.not_after - first.not_before) // WARN_SHARE)
    what = f"{'the' if len(by_issuer) == 1 else 'a'} revocation list in {path}"
    problems = [_invalid(lists, now_s, what) for lists in by_issuer.values()]
    problem = next(filter(None, problems), "")
    certificates = read_chain(authorities)
    # Only a warning, since clients may send the certificate of an intermediate CA themselves.
    if not problem and certificates and not any(certificate.subject in by_issuer for certificate in certificates):
        problem = f"no revocation list in {path} is from a CA in {authorities}, so that CA's clients are refused"
    return Trust(first.not_after, warn_s, problem, admits=not all(problems))


def _end(signed: Certificate | RevocationList) -> int:
    return signed.not_after


def _invalid(alternatives: Sequence[Certificate | RevocationList], now_s: int, what: str) -> str:
    if any(chain.not_before <= now_s < chain.not_after for chain in alternatives):
        return ""
    latest = max(alternatives, key=_end)
    if latest.not_after <= now_s:
        return f"{what} expired on {day(latest.not_after)}"
    return f"{what} is not valid before {day(latest.not_before)}; is the clock right?"


def _read(path: Path) -> Bundle | None:
    try:
        return certificate_files.read(path) if path.is_file() else None
    except OSError, PemError:
        return None
