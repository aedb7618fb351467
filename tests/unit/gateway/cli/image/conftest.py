import pytest


@pytest.fixture
def lasting_keys(tmp_path, monkeypatch):
    """Move the default folder of the signing keys away from the developer's own, and return it."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    monkeypatch.delenv("FOREBAY_SIGNING", raising=False)
    return tmp_path / "home/forebay/signing"
