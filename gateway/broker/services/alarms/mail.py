"""Send a digest by e-mail. TLS is verified, and a server that does not offer it gets nothing, unless TLS is off."""

import re
import smtplib
import socket
from base64 import b64encode
from contextlib import closing, suppress
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import formatdate, make_msgid
from typing import Final

from gateway.broker.net.tls import TlsError, trusting
from gateway.broker.services.alarms.digest import Digest, one_line
from gateway.common.settings.groups.alarms import AlarmSettings, is_email, mail_server
from gateway.common.util.masking import MASK

TIMEOUT_S: Final = 20
_IMPLICIT_TLS_PORT: Final = 465
_PERMANENT: Final = 500  # a refusal with a lower code asks for another attempt
_TOO_LARGE: Final = 552
_DOMAIN: Final = re.compile(r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+")


class PartlyRefusedError(Exception):
    """The other recipients have the message, so only the ``deferred`` ones may get it again."""

    def __init__(self, refused: dict[str, tuple[int, bytes]]) -> None:
        for_good = {address: answer for address, answer in refused.items() if answer[0] >= _PERMANENT}
        super().__init__(_refusal(for_good) if for_good else "")
        self.deferred = [address for address in refused if address not in for_good]


class ContentRefusedError(Exception):
    """The server has accepted the sender and the recipients, but refuses this text for good."""


def send(settings: AlarmSettings, digest: Digest, only_to: str = "") -> str:
    """Block until the server has taken it. Return an error text or "". Raises the two errors above."""
    if not settings.alarms_smtp_server:
        return "alarms.smtp_server is not set"
    if settings.alarms_smtp_user and settings.alarms_smtp_tls == "off":
        return "a password is sent only over TLS: turn alarms.smtp_tls on, or remove alarms.smtp_user"
    try:
        refused = _submit(settings, _message(settings, digest), only_to)
    except smtplib.SMTPRecipientsRefused as error:
        return _refusal(error.recipients)
    except smtplib.SMTPAuthenticationError as error:
        return f"the mail server refuses the login: {error.smtp_code} {_without_password(error.smtp_error, settings)}"
    except smtplib.SMTPResponseException as error:
        answer = f"the mail server answers {error.smtp_code} {_text(error.smtp_error)}"
        if error.smtp_code == _TOO_LARGE or (
            isinstance(error, smtplib.SMTPDataError) and error.smtp_code >= _PERMANENT
        ):
            raise ContentRefusedError(answer) from error
        return answer
    except UnicodeError:
        return "the mail server's name, user and password must be ASCII"
    except (OSError, TlsError) as error:
        return f"{settings.alarms_smtp_server}: {error}"
    if refused:
        raise PartlyRefusedError(refused)
    return ""


def _message(settings: AlarmSettings, digest: Digest) -> EmailMessage:
    user = settings.alarms_smtp_user
    sender = settings.alarms_email_from or (user if is_email(user) else settings.alarms_email_to[0])
    message = EmailMessage(SMTP)
    message["From"] = sender
    message["To"] = ", ".join(settings.alarms_email_to)
    message["Subject"] = digest.subject().replace("=?", "= ?")  # an encoded word could hide a line break
    message["Date"] = formatdate()
    message["Message-ID"] = make_msgid(domain=sender.rpartition("@")[2])
    message["Auto-Submitted"] = "auto-generated"
    message.set_content("\n\n".join(digest.paragraphs()), cte="quoted-printable")
    return message


def _submit(settings: AlarmSettings, message: EmailMessage, only_to: str) -> dict[str, tuple[int, bytes]]:
    """Return the recipients that were refused."""
    host, port = mail_server(settings.alarms_smtp_server)
    mode = settings.alarms_smtp_tls
    if mode == "auto":
        mode = "implicit" if port == _IMPLICIT_TLS_PORT else "starttls"
    server: smtplib.SMTP
    if mode == "implicit":
        server = smtplib.SMTP_SSL(host, port, timeout=TIMEOUT_S, context=trusting(settings.alarms_smtp_ca))
    else:
        server = smtplib.SMTP(host, port, timeout=TIMEOUT_S)
    with closing(server):
        server.local_hostname = _own_name(server)
        if mode == "starttls":
            server.starttls(context=trusting(settings.alarms_smtp_ca))
        if settings.alarms_smtp_user:
            server.login(settings.alarms_smtp_user, settings.alarms_smtp_password)
        refused = server.send_message(message, to_addrs=only_to or None)
        with suppress(OSError):  # it has the message
            server.quit()
    return refused


def _own_name(server: smtplib.SMTP) -> str:
    """Exchange and Exim refuse a greeting with a name such as "gateway." or "line_4.plant". An address is valid."""
    if server.sock is None or _DOMAIN.fullmatch(server.local_hostname):
        return server.local_hostname
    address = server.sock.getsockname()[0].partition("%")[0]
    return f"[IPv6:{address}]" if server.sock.family == socket.AF_INET6 else f"[{address}]"


def _refusal(recipients: dict[str, tuple[int, bytes]]) -> str:
    code, reason = next(iter(recipients.values()))
    return f"the mail server refuses {', '.join(recipients)}: {code} {_text(reason)}"


def _without_password(answer: bytes | str, settings: AlarmSettings) -> str:
    """A server may quote the login that it refuses, which is sent in Base64."""
    text = answer if isinstance(answer, str) else answer.decode(errors="replace")
    if password := settings.alarms_smtp_password:
        encoded = (password, f"\0{settings.alarms_smtp_user}\0{password}")
        for secret in (*(b64encode(one.encode()).decode() for one in encoded), password):
            text = text.replace(secret, MASK)
    return _text(text)


def _text(answer: bytes | str) -> str:
    return one_line(answer if isinstance(answer, str) else answer.decode(errors="replace"), 200)
