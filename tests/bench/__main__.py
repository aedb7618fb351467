"""Entry point of ``python tests/bench``. Only ``tests`` is imported from this tree, so the installed broker is
measured.
"""

import importlib.util
import sys
from pathlib import Path

if __name__ == "__main__":
    here = Path(__file__).resolve().parent.parent / "__init__.py"
    spec = importlib.util.spec_from_file_location("tests", here, submodule_search_locations=[str(here.parent)])
    assert spec is not None
    sys.modules["tests"] = importlib.util.module_from_spec(spec)

    from tests.bench.run import main

    sys.exit(main())
