"""The settings with which the settings page opens. They have labels in words, and values without TOML's syntax."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from gateway.common.messages import Message
from gateway.manage.toml_text import from_toml


class Everyday(NamedTuple):
    label: str
    hint: str
    choices: Mapping[str, str] = {}  # the words for the values of a choice


_SEVERAL: Final = "Separate several with commas."

EVERYDAY: Final[Mapping[str, Everyday]] = {
    "name": Everyday("Gateway's name", "Such as lyon/line-4. Databases and brokers that you add from now on use it."),
    "board": Everyday(
        "Hardware",
        "The gateway's board. It decides the defaults for memory and disk.",
        {"auto": "Detect it", "none": "No known board"},
    ),
    "listen": Everyday(
        "MQTT address, unencrypted", f"Address and port. 0.0.0.0:1883 accepts machines from any network. {_SEVERAL}"
    ),
    "listeners.tls": Everyday(
        "MQTT address with TLS", f"Such as 0.0.0.0:8883. It needs the gateway's certificate and key. {_SEVERAL}"
    ),
    "listeners.mtls": Everyday(
        "MQTT address for client certificates", "Here, each client must show a certificate from the clients' CA."
    ),
    "tls.cert": Everyday("Gateway's certificate", "The path of its file on the gateway."),
    "tls.key": Everyday("Gateway's private key", "The path of its file, which must have no passphrase."),
    "tls.client_ca": Everyday("Clients' CA", "The path of the file with which client certificates are checked."),
    "allow_anonymous": Everyday(
        "Clients without a login",
        "Whether a machine may connect without a user name. It then has the rights of a device.",
        {"auto": "Only from the gateway itself", "true": "Allow them", "false": "Refuse them"},
    ),
    "http.listen_tls": Everyday("Address of these pages, with HTTPS", f"Such as 0.0.0.0:8443. {_SEVERAL}"),
    "http.login": Everyday(
        "Login for these pages",
        "Who must log in to see them.",
        {"auto": "Everybody, except on the gateway itself", "always": "Everybody"},
    ),
    "store.max_bytes": Everyday(
        "Disk limit", "The room for the queues and the history. Enter auto to follow the disk, or a size such as 20GiB."
    ),
    "store.when_full": Everyday(
        "When the disk limit is reached",
        "This happens only after a long outage.",
        {"drop_oldest": "Delete the oldest queued values", "block": "Stop accepting new values"},
    ),
    "store.endurance": Everyday(
        "Endurance of the disk",
        "The lifetime writes from its data sheet, such as 20TiB. Enter board for the board's usual card.",
    ),
    "application_log.history": Everyday(
        "Size of the history", "Enter auto for the room that the queues do not need, a size such as 2GiB, or off."
    ),
    "primary_host.id": Everyday(
        "Sparkplug primary host ID", "As it is set in Ignition, for example. That host gets what it has missed."
    ),
    "alarms.offline_after": Everyday(
        "Alarm when offline for", "In seconds, minutes or hours, such as 90s, 15m or 2h. Enter never for no alarm."
    ),
    "alarms.buffer_percent": Everyday("Alarm when the queues are this full (%)", "A number from 1 to 100."),
    "alarms.webhook": Everyday("Webhook for a program", "An address that gets each alarm and recovery as JSON."),
    "syslog.server": Everyday("Syslog server", "The name or IP address of a server that gets the log, over TLS."),
    "log.level": Everyday(
        "What the log shows",
        "Choose everything only while you look for a fault.",
        {"debug": "Everything", "info": "Normal events", "warning": "Warnings and errors", "error": "Only errors"},
    ),
}


def label_of(name: str) -> str:
    return EVERYDAY[name].label if name in EVERYDAY else name


def labelled(line: str) -> str:
    """Put a line of a change, such as "log.level: from info to debug", into the words of the settings page."""
    if not isinstance(line, Message) or line.parts.about not in EVERYDAY:
        return line
    (label, _, choices), fields = EVERYDAY[line.parts.about], line.parts.fields
    words = {side: f'"{choices[fields[side]]}"' for side in ("old", "new") if fields[side] in choices}
    return Message(line.parts._replace(fields={**fields, **words, "place": f"{label}:"}))


def plain(toml: str) -> str:
    """Return a value as a person would type it: without quotes, and a list with commas."""
    value = from_toml(toml)
    if isinstance(value, list):
        return ", ".join(value)
    return value if isinstance(value, str) else toml
