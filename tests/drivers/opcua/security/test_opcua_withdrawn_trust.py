"""The server ends a session within a minute after its certificate or login is withdrawn, and no other."""

import pytest

from drivers.opcua import structures
from drivers.opcua.security.security_policies import POLICIES, sign
from drivers.opcua.wire.security import SecurityMode
from gateway.api.users.store import Role, UserStore
from tests.drivers.opcua.attached import AttachedServer, server_identity
from tests.drivers.opcua.running_server import USER, Reading
from tests.drivers.opcua.scripted_client import certificate_of, der, key_of

POLICY = next(iter(POLICIES))
HOUR = {"requested_session_timeout": 3_600_000.0}


def connect(server, **keys):
    return server.connect(POLICY, SecurityMode.SIGN_AND_ENCRYPT, **keys)


@pytest.mark.parametrize("is_connected", [True, False])
def test_a_distrusted_client_loses_its_session_and_subscriptions(tmp_path, is_connected):
    server = AttachedServer(tmp_path, reading := Reading())
    (server.trusted / "other.der").write_bytes(der(certificate_of("other")))
    client, *others = connect(server), connect(server, name="other"), server.connect()
    for each in (client, *others):
        each.log_in(**HOUR)
    session, _, _ = server.server.sessions
    server.pass_time(1)
    if not is_connected:
        client.leave()
    (server.trusted / "client.der").unlink()
    server.pass_time(60)
    server.finish()
    assert reading.closed == [(session, True)]
    assert not any(other.connection.dropped for other in others)
    if is_connected:
        client.receive_messages()
        assert client.client.errors[0].startswith("BadCertificateUntrusted")
        assert client.connection.dropped


def test_a_step_of_the_clock_ends_no_session(tmp_path):
    server = AttachedServer(tmp_path, Reading())
    connect(server).log_in(**HOUR)
    server.clock.wall_ns = lambda: 0
    server.pass_time(120)
    assert len(server.server.sessions) == 1


def test_a_session_ends_with_its_password_or_user_certificate(tmp_path):
    server, users = AttachedServer(tmp_path, Reading()), UserStore(tmp_path)
    password = structures.UserNameIdentityToken(user_name=USER[0], password=USER[1].encode())
    connect(server).log_in(password, **HOUR)
    engineer = connect(server)
    created = engineer.send_request(engineer.client.create_session(**HOUR))
    engineer.client.on_session_created(created)
    token = structures.X509IdentityToken(certificate_data=der(certificate_of("user")))
    request = engineer.client.activate_session(token)
    signature = sign(POLICIES[POLICY], key_of("user"), server_identity().certificate + created.server_nonce)
    request.user_token_signature = structures.SignatureData(signature=signature)
    engineer.send_request(request)

    def users_after_a_minute():
        server.pass_time(60)
        return [session.user for session in server.server.sessions]

    assert users_after_a_minute() == [USER[0], "engineer"]
    users.set_password(USER[0], "quite another phrase")
    assert users_after_a_minute() == ["engineer"]
    users.remove("engineer")
    users.add("engineer", Role.ENGINEER)
    assert users_after_a_minute() == []
