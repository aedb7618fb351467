"""The default TLS context for outgoing connections."""

import ssl


def system_context() -> ssl.SSLContext:
    """Build a client context that trusts the system's CAs."""
    context = ssl.create_default_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # it rejects many private CAs
    return context
