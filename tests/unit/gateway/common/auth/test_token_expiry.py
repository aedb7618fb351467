"""Which secrets are tokens that expire."""

from types import SimpleNamespace

import pytest

from gateway.common.auth.token_expiry import of_settings
from gateway.common.settings.table import Settings
from gateway.common.util.pem import NEVER


@pytest.mark.parametrize(
    ("password", "ends"),
    [
        ("SharedAccessSignature se=77", [77]),
        ("SharedAccessSignature base=5&se=77", [77]),
        ("SharedAccessSignature se=" + "9" * 20, [NEVER]),
        ("eyJh.e30.c2ln", []),
        ("eyJh.x.c2ln", []),
        ("se=77", []),
    ],
)
def test_an_uplinks_password_may_be_a_token(tmp_path, password, ends):
    (tmp_path / "token").write_text(password)
    settings = Settings(uplink=[SimpleNamespace(name="up", password=password, password_file=tmp_path / "token")])
    assert [(name, found.not_after) for name, found in of_settings(settings)] == [
        (f"uplink.up.{key}", end) for end in ends for key in ("password", "password_file")
    ]
