"""The gateway keeps one identity for all OPC UA servers."""

import stat

from gateway.common.auth.opcua_identity import FILE, load


def test_the_identity_is_private_stable_and_valid_on_a_plc_with_a_wrong_clock(tmp_path, monkeypatch):
    monkeypatch.setattr("socket.gethostname", lambda: "h" * 63)
    identity, stored = load(tmp_path), (tmp_path / FILE).read_bytes()
    assert load(tmp_path).der == identity.der and identity.pem.encode() in stored
    assert (identity.certificate.not_valid_before_utc.year, identity.certificate.not_valid_after_utc.year) == (
        2000,
        2049,
    )
    assert stat.S_IMODE((tmp_path / FILE).stat().st_mode) == 0o600
