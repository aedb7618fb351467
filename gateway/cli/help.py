"""Task groups and examples for ``forebay --help`` and the man page."""

from typing import Final

HELP_OPTIONS: Final = ["--help", "-h"]  # in an MQTT client, -h remains the host
START_HERE: Final = (
    "Start here: forebay demo shows what it does. Then flash a card, log in, connect machines and deliver values. "
    "Without a card, forebay run --local starts a gateway right here, and forebay init sets one up for a network."
)
COMMAND_FOR_WORD: Final = {
    "machine": "source",
    "device": "source",
    "plc": "input",
    "database": "output",
    "program": "collector",
    "broker": "uplink",
}
"""The kinds of things in the browser, each with the group of commands that manages it."""
GUESSES: Final = {
    "start": "forebay run starts the gateway, and forebay service install makes it start at boot",
    "serve": "forebay run starts the gateway",
    "stop": "Ctrl-C or SIGTERM stops forebay run, and systemctl stop forebay stops the service",
    "setup": "forebay init sets up a gateway",
    "install": "forebay init sets up a gateway, and forebay service install makes it start at boot",
    "version": "forebay --version prints the version",
    **dict.fromkeys(
        ("destination", "destinations"),
        "forebay output adds a database, forebay collector a program such as a historian, and forebay uplink another "
        "broker; forebay report lists all destinations",
    ),
    **dict.fromkeys(
        ("device", "devices"),
        "forebay device add NAME adds the login of a device; forebay source lists and retires them, and "
        "forebay input reads a PLC",
    ),
    **dict.fromkeys(("machine", "machines"), "forebay source manages machines, and forebay input reads a PLC"),
    **dict.fromkeys(("program", "programs"), "forebay collector add connects a program, such as a historian"),
    **dict.fromkeys(("tag", "tags"), "forebay source tags lists and changes the tags of a machine"),
    "export": "forebay history export saves values, and forebay config export saves the settings",
    **dict.fromkeys(("plc", "plcs", "opcua", "modbus", "s7", "enip"), "forebay input add reads a PLC"),
    **dict.fromkeys(("database", "databases", "db", "influxdb", "postgres"), "forebay output add writes to a database"),
    **dict.fromkeys(("gap", "gaps"), "forebay report lists the gaps, and forebay resend fills them"),
    "historian": "forebay collector add connects a historian, and forebay output add writes to a database",
    **dict.fromkeys(("broker", "brokers", "bridge"), "forebay uplink add forwards to another broker"),
    "backlog": "forebay sessions list shows the length of each queue, and forebay queue its messages",
    "decoded": "forebay config set decoded.enabled=true publishes Sparkplug as JSON",
    **dict.fromkeys(("live", "watch"), "forebay sub shows messages as they arrive, and the web UI has Live values"),
}
"""Words that are no commands, with the advice for each."""
ALIASES: Final = {
    ("device", "add"): ("user", "add", "--role", "device"),
    ("flash",): ("image", "flash"),
    ("health",): ("status",),
    ("republish",): ("sparkplug", "republish"),
}
"""First words that stand for others."""
DEVICE_HELP: Final = """\
Usage: forebay device add NAME [OPTIONS]

  add  Add the login of an MQTT device. forebay device add --help has the options.

To list, rename or retire devices, use forebay source. To read a PLC, use forebay input."""
COLLECTOR_VERBS: Final = ("add", "set", "list", "show", "remove")
FIRST_PAGE: Final = {
    "1. Flash a card, or run it here": ("flash", "demo", "init", "run"),
    "2. Log in": ("login",),
    "3. Connect machines": ("input", "user", "sparkplug", "source"),
    "4. Deliver values": ("output", "collector", "uplink", "mapping"),
    "5. Watch": ("status", "doctor", "report", "history", "notify"),
    "6. Change and repair": ("config", "changes", "undo", "resend", "backup", "update"),
}
"""The commands and aliases that ``forebay --help`` lists, in the order in which a user needs them."""
EVERYDAY: Final = {name: title for title, names in FIRST_PAGE.items() for name in names}
ALL_COMMANDS: Final = "forebay --help-all lists all commands, such as cert, pub, audit and restore."

GROUPS: Final = {
    "Run and configure": ("demo", "init", "run", "config", "changes", "undo", "service", "web"),
    "Remote gateways": ("login", "logout", "gateways"),
    "Monitor and troubleshoot": (
        "status",
        "doctor",
        "report",
        "resend",
        "history",
        "alarms",
        "notify",
        "sessions",
        "queue",
        "safe-mode",
        "logs",
        "support-bundle",
    ),
    "Publish and subscribe": ("pub", "sub", "values", "collect", "consume"),
    "Connect other systems": ("input", "source", "output", "collector", "uplink", "mapping", "sparkplug", "profile"),
    "Security": ("user", "acl", "cert", "token", "audit"),
    "Storage and backup": ("size", "backup", "restore"),
    "Appliance": ("image", "update", "network", "pair", "time", "reboot", "restart", "board", "appliance"),
}
EXAMPLES: Final = {
    "demo": "--keep",
    "init": "--user plc1 --role device --host gateway.example",
    "run": "-c forebay.toml --listen 0.0.0.0:1883",
    "login": "line-4.local --setup-code ABCD-EFGH-JKMN",
    "config set": "store.max_bytes=4GiB -c forebay.toml",
    "config apply": "plant.toml --prune",
    "undo": "41",
    "status": "--watch 2",
    "doctor": "--outage 3d",
    "report": "--since 3d --destination historian",
    "resend": "historian --since 2026-01-31T06:00 --until 2026-01-31T14:00",
    "source add": "press --topic 'line4/press/#' --silence 5m",
    "sessions show": "historian",
    "queue export": "historian backlog.jsonl",
    "pub": "line/1/temperature 21.5",
    "sub": "'line/#' --id historian --persistent",
    "values": """line/oven '{"values": [{"id": "Temp", "v": 181.5, "q": true}]}'""",
    "collect": "'line/#' --into line.db",
    "consume": "presses:app",
    "input add": "press opc.tcp://10.0.0.5 --folder PLC/Press",
    "input browse": "opc.tcp://10.0.0.5 PLC",
    "collector add": "telegraf historian -t 'line/#' -t 'spBv1.0/#' --values",
    "uplink add": "cloud mqtts://broker.example --out 'line/#' -c forebay.toml",
    "mapping add": "presses -t 'line/+/data' --group Plant --node Line --device '{2}'",
    "mapping test": """line/press1/data '{"temperature": 21.5}'""",
    "sparkplug simulate": "--nodes 3 --duration 60",
    "sparkplug watch": "Simulation/node-1",
    "user add": "plc1 -c forebay.toml",
    "acl allow": "write 'line/1/#' --user plc1 -c forebay.toml",
    "cert issue": "gateway --server --host gateway.example",
    "size": "--rate 200 --payload 120 --outage 3d",
    "backup": "gateway.backup -c forebay.toml",
    "restore": "gateway.backup",
    "image flash": "forebay.img.zst /dev/sdX",
    "update install": "--reboot",
}
