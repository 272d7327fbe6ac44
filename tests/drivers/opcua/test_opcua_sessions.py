"""Sessions: who gets one, who keeps it when the connection is gone, and who never does."""

from __future__ import annotations

from typing import Any

import pytest

from drivers.opcua import channel, structures
from drivers.opcua.security_policies import NONCE_SIZE, POLICIES, sign
from drivers.opcua.server import MESSAGE_SIZE_MAX
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.api.users.store import Role, UserStore
from tests.declared_limits import reaches
from tests.drivers.opcua.attached import AttachedClient, AttachedServer, server_identity
from tests.drivers.opcua.running_server import SERVER_URI, USER, Reading
from tests.drivers.opcua.scripted_client import URL, certificate_of, der, key_of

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
    """Whether a client is served: 21.5, or the status code."""
    answer = client.ask(READ(nodes_to_read=VALUES))
    return answer if isinstance(answer, int) else answer.results[0].value.value


def test_a_lost_connection_is_continued_on_another(server, reading):
    first = server.connect(*ENCRYPTED)
    first.log_in()
    assert read(first) == 21.5
    first.leave()
    (session,) = reading.sessions
    assert not session.is_connected
    second = server.connect(*ENCRYPTED)
    second.client.token, second.client.server_nonce = first.client.token, session.nonce
    assert read(second) == StatusCode.BadSessionIdInvalid  # not before it is activated there
    assert second.ask(second.client.activate_session()).server_nonce == session.nonce
    assert read(second) == 21.5
    assert reading.closed == []


def test_a_session_belongs_to_one_certificate_and_user(server):
    first = server.connect(*ENCRYPTED)
    first.log_in()
    (session,) = server.server.sessions
    (server.trusted / "other.der").write_bytes(der(certificate_of("other")))
    thief = server.connect(*ENCRYPTED, name="other")
    thief.client.token, thief.client.server_nonce = first.client.token, session.nonce
    assert thief.ask(thief.client.activate_session()) == StatusCode.BadSecurityChecksFailed
    assert read(thief) == StatusCode.BadSessionIdInvalid
    again = server.connect(*ENCRYPTED)
    again.client.token, again.client.server_nonce = first.client.token, session.nonce
    other_user = structures.UserNameIdentityToken(user_name=USER[0], password=USER[1].encode())
    assert again.ask(again.client.activate_session(other_user)) == StatusCode.BadIdentityTokenRejected
    assert read(first) == 21.5


def test_a_silent_session_ends_and_is_told(server, reading):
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
    client.ask(structures.CloseSessionRequest(delete_subscriptions=True))
    ((_, deletes),) = reading.closed
    assert deletes
    assert read(client) == StatusCode.BadSessionIdInvalid


@pytest.mark.parametrize(("asked_ms", "given_ms"), [(1.0, 10_000.0), (1e12, 3_600_000.0), (0.0, 3_600_000.0)])
def test_timeouts_are_revised_to_what_holds(server, asked_ms, given_ms):
    client = server.connect()
    created = client.ask(client.client.create_session(requested_session_timeout=asked_ms))
    assert created.revised_session_timeout == given_ms
    assert created.max_request_message_size == MESSAGE_SIZE_MAX


def test_sessions_that_are_never_activated_give_way(server):
    working = server.connect()
    working.log_in()
    for _ in range(20):
        idle = server.connect()
        idle.ask(idle.client.create_session())
        assert len(server.server.sessions) <= 5
    assert read(working) == 21.5
    server.pass_time(11)
    assert len(server.server.sessions) == 1


def test_clients_that_vanish_again_and_again_lock_nobody_out(server, reading):
    working = server.connect()
    working.log_in()
    for number in range(30):
        client = server.connect()
        assert not isinstance(client.log_in(requested_session_timeout=3_600_000.0), int), number
        client.leave()
        server.pass_time(1)
        assert read(working) == 21.5
    assert len(server.server.sessions) == 5
    assert not any(deletes for _, deletes in reading.closed)  # another session may continue the subscriptions


def test_a_request_that_waits_can_be_cancelled(server):
    client = server.connect()
    client.log_in()
    late = []
    server.server.services[READ] = lambda session, request, _: late.append((session, request))
    (handle,) = {client.client._count + 1}
    assert client.say(client.client.ask(READ())) == []
    fault, answer = client.say(client.client.ask(structures.CancelRequest(request_handle=handle)))
    assert fault.response_header.service_result == StatusCode.BadRequestCancelledByClient
    assert fault.response_header.request_handle == handle
    assert answer.cancel_count == 1
    ((session, request),) = late
    assert not session.answer(request, structures.ReadResponse())


def test_an_unactivated_session_answers_nothing_and_ends(server):
    client = server.connect()
    client.client.created(client.ask(client.client.create_session()))
    assert read(client) == StatusCode.BadSessionNotActivated
    assert client.ask(client.client.activate_session()) == StatusCode.BadSessionIdInvalid


def test_who_signs_with_another_key_is_not_the_client(server):
    client = server.connect(*ENCRYPTED)
    client.client.created(client.ask(client.client.create_session()))
    request = client.client.activate_session()
    request.client_signature.signature = sign(POLICIES[BASIC], key_of("client"), b"something else")
    assert client.ask(request) == StatusCode.BadApplicationSignatureInvalid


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
def test_a_session_is_for_whom_the_channel_is(server, changes, status):
    assert server.connect(*ENCRYPTED).log_in(**changes) == status


# Users


def password_token(**changes: Any) -> structures.UserNameIdentityToken:
    return structures.UserNameIdentityToken(
        **({"user_name": USER[0], "password": USER[1].encode()} | changes)
    )


def test_a_wrong_password_is_refused_and_the_next_one_counts(server):
    client = server.connect(*ENCRYPTED)
    for wrong in (password_token(password=b"wrong"), password_token(user_name="nobody")):
        assert client.log_in(wrong) == StatusCode.BadUserAccessDenied
    assert client.ask(client.client.activate_session(password_token())).server_nonce


def test_who_guesses_passwords_waits_longer_and_longer(server):
    client = server.connect(*ENCRYPTED)
    wrong = password_token(password=b"a guess")
    assert {client.log_in(wrong) for _ in range(5)} == {StatusCode.BadUserAccessDenied}
    assert client.log_in(password_token()) == StatusCode.BadUserAccessDenied  # not even looked at
    other = server.connect(*ENCRYPTED, host="10.0.0.6")
    assert other.log_in(password_token()).server_nonce
    server.pass_time(1.1)
    assert client.log_in(wrong) == StatusCode.BadUserAccessDenied
    server.pass_time(1.1)
    assert client.log_in(password_token()) == StatusCode.BadUserAccessDenied
    server.pass_time(1)
    assert client.log_in(password_token()).server_nonce
    assert client.log_in(wrong) == StatusCode.BadUserAccessDenied
    assert client.log_in(password_token()).server_nonce  # one slip is nothing


def test_who_is_logged_in_has_the_role_of_now(server, tmp_path, reading):
    client = server.connect(*ENCRYPTED)
    client.say(client.client.open(renew=True, lifetime_ms=600_000))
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
        ),  # readable on the way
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
def test_a_token_that_proves_nothing_has_its_status(server, way, token, status):
    assert server.connect(*way).log_in(token) == status


def test_an_encrypted_password_cannot_be_used_again(server):
    """What was encrypted for one session has the nonce of that session in it."""
    client = server.connect(BASIC, SecurityMode.SIGN)
    client.client.created(client.ask(client.client.create_session()))
    envelope = client.client.envelope
    assert envelope is not None
    secret = USER[1].encode() + client.client.server_nonce
    token = password_token(
        encryption_algorithm=POLICIES[BASIC].encryption_algorithm,
        password=envelope.encrypt(len(secret).to_bytes(4, "little") + secret),
    )
    assert client.ask(client.client.activate_session(token)).server_nonce
    assert server.connect(BASIC, SecurityMode.SIGN).log_in(token) == StatusCode.BadIdentityTokenInvalid


# Discovery


def test_endpoints_have_the_host_that_the_client_asked_for(server):
    """Behind NAT and in containers only the client knows it."""
    client = server.connect()
    for url in ("opc.tcp://plant.example:14840/gw", None):
        answer = client.ask(structures.GetEndpointsRequest(endpoint_url=url))
        assert {one.endpoint_url for one in answer.endpoints} == {url or URL}
        assert len(answer.endpoints) == 7
        assert all(one.server_certificate == server_identity().certificate for one in answer.endpoints)
        (found,) = client.ask(structures.FindServersRequest(endpoint_url=url)).servers
        assert (found.application_uri, list(found.discovery_urls)) == (SERVER_URI, [url or URL])
    assert client.ask(structures.GetEndpointsRequest(profile_uris=["https"])).endpoints == []
    assert client.ask(structures.FindServersRequest(server_uris=["urn:other"])).servers == []


def test_without_security_there_are_only_questions(tmp_path):
    server = AttachedServer(tmp_path, Reading(), modes=[SecurityMode.SIGN_AND_ENCRYPT])
    client = server.connect()
    assert len(client.ask(structures.GetEndpointsRequest()).endpoints) == 3
    assert client.log_in() == StatusCode.BadSecurityPolicyRejected
    signing = server.connect(BASIC, SecurityMode.SIGN)
    assert signing.client.errors[0].startswith("BadSecurityModeRejected")


def test_while_our_clock_may_be_wrong_it_cuts_nobody_off(server):
    server.clock.now_ns = -9 * 365 * 86_400 * 10**9  # as after a start without a battery
    assert server.connect(*ENCRYPTED).client.errors[0].startswith("BadCertificateTimeInvalid")
    server.clock.is_synchronised = lambda: False
    assert server.connect(*ENCRYPTED).log_in().server_nonce


def test_a_stranger_leaves_its_certificate(server):
    stranger = server.connect(*ENCRYPTED, name="stranger")
    assert stranger.client.errors[0].startswith(
        "BadCertificateUntrusted: 'Edge Gateway stranger.test' is not"
    )
    server.finish()
    assert stranger.connection.dropped == "closed"


# Requests


def test_what_is_no_service_has_its_status(server, caplog):
    client = server.connect()
    client.log_in()
    assert client.ask(structures.QueryFirstRequest()) == StatusCode.BadServiceUnsupported
    request = READ(nodes_to_read=VALUES)
    request.request_header.request_handle = 99
    broken = structures.encode(request)[:-3]
    for body, status, handle in (
        (broken, StatusCode.BadDecodingError, 99),
        (structures.encode(structures.Range()), StatusCode.BadServiceUnsupported, 0),
        (b"", StatusCode.BadServiceUnsupported, 0),
        (b"\1\4\xff\xff", StatusCode.BadServiceUnsupported, 0),
    ):
        (answer,) = client.say(client.client.ask_raw(body))
        assert isinstance(answer, structures.ServiceFault)
        assert (answer.response_header.service_result, answer.response_header.request_handle) == (
            status,
            handle,
        )
    assert read(client) == 21.5
    refused = [record for record in caplog.records if "refused" in record.message]
    assert len(refused) == 2  # one for each status, however often
    server.pass_time(3_601)
    client = server.connect()
    caplog.clear()
    client.say(client.client.ask_raw(b""))
    assert len(caplog.records) == 1


def test_a_fault_of_a_service_is_one_of_ours(server, reading, caplog):
    client = server.connect()
    client.log_in()
    server.server.services[READ] = lambda *_: 1 / 0
    assert read(client) == StatusCode.BadInternalError
    assert "ZeroDivisionError" in caplog.text


def test_an_answer_that_the_client_cannot_take_is_a_fault(server):
    client = server.connect()
    client.log_in()
    client.link.session.conversation.send_message_size_max = 1000
    assert client.ask(READ(nodes_to_read=VALUES * 100)) == StatusCode.BadResponseTooLarge
    assert read(client) == 21.5


@reaches("drivers.opcua.channel.UNSENT_BYTES_MAX")
def test_who_takes_no_answers_is_dropped(server, monkeypatch):
    monkeypatch.setattr(channel, "UNSENT_BYTES_MAX", 100_000)
    client = server.connect()
    client.log_in()
    question = READ(nodes_to_read=VALUES * 500)
    for _ in range(200):
        client.link.link_events(client.link.session.receive(client.client.ask(question), 0))
        if client.connection.dropped:
            break
    assert client.connection.dropped == "it asks on and takes no answers"
    assert client.link.session._unsent_bytes < 120_000


def test_without_a_user_nobody_gets_in_unless_that_is_allowed(tmp_path, reading):
    server = AttachedServer(tmp_path, reading, anonymous=None)
    for token in (None, structures.AnonymousIdentityToken(policy_id="anonymous")):
        client = server.connect(*ENCRYPTED)
        assert client.log_in(token) == StatusCode.BadIdentityTokenRejected
        assert read(client) == StatusCode.BadSessionNotActivated
    (endpoint, *_) = client.ask(structures.GetEndpointsRequest()).endpoints
    assert [one.policy_id for one in endpoint.user_identity_tokens] == ["username", "certificate"]
    user = structures.UserNameIdentityToken(user_name=USER[0], password=USER[1].encode())
    assert not isinstance(server.connect(*ENCRYPTED).log_in(user), int)


def test_a_token_of_nobody_is_refused(server):
    client = server.connect()
    client.client.token = NodeId(0, bytes(NONCE_SIZE))
    assert read(client) == StatusCode.BadSessionIdInvalid


def test_a_certificate_that_ends_soon_is_told_each_day(server, caplog):
    days = 86_400 * 10**9
    server.server.endpoints.identity = server_identity()._replace(ends_ns=server.clock.wall_ns() + 92 * days)
    server.pass_time(1.5 * 86_400)
    assert caplog.records == []
    server.pass_time(2 * 86_400)
    assert [record.days_left for record in caplog.records] == [89, 88]


def test_people_read_along_on_an_encrypted_channel_but_no_secrets(server):
    server.server.frames.watch(0, 60 * 10**9)
    client = server.connect(*ENCRYPTED)
    client.log_in(password_token())
    values = [structures.ReadValueId(node_id=NodeId(1, "press-1/temp"), attribute_id=13)]
    client.ask(READ(nodes_to_read=values * 20))
    client.ask(structures.QueryFirstRequest())
    client.say(b"GET / HTTP/1.1\r\n")
    frames, _ = server.server.frames.read(0)
    shown = [frame.text.partition(": ")[2] for frame in frames]
    assert [one.split()[1] for one in shown[:4]] == [
        "CreateSessionRequest",
        "CreateSessionResponse",
        "ActivateSessionRequest",
        "ActivateSessionResponse",
    ]
    one = "{node_id=ns=1;s=press-1/temp, attribute_id=Value}"
    assert shown[4].endswith(f" ReadRequest nodes_to_read=[{', '.join([one] * 8)}, and 12 more]")
    assert "results=[21.5 2026-05-01T00:00:00" in shown[5]
    assert shown[7].endswith("ServiceFault BadServiceUnsupported")
    assert shown[8].startswith("BadTcpMessageTypeInvalid: no OPC UA")
    everything = "".join(frame.text + bytes.fromhex(frame.hex).decode(errors="replace") for frame in frames)
    assert USER[1] not in everything
    assert client.client.token.identifier not in b"".join(bytes.fromhex(frame.hex) for frame in frames)
