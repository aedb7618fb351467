"""The ``forebay`` command.

Start with ``tree``, which lists the commands and imports each one only when it is needed. Most commands call an
operation of ``gateway.manage``, locally or on a remote gateway.
"""
