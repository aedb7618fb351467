"""The steps of ``tools/deb.py``, which builds the Debian package."""
