"""The addresses and tags of inputs, which the broker checks without loading a PLC library.

Start with ``protocols``, the table of what an input can speak. ``tag_table`` is the CSV text in the settings, and each
``*_tags`` module resolves one protocol's tags. ``gateway.manage.tag_import`` converts the files of vendors into
that text.

Each ``*_tags`` module has the function ``places``. It checks the tags, and describes where each is read in the PLC.
"""
