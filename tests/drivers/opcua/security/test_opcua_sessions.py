"""Sessions: creation, authentication, and resumption after a lost connection."""

from __future__ import annotations

from typing import Any

import pytest

from drivers.opcua import channel, structures
from drivers.opcua.security.security_policies import NONCE_SIZE, POLICIES, sign
from drivers.opcua.server import MESSAGE_SIZE_MAX
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.api.users.store import Role, UserStore
from tests.drivers.opcua.attached import AttachedClient, AttachedServer, server_identity
from tests.drivers.opcua.running_server import SERVER_URI, USER, Reading
from tests.drivers.opcua.scripted_client import URL, certificate_of, der, key_of
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

BASIC = next(iter(POLICIES))
ENCRYPTED = (BASIC, SecurityMode.SIGN_AND_ENCRYPT)
READ = structures.ReadRequest
VALUES = [structures.ReadValueId(attribute_id=13)]


@pytest.fixture
def reading() -> Reading:
    return Reading()


@pytest.fixture
def server(tmp_path, reading) -> AttachedServer:
    return AttachedServer(tmp_path, reading, sessions_max=5)


def read(client: AttachedClient) -> Any:
    """Read a value. Return 21.5 if the client is served, otherwise the status code."""
    response = client.send_request(READ(nodes_to_read=VALUES))
    return response if isinstance(response, int) else response.results[0].value.value


def test_session_resumes_on_new_connection(server, reading):
    first = server.connect(*ENCRYPTED)
    first.log_in()
    assert read(first) == 21.5
    first.leave()
    (session,) = reading.sessions
    assert not session.is_connected
    second = server.connect(*ENCRYPTED)
    second.client.token, second.client.server_nonce = first.client.token, session.nonce
    assert read(second) == StatusCode.BadSessionIdInvalid  # it must first be activated on this connection
    assert second.send_request(second.client.activate_session()).server_nonce == session.nonce
    assert read(second) == 21.5
    assert reading.closed == []


def test_a_session_belongs_to_one_certificate_and_user(server):
    first = server.connect(*ENCRYPTED)
    first.log_in()
    (session,) = server.server.sessions
    (server.trusted / "other.der").write_bytes(der(certificate_of("other")))
    thief = server.connect(*ENCRYPTED, name="other")
    thief.client.token, thief.client.server_nonce = first.client.token, session.nonce
    assert thief.send_request(thief.client.activate_session()) == StatusCode.BadSecurityChecksFailed
    assert read(thief) == StatusCode.BadSessionIdInvalid
    reconnected = server.connect(*ENCRYPTED)
    reconnected.client.token, reconnected.client.server_nonce = first.client.token, session.nonce
    other_user = structures.UserNameIdentityToken(user_name=USER[0], password=USER[1].encode())
    assert (
        reconnected.send_request(reconnected.client.activate_session(other_user))
        == StatusCode.BadIdentityTokenRejected
    )
    assert read(first) == 21.5


def test_idle_session_times_out_and_services_are_notified(server, reading):
    client = server.connect()
    client.log_in(requested_session_timeout=20_000.0)
    read(client)
    server.pass_time(19)
    assert read(client) == 21.5
    server.pass_time(19)
    assert reading.closed == []
    server.pass_time(2)
    assert reading.closed == [(reading.sessions[0], False)]
    assert read(client) == StatusCode.BadSessionIdInvalid


def test_a_closed_session_is_closed(server, reading):
    client = server.connect()
    client.log_in()
    client.send_request(structures.CloseSessionRequest(delete_subscriptions=True))
    ((_, deletes),) = reading.closed
    assert deletes
    assert read(client) == StatusCode.BadSessionIdInvalid


@pytest.mark.parametrize(("asked_ms", "given_ms"), [(1.0, 10_000.0), (1e12, 3_600_000.0), (0.0, 3_600_000.0)])
def test_session_timeout_is_clamped(server, asked_ms, given_ms):
    client = server.connect()
    created = client.send_request(client.client.create_session(requested_session_timeout=asked_ms))
    assert created.revised_session_timeout == given_ms
    assert created.max_request_message_size == MESSAGE_SIZE_MAX


def test_unactivated_sessions_are_evicted(server):
    working = server.connect()
    working.log_in()
    for _ in range(20):
        idle = server.connect()
        idle.send_request(idle.client.create_session())
        assert len(server.server.sessions) <= 5
    assert read(working) == 21.5
    server.pass_time(11)
    assert len(server.server.sessions) == 1


def test_repeated_disconnects_do_not_lock_out_other_clients(server, reading):
    working = server.connect()
    working.log_in()
    for number in range(30):
        client = server.connect()
        assert not isinstance(client.log_in(requested_session_timeout=3_600_000.0), int), number
        client.leave()
        server.pass_time(1)
        assert read(working) == 21.5
    assert len(server.server.sessions) == 5
    assert not any(deletes for _, deletes in reading.closed)  # another session may transfer the subscriptions


def test_pending_request_can_be_cancelled(server):
    client = server.connect()
    client.log_in()
    late = []
    server.server.services[READ] = lambda session, request, _: late.append((session, request))
    (handle,) = {client.client._count + 1}
    assert client.exchange(client.client.encode_request(READ())) == []
    service_fault, response = client.exchange(
        client.client.encode_request(structures.CancelRequest(request_handle=handle))
    )
    assert service_fault.response_header.service_result == StatusCode.BadRequestCancelledByClient
    assert service_fault.response_header.request_handle == handle
    assert response.cancel_count == 1
    ((session, request),) = late
    assert not session.respond(request, structures.ReadResponse())


def test_request_on_unactivated_session_fails_and_closes_it(server):
    client = server.connect()
    client.client.on_session_created(client.send_request(client.client.create_session()))
    assert read(client) == StatusCode.BadSessionNotActivated
    assert client.send_request(client.client.activate_session()) == StatusCode.BadSessionIdInvalid


def test_invalid_client_signature_is_rejected(server):
    client = server.connect(*ENCRYPTED)
    client.client.on_session_created(client.send_request(client.client.create_session()))
    request = client.client.activate_session()
    request.client_signature.signature = sign(POLICIES[BASIC], key_of("client"), b"something else")
    assert client.send_request(request) == StatusCode.BadApplicationSignatureInvalid


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({"client_nonce": b"short"}, StatusCode.BadNonceInvalid),
        ({"client_certificate": b"another"}, StatusCode.BadCertificateInvalid),
        (
            {"client_description": structures.ApplicationDescription(application_uri="urn:other")},
            StatusCode.BadCertificateUriInvalid,
        ),
    ],
)
def test_session_must_match_channel_identity(server, changes, status):
    assert server.connect(*ENCRYPTED).log_in(**changes) == status


# Users


def password_token(**changes: Any) -> structures.UserNameIdentityToken:
    return structures.UserNameIdentityToken(
        **({"user_name": USER[0], "password": USER[1].encode()} | changes)
    )


def test_correct_password_is_accepted_after_wrong_one(server):
    client = server.connect(*ENCRYPTED)
    for wrong_token in (password_token(password=b"wrong"), password_token(user_name="nobody")):
        assert client.log_in(wrong_token) == StatusCode.BadUserAccessDenied
    assert client.send_request(client.client.activate_session(password_token())).server_nonce


def test_repeated_wrong_passwords_increase_delay(server):
    client = server.connect(*ENCRYPTED)
    wrong_token = password_token(password=b"a guess")
    assert {client.log_in(wrong_token) for _ in range(5)} == {StatusCode.BadUserAccessDenied}
    # the password is not even checked
    assert client.log_in(password_token()) == StatusCode.BadUserAccessDenied
    other = server.connect(*ENCRYPTED, host="10.0.0.6")
    assert other.log_in(password_token()).server_nonce
    server.pass_time(1.1)
    assert client.log_in(wrong_token) == StatusCode.BadUserAccessDenied
    server.pass_time(1.1)
    assert client.log_in(password_token()) == StatusCode.BadUserAccessDenied
    server.pass_time(1)
    assert client.log_in(password_token()).server_nonce
    assert client.log_in(wrong_token) == StatusCode.BadUserAccessDenied
    assert client.log_in(password_token()).server_nonce  # a single failure causes no delay


def test_role_change_and_user_removal_apply_to_open_session(server, tmp_path, reading):
    client = server.connect(*ENCRYPTED)
    client.exchange(client.client.open(renew=True, lifetime_ms=600_000))
    client.log_in(password_token())
    assert read(client) == 21.5
    (session,) = reading.sessions
    users = UserStore(tmp_path)
    users.set_role(USER[0], Role.VIEWER)
    server.pass_time(20)
    read(client)
    server.pass_time(20)
    read(client)
    server.pass_time(25)
    assert session.role is Role.VIEWER
    users.remove(USER[0])
    for _ in range(3):
        read(client)
        server.pass_time(25)
    assert read(client) == StatusCode.BadSessionIdInvalid
    assert reading.closed == [(session, True)]


@pytest.mark.parametrize(
    ("way", "token", "status"),
    [
        (
            (BASIC, SecurityMode.SIGN),
            password_token(),
            StatusCode.BadIdentityTokenInvalid,
        ),  # the password would be readable in transit
        (ENCRYPTED, password_token(encryption_algorithm="rot13"), StatusCode.BadIdentityTokenInvalid),
        (
            ENCRYPTED,
            password_token(encryption_algorithm=POLICIES[BASIC].encryption_algorithm, password=bytes(256)),
            StatusCode.BadIdentityTokenInvalid,
        ),
        (ENCRYPTED, password_token(password=b"x" * 5000), StatusCode.BadIdentityTokenInvalid),
        (
            ENCRYPTED,
            password_token(encryption_algorithm=POLICIES[BASIC].encryption_algorithm, password=bytes(8192)),
            StatusCode.BadIdentityTokenInvalid,
        ),
        (
            ENCRYPTED,
            structures.X509IdentityToken(certificate_data=b"none"),
            StatusCode.BadIdentityTokenInvalid,
        ),
        (
            ENCRYPTED,
            structures.X509IdentityToken(certificate_data=der(certificate_of("user"))),
            StatusCode.BadUserSignatureInvalid,
        ),
        (ENCRYPTED, structures.IssuedIdentityToken(), StatusCode.BadIdentityTokenRejected),
    ],
)
def test_invalid_identity_token_returns_status(server, way, token, status):
    assert server.connect(*way).log_in(token) == status


def test_an_encrypted_password_cannot_be_used_again(server):
    """An encrypted password contains the nonce of its session."""
    client = server.connect(BASIC, SecurityMode.SIGN)
    client.client.on_session_created(client.send_request(client.client.create_session()))
    envelope = client.client.envelope
    assert envelope is not None
    secret = USER[1].encode() + client.client.server_nonce
    token = password_token(
        encryption_algorithm=POLICIES[BASIC].encryption_algorithm,
        password=envelope.encrypt(len(secret).to_bytes(4, "little") + secret),
    )
    assert client.send_request(client.client.activate_session(token)).server_nonce
    assert server.connect(BASIC, SecurityMode.SIGN).log_in(token) == StatusCode.BadIdentityTokenInvalid


# Discovery


def test_endpoints_have_the_host_that_the_client_asked_for(server):
    """Behind NAT and in containers, only the client knows the host name."""
    client = server.connect()
    for url in ("opc.tcp://plant.example:14840/gw", None):
        response = client.send_request(structures.GetEndpointsRequest(endpoint_url=url))
        assert {endpoint.endpoint_url for endpoint in response.endpoints} == {url or URL}
        assert len(response.endpoints) == 7
        assert all(
            endpoint.server_certificate == server_identity().certificate for endpoint in response.endpoints
        )
        (application,) = client.send_request(structures.FindServersRequest(endpoint_url=url)).servers
        assert (application.application_uri, list(application.discovery_urls)) == (SERVER_URI, [url or URL])
    assert client.send_request(structures.GetEndpointsRequest(profile_uris=["https"])).endpoints == []
    assert client.send_request(structures.FindServersRequest(server_uris=["urn:other"])).servers == []


def test_unsecured_channel_allows_only_discovery(tmp_path):
    server = AttachedServer(tmp_path, Reading(), modes=[SecurityMode.SIGN_AND_ENCRYPT])
    client = server.connect()
    assert len(client.send_request(structures.GetEndpointsRequest()).endpoints) == 3
    assert client.log_in() == StatusCode.BadSecurityPolicyRejected
    signing = server.connect(BASIC, SecurityMode.SIGN)
    assert signing.client.errors[0].startswith("BadSecurityModeRejected")


def test_certificate_validity_is_not_checked_while_clock_is_unsynchronised(server):
    server.clock.now_ns = -9 * 365 * 86_400 * 10**9  # as after booting without a clock battery
    assert server.connect(*ENCRYPTED).client.errors[0].startswith("BadCertificateTimeInvalid")
    server.clock.is_synchronised = lambda: False
    assert server.connect(*ENCRYPTED).log_in().server_nonce


def test_untrusted_client_is_rejected_and_disconnected(server):
    untrusted = server.connect(*ENCRYPTED, name="stranger")
    assert untrusted.client.errors[0].startswith(
        "BadCertificateUntrusted: 'Edge Gateway stranger.test' is not"
    )
    server.finish()
    assert untrusted.connection.dropped == "closed"


# Requests


def test_unsupported_or_malformed_request_returns_status(server, caplog):
    client = server.connect()
    client.log_in()
    assert client.send_request(structures.QueryFirstRequest()) == StatusCode.BadServiceUnsupported
    request = READ(nodes_to_read=VALUES)
    request.request_header.request_handle = 99
    broken = structures.encode(request)[:-3]
    for body, status, handle in (
        (broken, StatusCode.BadDecodingError, 99),
        (structures.encode(structures.Range()), StatusCode.BadServiceUnsupported, 0),
        (b"", StatusCode.BadServiceUnsupported, 0),
        (b"\1\4\xff\xff", StatusCode.BadServiceUnsupported, 0),
    ):
        (response,) = client.exchange(client.client.encode_raw_request(body))
        assert isinstance(response, structures.ServiceFault)
        assert (response.response_header.service_result, response.response_header.request_handle) == (
            status,
            handle,
        )
    assert read(client) == 21.5
    rejections = [record for record in caplog.records if "client rejected" in record.message]
    assert len(rejections) == 2  # one per status code, however often it occurs
    server.pass_time(3_601)
    client = server.connect()
    caplog.clear()
    client.exchange(client.client.encode_raw_request(b""))
    assert len(caplog.records) == 1


def test_exception_in_service_is_internal_error(server, reading, caplog):
    client = server.connect()
    client.log_in()
    server.server.services[READ] = lambda *_: 1 / 0
    assert read(client) == StatusCode.BadInternalError
    assert "ZeroDivisionError" in caplog.text


def test_response_too_large_for_client_is_service_fault(server):
    client = server.connect()
    client.log_in()
    client.link.session.conversation.send_message_size_max = 1000
    assert client.send_request(READ(nodes_to_read=VALUES * 100)) == StatusCode.BadResponseTooLarge
    assert read(client) == 21.5


@reaches("drivers.opcua.channel.UNSENT_BYTES_MAX")
def test_client_that_does_not_read_responses_is_dropped(server, monkeypatch):
    monkeypatch.setattr(channel, "UNSENT_BYTES_MAX", 100_000)
    client = server.connect()
    client.log_in()
    request = READ(nodes_to_read=VALUES * 500)
    for _ in range(200):
        client.link.link_events(client.link.session.receive(client.client.encode_request(request), 0))
        if client.connection.dropped:
            break
    assert client.connection.dropped == "the client sends requests but does not read responses"
    assert client.link.session._unsent_bytes < 120_000


def test_anonymous_login_is_rejected_unless_allowed(tmp_path, reading):
    server = AttachedServer(tmp_path, reading, anonymous=None)
    for token in (None, structures.AnonymousIdentityToken(policy_id="anonymous")):
        client = server.connect(*ENCRYPTED)
        assert client.log_in(token) == StatusCode.BadIdentityTokenRejected
        assert read(client) == StatusCode.BadSessionNotActivated
    (endpoint, *_) = client.send_request(structures.GetEndpointsRequest()).endpoints
    assert [policy.policy_id for policy in endpoint.user_identity_tokens] == ["username", "certificate"]
    user = structures.UserNameIdentityToken(user_name=USER[0], password=USER[1].encode())
    assert not isinstance(server.connect(*ENCRYPTED).log_in(user), int)


def test_unknown_authentication_token_is_rejected(server):
    client = server.connect()
    client.client.token = NodeId(0, bytes(NONCE_SIZE))
    assert read(client) == StatusCode.BadSessionIdInvalid


def test_expiring_certificate_is_logged_daily(server, caplog):
    days = 86_400 * 10**9
    server.server.endpoints.identity = server_identity()._replace(ends_ns=server.clock.wall_ns() + 92 * days)
    server.pass_time(1.5 * 86_400)
    assert caplog.records == []
    server.pass_time(2 * 86_400)
    assert [record.days_left for record in caplog.records] == [89, 88]


def test_frame_monitor_decodes_encrypted_channel_without_secrets(server):
    server.server.frames.watch(0, 60 * 10**9)
    client = server.connect(*ENCRYPTED)
    client.log_in(password_token())
    values = [structures.ReadValueId(node_id=NodeId(1, "press-1/temp"), attribute_id=13)]
    client.send_request(READ(nodes_to_read=values * 20))
    client.send_request(structures.QueryFirstRequest())
    client.exchange(b"GET / HTTP/1.1\r\n")
    frames, _ = server.server.frames.read(0)
    texts = [frame.text.partition(": ")[2] for frame in frames]
    assert [text.split()[1] for text in texts[:4]] == [
        "CreateSessionRequest",
        "CreateSessionResponse",
        "ActivateSessionRequest",
        "ActivateSessionResponse",
    ]
    node_text = "{node_id=ns=1;s=press-1/temp, attribute_id=Value}"
    assert texts[4].endswith(f" ReadRequest nodes_to_read=[{', '.join([node_text] * 8)}, and 12 more]")
    assert "results=[21.5 2026-05-01T00:00:00" in texts[5]
    assert texts[7].endswith("ServiceFault BadServiceUnsupported")
    assert texts[8].startswith("BadTcpMessageTypeInvalid: not an OPC UA message")
    everything = "".join(frame.text + bytes.fromhex(frame.hex).decode(errors="replace") for frame in frames)
    assert USER[1] not in everything
    assert client.client.token.identifier not in b"".join(bytes.fromhex(frame.hex) for frame in frames)
