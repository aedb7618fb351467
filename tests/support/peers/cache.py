"""Where peers are kept that take long to build. All clones of a user share the folder."""

import os
from pathlib import Path
from typing import Final

_USER_CACHE: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
CACHE: Final = Path(os.environ.get("FOREBAY_TEST_CACHE") or _USER_CACHE / "forebay-test")
