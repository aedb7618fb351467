"""The marker of a test that patches a module which mypyc compiles."""

import pytest

from gateway.mqtt import packets

patches_core = pytest.mark.skipif(
    not packets.__file__.endswith(".py"), reason="compiled code has its limits and calls built in"
)
