"""Check whether CA files and revocation lists allow any client to authenticate.

OpenSSL loads these files without error even if they would reject every client.
"""

import functools
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.auth.certificates import WARN_S, day, seconds
from gateway.common.settings.table import Settings
from gateway.common.util import der, pem

NEVER: Final = 253_402_300_799  # the latest time in X.509
WARN_SHARE: Final = 8  # a list that is reissued every few days must not warn all the time
_FILES_CACHED: Final = 64


class Trust(NamedTuple):
    """The validity of a CA or CRL file.

    ``not_after`` is in UTC seconds; a warning is due ``warn_s`` before that time.
    """

    not_after: int
    warn_s: int = WARN_S
    problem: str = ""
    admits: bool = True  # False if the problem locks out every peer


class _Signed(NamedTuple):
    """A parsed certificate or revocation list. A revocation list has no subject."""

    issuer: bytes
    subject: bytes
    start: int
    end: int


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
    certificates, lists = _read(path) or ((), ())
    times = [now_s, *(signed.start for signed in (*certificates, *lists) if signed.start > now_s and not trusts_clock)]
    states = [
        _of_revocations(path, path, at) if key == "tls.crl" else _of_authorities(path, at, needs_root=True)
        for at in times
    ]
    if states[0] is None or any(state and state.admits for state in states):
        return ""
    return f"no certificate can be accepted: {states[0].problem}"


def lockout_by(key: str, content: bytes, now_s: int, *, trusts_clock: bool) -> str:
    """Like ``lockout``, but check new content before it replaces the file."""
    import tempfile  # 0.5 MB with shutil, and the broker does not call this

    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "file"
        path.write_bytes(content)
        if key == "tls.crl" and not (_read(path) or ((), ()))[1]:
            return "the file contains no revocation list"
        return lockout(key, path, now_s, trusts_clock=trusts_clock).replace(str(path), "the file")


def lacks_root(path: Path, now_s: int) -> bool:
    """Return whether a readable file has an unexpired certificate that does not chain to an unexpired root in it."""
    try:
        encoded = pem.read(path).certificates if path.is_file() else []
        current = {certificate: signed for certificate in encoded if (signed := _certificate(certificate)).end > now_s}
    except (OSError, ValueError, IndexError):
        return False
    chained = [certificate for certificate, signed in current.items() if signed.issuer == signed.subject]
    for issuer in chained:  # the list grows
        named = [
            certificate
            for certificate in current
            if current[certificate].issuer == current[issuer].subject and certificate not in chained
        ]
        chained += [certificate for certificate in named if _is_signed_by(certificate, issuer)]
    return len(chained) < len(current)


def _is_signed_by(certificate: bytes, issuer: bytes) -> bool:
    """Tell whether the issuer signed the certificate. Also False if that cannot be verified."""
    try:
        from cryptography.x509 import load_der_x509_certificate as load

        load(certificate).verify_directly_issued_by(load(issuer))
    except Exception:  # its exception classes are missing if the library is
        return False
    return True


def _of_authorities(path: Path, now_s: int, *, needs_root: bool) -> Trust | None:
    """Examine a CA file, which is valid as long as any of its trust anchors is. None if it cannot be read."""
    if (content := _read(path)) is None:
        return None
    certificates = content[0]
    anchors = [
        certificate for certificate in certificates if certificate.issuer == certificate.subject or not needs_root
    ]
    if not certificates:
        return Trust(0, problem=f"{path} contains no CA certificate", admits=False)
    if not anchors:
        problem = f"{path} contains no root CA: add the self-signed certificate at the top of the chain"
        return Trust(max(certificate.end for certificate in certificates), problem=problem, admits=False)
    problem = _invalid(anchors, now_s, f"the CA certificate in {path}")
    return Trust(max(anchor.end for anchor in anchors), problem=problem, admits=not problem)


def _of_revocations(path: Path, authorities: Path, now_s: int) -> Trust | None:
    """Examine a file's revocation lists; return None if it has none. A client is refused unless its issuer has a
    current list.
    """
    by_issuer: dict[bytes, list[_Signed]] = {}
    for encoded_list in (_read(path) or ((), ()))[1]:
        by_issuer.setdefault(encoded_list.issuer, []).append(encoded_list)
    if not by_issuer:
        return None
    first = min((max(lists, key=_end) for lists in by_issuer.values()), key=_end)
    warn_s = min(WARN_S, (first.end - first.start) // WARN_SHARE)
    what = f"{'the' if len(by_issuer) == 1 else 'a'} revocation list in {path}"
    problems = [_invalid(lists, now_s, what) for lists in by_issuer.values()]
    problem = next(filter(None, problems), "")
    certificates = (_read(authorities) or ((), ()))[0]
    # Only a warning, since clients may send the certificate of an intermediate CA themselves.
    if not problem and certificates and not any(certificate.subject in by_issuer for certificate in certificates):
        problem = f"no revocation list in {path} is from a CA in {authorities}, so that CA's clients are refused"
    return Trust(first.end, warn_s, problem, admits=not all(problems))


def _end(signed: _Signed) -> int:
    return signed.end


def _invalid(alternatives: list[_Signed], now_s: int, what: str) -> str:
    if any(chain.start <= now_s < chain.end for chain in alternatives):
        return ""
    latest = max(alternatives, key=_end)
    if latest.end <= now_s:
        return f"{what} expired on {day(latest.end)}"
    return f"{what} is not valid before {day(latest.start)}; is the clock right?"


def _read(path: Path) -> tuple[tuple[_Signed, ...], tuple[_Signed, ...]] | None:
    """Return the certificates and the revocation lists of a file."""
    try:
        status = path.stat()
        return _parse(path, (status.st_ino, status.st_size, status.st_ctime_ns)) if path.is_file() else None
    except (OSError, ValueError, IndexError):
        return None


@functools.lru_cache(_FILES_CACHED)
def _parse(path: Path, _version: tuple[int, ...]) -> tuple[tuple[_Signed, ...], tuple[_Signed, ...]]:
    bundle = pem.read(path)
    return tuple(map(_certificate, bundle.certificates)), tuple(map(_revocations, bundle.crls))


def _certificate(encoded: bytes) -> _Signed:
    _, _, issuer, validity, subject, *_ = der.certificate_fields(encoded)
    start, end = map(seconds, der.elements(validity.content))
    return _Signed(_name(issuer), _name(subject), start, end)


def _revocations(encoded: bytes) -> _Signed:
    """Parse a revocation list, whose fields are an optional version, the algorithm, the issuer and one or two times
    (RFC 5280, 5.1).
    """
    fields = [field for field in der.elements(der.inside(encoded)[0].content) if field.tag != der.INTEGER]
    times = [seconds(field) for field in fields[2:4] if field.tag in der.TIMES]
    return _Signed(_name(fields[1]), b"", times[0], [*times, NEVER][1])


def _name(name: der.Element) -> bytes:
    """Reduce a distinguished name to its values, since equal names may differ in string type and case."""
    attributes = (element for part in der.elements(name.content) for element in der.elements(part.content))
    return b"\0".join(der.elements(attribute.content)[1].content.lower() for attribute in attributes)
