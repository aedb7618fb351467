"""Which settings a reload cannot apply."""

from typing import Final

from gateway.settings.table import TABLE

NEEDS_RESTART: Final = (
    *("listen", "listeners_tls", "listeners_mtls", "listeners_ws", "listeners_wss", "listeners_unix"),
    *("listeners_unix_mode", "data_dir", "durability", "password_file", "store_min_free_bytes"),
    *("store_cache_bytes", "store_endurance", "realm", "board", "safe_mode_crashes", "safe_mode_within"),
    "import_mosquitto_db",
    *(
        field
        for entry in TABLE.values()
        if (field := entry.field).startswith(("application_log_nats", "application_log_kafka"))
    ),
    *("application_log_engine", "application_log_capture", "application_log_engine_timeout"),
)
