from sparkplug import _moved

_moved.install()
