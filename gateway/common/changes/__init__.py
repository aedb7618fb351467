"""The record of each change to the settings. Its preview, result, audit entry and undo are views of that record.

Start with ``differences.py``. ``snapshot.py`` keeps secrets out, ``wording.py`` puts differences into words, and
``records.py`` stores them.
"""
