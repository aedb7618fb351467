"""The shared options of the MQTT client commands: credentials and trusted CAs."""

from pathlib import Path

import pytest

from gateway.cli.common.mqtt_options import password_of, tls_with
from gateway.cli.common.options import UsageError


def test_password_file_option_requires_the_user_option(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("right\n")
    assert password_of("anna", tmp_path / "secret") == b"right"
    assert password_of(None, None) is None
    with pytest.raises(UsageError, match="--password-file: expected --user too"):
        password_of(None, tmp_path / "secret")


def test_invalid_ca_file_is_refused(tmp_path: Path) -> None:
    assert tls_with(None) is None
    (tmp_path / "ca.pem").write_text("no certificate")
    for name in ("ca.pem", "missing.pem"):
        with pytest.raises(UsageError, match=f"{name}: cannot be used as a CA"):
            tls_with(tmp_path / name)
