"""The container's first process: ``python -m gateway.container``."""

import sys

from gateway.container.supervisor import main

sys.exit(main())
