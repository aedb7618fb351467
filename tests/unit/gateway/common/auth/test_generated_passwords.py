"""Only a generated password is checked without a worker."""

from gateway.common.auth.passwords import Passwords, generate


def test_only_the_right_generated_password_is_accepted_at_once(tmp_path):
    passwords, generated = Passwords(tmp_path / "passwords", lambda hashed, password: False), generate()
    passwords.add("press", generated)
    passwords.add("ann", b"a chosen one")
    assert passwords.verify_at_once("press", generated)
    refused = [("press", b"wrong"), ("press", b""), ("nobody", generated), ("ann", b"a chosen one")]
    assert not any(passwords.verify_at_once(*login) for login in refused)
