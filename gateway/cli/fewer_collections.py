"""Importing this module keeps the garbage collector from searching while a short command runs.

Searching the imported modules took a third of such a command's CPU time.
"""

import atexit
import gc

gc.set_threshold(200_000)  # a short command creates fewer objects
atexit.register(gc.freeze)  # the interpreter would search once more as it ends
