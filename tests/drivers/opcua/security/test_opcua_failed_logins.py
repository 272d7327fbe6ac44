"""Wrong passwords delay the user who sends them, not the other users of the same host."""

import pytest

from drivers.opcua import structures
from drivers.opcua.security import failed_logins
from drivers.opcua.security.failed_logins import FAILURES_BEFORE_DELAY, FailedLogins
from drivers.opcua.security.security_policies import POLICIES
from drivers.opcua.services import ServiceError
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from tests.drivers.opcua.attached import AttachedServer
from tests.drivers.opcua.running_server import USER, Reading

S = 10**9
HOST = "10.0.0.5"


def test_an_outdated_password_does_not_lock_out_another_user_of_the_host(tmp_path, caplog):
    client = AttachedServer(tmp_path, Reading()).connect(next(iter(POLICIES)), SecurityMode.SIGN_AND_ENCRYPT)
    outdated = structures.UserNameIdentityToken(user_name="historian", password=b"last year's")
    assert {client.log_in(outdated) for _ in range(FAILURES_BEFORE_DELAY + 2)} == {
        StatusCode.BadUserAccessDenied
    }
    right = structures.UserNameIdentityToken(user_name=USER[0], password=USER[1].encode())
    assert client.log_in(right).server_nonce
    [line] = [record for record in caplog.records if "even with the correct password" in record.message]
    assert (line.user, line.client) == ("historian", HOST)


def test_another_users_login_does_not_reset_the_wait():
    logins = FailedLogins("mes")
    for _ in range(FAILURES_BEFORE_DELAY):
        logins.record(HOST, "admin", 0, is_right=False)
    logins.record(HOST, "viewer", 0, is_right=True)
    with pytest.raises(ServiceError, match="'admin': too many wrong passwords"):
        logins.check(HOST, "admin", 0)


def test_trying_many_names_delays_new_names_but_not_known_users():
    logins = FailedLogins("mes")
    logins.record(HOST, "scada", 0, is_right=True)
    for number in range(FAILURES_BEFORE_DELAY + 3):
        logins.record(HOST, f"user{number}", 0, is_right=False)
    with pytest.raises(ServiceError, match="too many wrong user names"):
        logins.check(HOST, "another", 7 * S)
    logins.check(HOST, "scada", 0)
    logins.check("10.0.0.6", "another", 0)
    logins.check(HOST, "another", 8 * S)


def test_old_failures_expire():
    logins = FailedLogins("mes")
    for _ in range(100):
        logins.record(HOST, "anna", 0, is_right=False)
    logins.check(HOST, "anna", failed_logins.WAIT_S_MAX * S)
    logins.record(HOST, "anna", 7200 * S, is_right=False)
    logins.check(HOST, "anna", 7200 * S)


def test_memory_is_bounded():
    logins = FailedLogins("mes")
    for number in range(300):
        logins.record(f"host{number}", "anna", 0, is_right=False)
        logins.record(HOST, f"{number}" * 1000, 0, is_right=False)
    assert len(logins._hosts) == failed_logins.HOSTS_MAX
    assert [len(name) for name in logins._hosts[HOST].users] == [64] * failed_logins.USERS_MAX
