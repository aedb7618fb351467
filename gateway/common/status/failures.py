"""Why a destination takes no data. The status publishes these causes as ``error_code``, beside the error's text.

The code that meets an error chooses the cause, while it still has the SQLSTATE, HTTP status, reason code or errno.
``gateway.common.problems.remedies`` has the next step for each cause.
"""

from typing import Final, NamedTuple

UNKNOWN: Final = "unknown"
OWN_PROCESS: Final = "own_process"  # the process of an output or an input has ended, hangs or cannot start

# The connection
UNREACHABLE: Final = "unreachable"
NO_ANSWER: Final = "no_answer"  # in time, although the connection was open
PROXY_REFUSES: Final = "proxy_refuses"
TOO_MANY_CONNECTIONS: Final = "too_many_connections"
OTHER_VERSION: Final = "other_version"  # of MQTT

# The server's certificate
NO_TLS: Final = "no_tls"  # the server offers none
UNTRUSTED: Final = "untrusted"
CERTIFICATE_EXPIRED: Final = "certificate_expired"
CERTIFICATE_NOT_YET_VALID: Final = "certificate_not_yet_valid"
WRONG_HOST_NAME: Final = "wrong_host_name"

# The login
WRONG_LOGIN: Final = "wrong_login"
CLIENT_ID_REFUSED: Final = "client_id_refused"
WEAK_LOGIN: Final = "weak_login"  # an unverified server asks for a plain password, or for less than before
LOGIN_DISABLED: Final = "login_disabled"
HOST_NOT_ALLOWED: Final = "host_not_allowed"
LACKS_RIGHT: Final = "lacks_right"

# The data
NO_DATABASE: Final = "no_database"
NO_ORGANISATION: Final = "no_organisation"
RESTORING: Final = "restoring"
NAME_TAKEN: Final = "name_taken"  # another gateway writes under it
READ_ONLY: Final = "read_only"
LOCKED: Final = "locked"
DISK_FULL: Final = "disk_full"
AT_LIMIT: Final = "at_limit"
TOO_MANY_COLUMNS: Final = "too_many_columns"
REFUSES_VALUES: Final = "refuses_values"
REJECTS_MESSAGES: Final = "rejects_messages"


class Failure(NamedTuple):
    text: str
    cause: str = UNKNOWN
