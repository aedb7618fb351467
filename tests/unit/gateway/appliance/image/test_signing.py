from pathlib import Path

import pytest

from gateway.appliance.image.keys import create_signing
from gateway.appliance.image.plan import BuildError
from gateway.appliance.image.signing import check, sign


def test_signature_is_bound_to_one_file_and_one_ca(tmp_path: Path) -> None:
    data, signature = tmp_path / "data", tmp_path / "sig"
    data.write_bytes(b"content\r\n")
    signing = create_signing(tmp_path / "one")
    sign(signing, data, signature)
    check(data, signature, signing.authority)
    with pytest.raises(BuildError, match="invalid signature"):
        check(data, signature, create_signing(tmp_path / "two").authority)
    data.write_bytes(b"content\n")
    with pytest.raises(BuildError, match="invalid signature"):
        check(data, signature, signing.authority)
    with pytest.raises(BuildError, match="missing: not found"):
        check(data, tmp_path / "missing", signing.authority)
