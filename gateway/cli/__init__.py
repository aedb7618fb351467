"""The ``forebay`` command.

Start with ``tree``, which lists the commands and imports each one only when it is needed. Most commands call an
operation of ``gateway.manage``, locally or on a remote gateway.
"""

import atexit
import gc

# Searching the imported modules for garbage took a third of a short command's CPU time. Such a command creates fewer
# objects than this, so it never searches. The interpreter's last search, as it ends, is skipped too.
gc.set_threshold(200_000)
atexit.register(gc.freeze)
