"""Send the log and the audit log to a syslog server over TLS (docs/advanced/syslog.md).

``forebay-syslog.service`` runs this module as the gateway's user. It writes a configuration for an rsyslog of its own,
and becomes that rsyslog, which only reads the journal and the audit files. So a dead server holds up nothing else.
``syslog_tls`` is its connection to the server.
"""

import json
import os
import sys
from pathlib import Path
from typing import Final

from gateway.appliance import syslog_rotation, syslog_tls
from gateway.common.errors import os_errors_as, reraised
from gateway.common.installation import audit_log, syslog_sender
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load
from gateway.common.util import certificate_files, pem
from gateway.common.util.files import replace

RSYSLOGD: Final = "/usr/sbin/rsyslogd"
RETRY_S: Final = 10
COUNT_S: Final = 60  # how often rsyslog notes the entries that it has dropped
OUTAGE: Final = "outage"  # in the state folder, from a failure until the audit queue is empty again
JOURNAL_INPUT: Final = (
    'module(load="imjournal" StateFile="journal.state" PersistStateInterval="1000" Ratelimit.Interval="0")'
)
_SEVERITIES: Final = {audit_log.CHANGES: "notice", audit_log.LOGINS: "info", audit_log.FAILURES: "warning"}

# The log and the audit log have a queue and a connection each, so that one cannot push out the other.
_TEMPLATE: Final = r"""global(workDirectory={state} maxMessageSize="16k")
main_queue(queue.size="1000")
{journal_input}
module(load="omprog")
module(load="impstats" interval="{count_s}" resetCounters="on" ruleset="counters")
module(load="imfile")
{audit_inputs}

template(name="log" type="string"
    string="<%PRI%>1 %TIMESTAMP:::date-rfc3339% %HOSTNAME% %APP-NAME% - - - %msg:::space-cc%\n")
template(name="audit" type="string"
    string="<%PRI%>1 %TIMESTAMP:::date-rfc3339% %HOSTNAME% forebay-audit - - - %msg:::space-cc%\n")
template(name="dropped" type="string" string="%$.dropped%\n")

ruleset(name="counters") {{
    set $.dropped = re_extract($msg, "discarded.full=([0-9]+)", 0, 1, "0");
    if $.dropped != "0" then action(type="omfile" file={dropped} template="dropped")
}}

ruleset(name="audit" queue.type="LinkedList" queue.size="1000") {{
    action(template="audit" {audit_forwarding} {audit_queue})
}}

# Of the journal, only the gateway's own units, without this one.
if not ($!_SYSTEMD_UNIT startswith "forebay") or $!_SYSTEMD_UNIT == "forebay-syslog.service" then stop
action(template="log" {log_forwarding} {log_queue})
"""


def configuration(settings: Settings, runtime: Path, state: Path) -> str:
    """Return rsyslog's configuration, after copying the certificates to ``runtime``. Raises SettingsError."""
    server = _server(settings, runtime)
    replace(runtime / "server.json", json.dumps(server._asdict()).encode(), lasting=False)
    files = f"{runtime / 'server.json'} {runtime / syslog_sender.ERROR} {state / 'dropped'}"
    return _TEMPLATE.format(
        state=_quoted(state),
        journal_input=JOURNAL_INPUT,
        count_s=COUNT_S,
        dropped=_quoted(state / "dropped"),
        audit_inputs="\n".join(
            _audit_input(path, name)
            for name in _SEVERITIES
            for path in (settings.data_dir.absolute() / name, syslog_rotation.backlog_file(state, name))
        ),
        log_queue=_queue("log"),
        audit_queue=_queue("audit"),
        log_forwarding=_forwarding(files),
        audit_forwarding=_forwarding(f"{files} {state / OUTAGE}"),
    )


def catch_up(data_dir: Path, state: Path) -> None:
    """Prepare for rsyslog what was rotated away before it was sent, and count what is gone. Raises OSError."""
    for name in _SEVERITIES:
        if gone := syslog_rotation.catch_up(data_dir.absolute() / name, state, state / OUTAGE):
            with (state / "dropped").open("a") as counts:
                counts.write(f"{gone}\n")
    (state / OUTAGE).unlink(missing_ok=True)


def _forwarding(files: str) -> str:
    """``files`` are the arguments of ``syslog_tls``."""
    return _parameters(
        {
            "type": "omprog",
            "binary": f"{sys.executable} -I -B {syslog_tls.__file__} {files}",
            "confirmMessages": "on",
            # The sender connects at the begin of a transaction. A restart while rsyslog retries that loses nothing,
            # but a restart while it retries a message loses the message.
            "useTransactions": "on",
            "confirmTimeout": 120_000,
            "closeTimeout": 200,
            "killUnresponsive": "on",
            "action.resumeRetryCount": -1,
            "action.resumeInterval": RETRY_S,
            "action.resumeIntervalMax": RETRY_S,
            "action.reportSuspension": "off",
        }
    )


def _audit_input(path: Path, name: str) -> str:
    source = {"type": "imfile", "file": path, "ruleset": "audit"}
    # rsyslog waits for ever if one batch of lines fills the ruleset's queue, and its default batch is 1,024
    source["maxSubmitAtOnce"] = 100
    return f"input({_parameters(source | {'tag': 'audit', 'facility': 'authpriv', 'severity': _SEVERITIES[name]})})"


def _queue(name: str) -> str:
    """The queue is in RAM while the server keeps up, so it does not wear the flash."""
    return _parameters(
        {
            "queue.type": "LinkedList",
            "queue.size": 2000,
            "queue.filename": name,
            "queue.maxDiskSpace": "16m",
            "queue.maxFileSize": "1m",
            "queue.saveOnShutdown": "on",
        }
    )


def _server(settings: Settings, runtime: Path) -> syslog_tls.Server:
    """Describe the server, with copies of the certificate files in PEM format."""
    ca = identity = None
    if settings.syslog_ca is not None:
        ca = _save(runtime / "trusted.pem", pem.Bundle(_read("syslog.ca", settings.syslog_ca).certificates))
    if settings.syslog_cert is not None:
        chain = pem.chain_order(_read("syslog.cert", settings.syslog_cert).certificates)
        keys = _read("syslog.key", settings.syslog_key or settings.syslog_cert, is_key=True).keys
        identity = _save(runtime / "identity.pem", pem.Bundle(chain, keys))
    name = settings.syslog_server_name or settings.syslog_server
    return syslog_tls.Server(settings.syslog_server, settings.syslog_port, name, ca, identity)


def _read(setting: str, path: Path, is_key: bool = False) -> pem.Bundle:
    with (
        reraised(pem.PemError, as_=SettingsError, about=f"{setting}: {path}"),
        os_errors_as(SettingsError, f"{setting}: {path}"),
    ):
        bundle = certificate_files.read(path)
    if not (bundle.keys if is_key else bundle.certificates):
        raise SettingsError(f"{setting}: {path}: expected {'a private key' if is_key else 'a certificate'}")
    return bundle


def _save(path: Path, bundle: pem.Bundle) -> str:
    replace(path, bundle.pem().encode(), lasting=False)
    return str(path)


def _parameters(values: dict[str, object]) -> str:
    return " ".join(f"{name}={_quoted(value)}" for name, value in values.items())


def _quoted(value: object) -> str:
    return '"' + str(value).replace("\\", "\\\\").replace('"', '\\"') + '"'


def main(settings_file: Path, runtime: Path, state: Path) -> None:
    """Return at once if no server is set."""
    config, error_file = runtime / syslog_sender.CONFIG, runtime / syslog_sender.ERROR
    error_file.unlink(missing_ok=True)
    try:
        settings = load(SettingsOrigins(settings_file))
        if settings.syslog_server:
            config.write_text(configuration(settings, runtime, state))
            try:
                catch_up(settings.data_dir, state)
            except OSError as error:  # a full disk must not stop the sending of new entries
                print(f"rotated audit entries may not be sent: {error}", file=sys.stderr, flush=True)
            os.execv(RSYSLOGD, [RSYSLOGD, "-n", "-iNONE", "-f", str(config)])
    except (SettingsError, OSError) as error:
        error_file.write_text(str(error))
        sys.exit(f"nothing is sent to the syslog server: {error}")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
