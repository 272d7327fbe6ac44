"""Adding, changing, revoking and removing applications takes effect at every member."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.applications.issuer import InvalidCredentialsError
from gateway.cluster.storage.errors import Failure
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member


@in_loop
async def test_application_authenticates_with_its_secret() -> None:
    member = Member()
    secret = await member.add("mes", "read,write recipes/*", "command press/sp")
    assert secret.startswith("gws_")
    assert not any(secret.encode() in value for _, value in member.engine.internal_items().items())
    issued = await member.issuer.issue("mes", secret, "")
    assert issued.expires_in_s == 600
    caller = member.caller(issued.token)
    assert caller.name == "mes"
    assert caller.may_read("recipes/7")
    code, listed = await member.request("GET")
    assert code == 200
    assert [
        (application["id"], application["may"], application["state"], application["made_by"])
        for application in listed
    ] == [("mes", ["read,write recipes/*", "command press/sp"], "active", "user:anna")]
    assert "secret" not in listed[0]


@in_loop
async def test_every_member_accepts_every_members_tokens() -> None:
    """A member that does not know an application yet queries the store."""
    first = Member()
    second = Member(first.clock, first.engine)
    first.engine.feeds = (first.directory,)  # the second member's copy lags
    secret = await first.add("mes", "read *")
    token = (await first.issuer.issue("mes", secret, "")).token
    first.clock.advance(1)
    assert (await second.issuer.issue("mes", secret, "")).expires_in_s == 600
    with pytest.raises(Failure):  # the signing key is not known here yet
        second.caller(token)
    for key, value in first.engine.internal_items().items():
        second.directory.apply_change(key, value)
    assert second.caller(token).name == "mes"


@in_loop
async def test_revoked_application_is_rejected_until_it_has_a_new_secret() -> None:
    member = Member()
    secret = await member.add("mes", "read *")
    token = (await member.issuer.issue("mes", secret, "")).token
    member.caller(token)
    code, view = await member.request("DELETE", "/mes/secret")
    assert (code, view["state"]) == (200, "revoked")
    with pytest.raises(Failure):
        member.caller(token)
    with pytest.raises(InvalidCredentialsError):
        await member.issuer.issue("mes", secret, "")
    code, view = await member.request("POST", "/mes/secret", {})
    assert (code, view["state"]) == (201, "active")
    new = (await member.issuer.issue("mes", view["secret"], "")).token
    assert member.caller(new).name == "mes"
    with pytest.raises(Failure):
        member.caller(token)


@in_loop
async def test_old_secret_stays_valid_for_the_grace_period() -> None:
    member = Member()
    old = await member.add("mes", "read *")
    _, view = await member.request("POST", "/mes/secret", {"keep_old_s": 60})
    for secret in (old, view["secret"]):
        token = (await member.issuer.issue("mes", secret, "")).token
    member.clock.advance(61)
    assert member.caller(token).name == "mes"
    with pytest.raises(InvalidCredentialsError):
        await member.issuer.issue("mes", old, "")
    _, newest = await member.request("POST", "/mes/secret", {"keep_old_s": 0})
    with pytest.raises(Failure):  # tokens issued for the old secret expire with it
        member.caller(token)
    assert (await member.issuer.issue("mes", newest["secret"], "")).token


@in_loop
async def test_application_expires_at_its_end_date() -> None:
    member = Member()
    until_ms = member.clock.wall_ns() // 1_000_000 + 100_000
    secret = await member.add("ward", "read *", until_ms=until_ms)
    issued = await member.issuer.issue("ward", secret, "")
    assert issued.expires_in_s == 100
    member.caller(issued.token)
    member.clock.advance(100)
    with pytest.raises(Failure):
        member.caller(issued.token)
    with pytest.raises(InvalidCredentialsError):
        await member.issuer.issue("ward", secret, "")
    assert (await member.request("GET"))[1][0]["state"] == "ended"


@in_loop
async def test_recreated_application_does_not_accept_old_tokens() -> None:
    member = Member()
    token = (await member.issuer.issue("mes", await member.add("mes", "read *"), "")).token
    assert await member.request("DELETE", "/mes") == (204, None)
    member.clock.advance(1)
    await member.add("mes", "read *")
    with pytest.raises(Failure):
        member.caller(token)


@in_loop
async def test_signing_keys_are_rotated_before_expiry_and_removed_after() -> None:
    member = Member()
    secret = await member.add("mes", "read *")
    first = await member.keys.current()
    token = (await member.issuer.issue("mes", secret, "")).token
    member.clock.advance(12 * 3600 - 1)
    assert (await member.keys.current()).id == first.id
    assert len(member.directory.keys()) == 1
    member.clock.advance(1)
    member.engine.failure = (
        "no member is reachable"  # a new key cannot be stored, so the old one stays in use
    )
    assert (await member.keys.current()).id == first.id
    member.engine.failure = ""
    assert (await member.keys.current()).id == first.id
    assert member.issuer.key_set().count(b'"kid"') == 2  # the new key is published before it signs
    member.clock.advance(10)
    second = await member.keys.current()
    assert set(member.directory.keys()) == {first.id, second.id}
    with pytest.raises(Failure):
        member.caller(token)  # that token expired long ago
    member.clock.advance(24 * 3600)
    third = await member.keys.current()
    assert set(member.directory.keys()) == {second.id, third.id}


@pytest.mark.parametrize(
    ("ask", "code", "says"),
    [
        (("POST", "", {"id": "a b", "may": ["read *"]}), 400, "invalid name 'a b'"),
        (("POST", "", {"id": "mes", "may": []}), 400, "found no rights"),
        (("POST", "", {"id": "mes", "may": ["rea *"]}), 400, "found the verb 'rea'"),
        (("POST", "", {"id": "mes", "may": ["read *"], "until_ms": 5}), 400, "a time in the past"),
        (("POST", "", {"id": "there", "may": ["read *"]}), 409, "application there already exists"),
        (("POST", "", {"id": "mes", "may": ["read *"], "keys": 5}), 400, "keys"),
        (("PATCH", "/there", {}), 400, "found no changes"),
        (("PATCH", "/there", {"may": []}), 400, "found no rights"),
        (("PATCH", "/there", {"until_ms": 5}), 400, "a time in the past"),
        (("PATCH", "/there", {"until_ms": 0}), 400, "a time in the past"),
        (("PATCH", "/nobody", {"keys_max": 5}), 404, "application nobody not found"),
        (("DELETE", "/nobody"), 404, "application nobody not found"),
        (("DELETE", "/nobody/secret"), 404, "application nobody not found"),
        (("PUT", "/there"), 404, "no route for PUT"),
    ],
)
@in_loop
async def test_invalid_request_is_rejected_with_a_reason(ask: tuple[Any, ...], code: int, says: str) -> None:
    member = Member()
    await member.add("there", "read *")
    before = member.engine.store.revision
    status, problem = await member.request(*ask)
    assert status == code
    assert says in problem["detail"]
    assert member.engine.store.revision == before


@in_loop
async def test_unavailable_store_is_reported() -> None:
    member = Member()
    member.engine.failure = "no member is reachable"
    code, problem = await member.request("GET")
    assert code == 503
    assert problem["detail"] == "the site's store is not responding: no member is reachable"


@in_loop
async def test_expired_application_can_be_edited_and_extended() -> None:
    """The console's form sends every field, including an expiry time that has passed."""
    member = Member()
    until_ms = member.clock.wall_ns() // 1_000_000 + 1_000
    await member.add("mes", "read *", until_ms=until_ms)
    member.clock.advance(2)
    for new_until_ms, state in ((until_ms, "ended"), (until_ms + 60_000, "active"), (None, "active")):
        code, view = await member.request("PATCH", "/mes", {"keys_max": 5, "until_ms": new_until_ms})
        assert (code, view["until_ms"], view["state"]) == (200, new_until_ms, state)


@in_loop
async def test_concurrent_changes_are_all_applied() -> None:
    member = Member()
    await member.add("mes", "read *")
    changes = ({"keys_max": 5}, {"calls_per_s": 7}, {"may": ["read a/*"]})
    responses = await asyncio.gather(*(member.request("PATCH", "/mes", change) for change in changes))
    assert [code for code, _ in responses] == [200] * 3
    view = (await member.request("GET"))[1][0]
    assert (view["keys_max"], view["calls_per_s"], view["may"]) == (5, 7, ["read a/*"])


@in_loop
async def test_callers_get_unavailable_until_applications_are_loaded() -> None:
    """A client retries on UNAVAILABLE, but may stop if it is told that its token is invalid."""
    member = Member()
    token = (await member.issuer.issue("mes", await member.add("mes", "read *"), "")).token
    member.directory._loaded.clear()
    with pytest.raises(Failure, match="has not loaded the applications yet") as failure:
        member.caller(token)
    assert failure.value.code is grpc.StatusCode.UNAVAILABLE
    with pytest.raises(Failure, match="has not loaded the applications yet"):
        await member.issuer.issue("mes", "wrong", "")
