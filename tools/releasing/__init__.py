"""The steps of ``tools/release.py``. Start with ``contents``, which lists what a release has."""
