"""The control socket client."""

from gateway.manage.control import ControlConnection as ControlConnection
from gateway.manage.control import ask as ask
from gateway.manage.errors import NoBrokerError as NoBrokerError
from gateway.manage.errors import RefusedError as RefusedError
