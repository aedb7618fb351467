"""The settings of remote syslog (docs/advanced/syslog.md)."""

import re
from pathlib import Path
from typing import Final

from gateway.common.settings.entry import group, setting
from gateway.common.settings.kinds import FilePath, Integer
from gateway.common.settings.uplink_kinds import Text
from gateway.common.util.hostname import is_address, is_host

KEYS: Final = tuple(f"syslog.{key}" for key in ("server", "port", "server_name", "ca", "cert", "key"))


def _is_server(text: str) -> bool:
    if re.fullmatch(r"[A-Za-z0-9_.:-]*", text) is None:
        return False
    return not text or is_address(text) or (":" not in text and is_host(text))


_HOST: Final = Text('a host name or an IP address, without a port, or ""', _is_server)


@group("Remote syslog")
class SyslogSettings:
    syslog_server: str = setting(
        "syslog.server", _HOST, "", "Server that gets the log and the audit log over TLS; empty = none."
    )
    syslog_port: int = setting("syslog.port", Integer(1, 65_535), 6514, "Its TCP port.")
    syslog_server_name: str = setting(
        "syslog.server_name", _HOST, "", "Name or address in its certificate; empty = syslog.server."
    )
    syslog_ca: Path | None = setting(
        "syslog.ca", FilePath(), "", "CA certificate of that server; empty = the system's CAs."
    )
    syslog_cert: Path | None = setting("syslog.cert", FilePath(), "", "Client certificate, if the server requires one.")
    syslog_key: Path | None = setting("syslog.key", FilePath(), "", "Its private key; empty = in syslog.cert.")
