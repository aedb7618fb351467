"""The process of the broker's periodic health survey. See ``gateway.broker.services.alarms.survey``.

It reads the sources of the broker's settings from standard input, and computes the health once, which tells the broker.
"""

import contextlib
import os
import sys
from typing import Final

from gateway.common.system import out_of_memory
lazy from gateway.broker.server.last_good import for_management
lazy from gateway.common.auth.tokens import READ_ONLY
lazy from gateway.common.settings.table import SettingsOrigins
lazy from gateway.manage.doctor.examination import examine
lazy from gateway.manage.gateway import Caller, Gateway

NICENESS: Final = 5  # a quarter of a busy core


def main() -> int:
    with contextlib.suppress(OSError):  # a sandbox may forbid it
        os.nice(NICENESS)
    out_of_memory.set_score(out_of_memory.CHORE)

    # The imports are most of the work. They are lazy, so they come after that.
    sources = SettingsOrigins.decoded(sys.stdin.read())
    settings = for_management(sources)
    examine(Gateway(sources, Caller("the health survey", READ_ONLY), lambda _warning: None, settings, settings))
    return 0


if __name__ == "__main__":
    sys.exit(main())
