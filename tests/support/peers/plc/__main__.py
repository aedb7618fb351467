import sys

from tests.support.peers.plc import gopcua

sys.exit(gopcua()[1] or None)
