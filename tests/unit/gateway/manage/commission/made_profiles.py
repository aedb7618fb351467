"""Device profiles for tests."""

from typing import Any

from gateway.manage.commission.profiles import Profile, parse


def profile(name: str, match: dict[str, Any], method: str = "documentation", verdict: str = "unknown") -> Profile:
    return parse(
        {
            "name": name,
            "title": name,
            "identity": {"vendor": "Acme", "model": "Press", "firmware": "any"},
            "match": match,
            "evidence": {
                "date": "2026-11-30",
                "method": method,
                "verdict": verdict,
                "confidence": "high",
                "source": [],
                "expires_on_firmware_change": True,
                "fallback": "ingest",
                "firmware_seen": "1.0",
            },
            "upgrade": {"possible": True, "text": "Set QoS to 1."},
        }
    )
