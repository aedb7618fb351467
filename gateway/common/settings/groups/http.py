"""The settings of the HTTP listener: metrics, health and the status page (docs/reference/monitoring.md)."""

from gateway.common.settings.entry import group, setting
from gateway.common.settings.kinds import Address, Addresses, Boolean, Choice, Duration, Integer


@group("Web UI, API and metrics")
class HttpSettings:
    http_listen: list[Address] = setting(
        "http.listen",
        Addresses(8080),
        [],
        "HTTP listeners for the status page, /metrics, /healthz and /readyz. The web process runs only with a "
        "listener.",
    )
    http_listen_tls: list[Address] = setting(
        "http.listen_tls",
        Addresses(8443),
        [],
        "HTTPS listeners for the same endpoints; they need tls.cert and tls.key.",
    )
    http_login: str = setting(
        "http.login",
        Choice("auto", "always"),
        "auto",
        'When the web UI requires a login. On a loopback listener, "auto" exempts the metrics, and local browsers '
        "until an admin exists.",
    )
    http_confirm_within: int = setting(
        "http.confirm_within",
        Duration(2, 3600),
        "2m",
        "A remote change to the HTTP listeners, their certificate or password_file reverts unless someone logs in or "
        "uses a token within this time.",
    )
    http_metrics_open: bool = setting(
        "http.metrics_open",
        Boolean(),
        False,
        "Serve /metrics without authentication; false = require HTTP Basic wherever the status page requires a login.",
    )
    http_session_metrics: int = setting(
        "http.session_metrics",
        Integer(0, 1000),
        100,
        "Number of sessions with per-session gauges in /metrics, longest queues first.",
    )
