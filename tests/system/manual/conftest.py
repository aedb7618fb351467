from tests.system.management.conftest import own_logins as own_logins
