"""Task groups and examples for ``forebay --help`` and the man page."""

from typing import Final

GROUPS: Final = {
    "Run and configure": ("init", "run", "config", "service", "web"),
    "Remote gateways": ("login", "logout", "gateways"),
    "Monitor and troubleshoot": (
        "status",
        "doctor",
        "alarms",
        "sessions",
        "queue",
        "safe-mode",
        "logs",
        "support-bundle",
    ),
    "Publish and subscribe": ("pub", "sub", "collect", "consume"),
    "Connect other systems": ("collector", "uplink", "sparkplug", "profile"),
    "Security": ("user", "acl", "cert", "token", "audit"),
    "Storage and backup": ("size", "backup", "restore"),
    "Appliance": ("image", "update", "network", "time", "reboot", "restart", "board", "appliance"),
}
EXAMPLES: Final = {
    "init": "--user plc1 --host gateway.example",
    "run": "-c forebay.toml --listen 0.0.0.0:1883",
    "login": "line-4.local --setup-code ABCD-EFGH-JKMN",
    "config set": "store.max_bytes=4GiB -c forebay.toml",
    "status": "--watch 2",
    "doctor": "--outage 3d",
    "sessions show": "historian",
    "queue export": "historian backlog.jsonl",
    "pub": "line/1/temperature 21.5",
    "sub": "'line/#' --id historian --persistent",
    "collect": "'line/#' --into line.db",
    "consume": "presses:app",
    "collector add": "telegraf historian -t 'line/#' -t 'spBv1.0/#' --decoded --timestamp",
    "uplink add": "cloud mqtts://broker.example --out 'line/#' -c forebay.toml",
    "sparkplug simulate": "--nodes 3 --duration 60",
    "sparkplug watch": "Simulation/node-1",
    "user add": "plc1 --role device -c forebay.toml",
    "acl allow": "write 'line/1/#' --user plc1 -c forebay.toml",
    "cert issue": "gateway --server --host gateway.example",
    "size": "--rate 200 --payload 120 --outage 3d",
    "backup": "gateway.backup -c forebay.toml",
    "restore": "gateway.backup",
    "image flash": "forebay.img.zst /dev/sdX",
    "update install": "--reboot",
}
