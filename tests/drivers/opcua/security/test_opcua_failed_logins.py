"""Wrong passwords delay the user who sends them, not the other users of the same host."""

import pytest

from drivers.opcua import structures
from drivers.opcua.security import failed_logins
from drivers.opcua.security.failed_logins import FAILURES_BEFORE_DELAY, FailedLogins
from drivers.opcua.security.security_policies import POLICIES
from drivers.opcua.services import ServiceError
from drivers.opcua.sessions import ACTIVATION_TIMEOUT_NS
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from gateway.api.users.store import UserStore
from tests.drivers.opcua.attached import AttachedServer
from tests.drivers.opcua.running_server import USER, Reading
from tests.support.declared_limits import reaches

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


def start_logins(server, count, password):
    """Return clients whose logins have arrived, but have not been checked yet."""
    token = structures.UserNameIdentityToken(user_name=USER[0], password=password.encode())
    clients = [server.connect(next(iter(POLICIES)), SecurityMode.SIGN_AND_ENCRYPT) for _ in range(count)]
    for client in clients:
        client.client.on_session_created(client.send_request(client.client.create_session()))
        assert not client.exchange(client.client.encode_request(client.client.activate_session(token)))
    return clients


def results(clients):
    return [client.receive_messages()[0].response_header.service_result for client in clients]


@pytest.fixture
def checked(monkeypatch):
    """The passwords that were checked. Hashing is skipped, because it is slow on purpose."""
    passwords = []

    def log_in(store, name, password):
        passwords.append(password)
        return store.accounts()[name] if password == USER[1] else None

    monkeypatch.setattr(UserStore, "log_in", log_in)
    return passwords


@pytest.mark.slow
def test_simultaneous_logins_wait_even_beyond_the_time_for_an_activation(tmp_path, checked):
    server = AttachedServer(tmp_path, Reading())
    impatient, *clients = start_logins(server, 25, USER[1])
    impatient.leave()

    async def pass_time():
        server.server.sessions.expire(2 * ACTIVATION_TIMEOUT_NS)

    server.tasks.append(pass_time())
    server.finish()
    assert (results(clients), len(checked)) == ([0] * 24, 24)


def test_simultaneous_guesses_are_not_all_checked(tmp_path, checked):
    server = AttachedServer(tmp_path, Reading())
    clients = start_logins(server, FAILURES_BEFORE_DELAY + 2, "guess")
    server.finish()
    assert (set(results(clients)), len(checked)) == ({StatusCode.BadUserAccessDenied}, FAILURES_BEFORE_DELAY)


@reaches("drivers.opcua.server.LOGINS_MAX")
@pytest.mark.usefixtures("checked")
def test_the_number_of_waiting_logins_is_limited(tmp_path, monkeypatch):
    monkeypatch.setattr("drivers.opcua.server.LOGINS_MAX", 1)
    server = AttachedServer(tmp_path, Reading())
    clients = start_logins(server, 2, USER[1])
    server.finish()
    assert results(clients) == [0, StatusCode.BadTcpServerTooBusy]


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
