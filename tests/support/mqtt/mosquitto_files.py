"""Build files in the formats that mosquitto writes."""

import base64
import hashlib

_SALT = b"twelve bytes"


def hashed(password: str, scheme: int = 7) -> str:
    """Return a mosquitto_passwd hash: type 7 is PBKDF2 (2.0), type 6 is salted SHA-512 (1.6)."""
    if scheme == 7:
        head, digest = "$7$101", hashlib.pbkdf2_hmac("sha512", password.encode(), _SALT, 101)
    else:
        head, digest = "$6", hashlib.sha512(password.encode() + _SALT).digest()
    return f"{head}${base64.b64encode(_SALT).decode()}${base64.b64encode(digest).decode()}"
