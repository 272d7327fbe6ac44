"""Applications are added, changed, revoked and removed, and every member hears of it."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest

from gateway.cluster.storage.applications.issuer import WrongSecret
from gateway.cluster.storage.errors import Failure
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member


@in_loop
async def test_an_application_gets_in_with_its_secret() -> None:
    member = Member()
    secret = await member.add("mes", "read,write recipes/*", "command press/sp")
    assert secret.startswith("gws_")
    assert not any(secret.encode() in value for _, value in member.engine.everything_ours().items())
    issued = await member.issuer.issue("mes", secret, "")
    assert issued.expires_in_s == 600
    caller = member.caller(issued.token)
    assert caller.name == "mes"
    assert caller.may_read("recipes/7")
    code, listed = await member.ask("GET")
    assert code == 200
    assert [(one["id"], one["may"], one["state"], one["made_by"]) for one in listed] == [
        ("mes", ["read,write recipes/*", "command press/sp"], "active", "user:anna")
    ]
    assert "secret" not in listed[0]


@in_loop
async def test_every_member_accepts_every_members_tokens() -> None:
    """One that has not heard of an application yet asks the store."""
    first = Member()
    second = Member(first.clock, first.engine)
    first.engine.feeds = (first.directory,)  # the other one's copy is behind
    secret = await first.add("mes", "read *")
    token = (await first.issuer.issue("mes", secret, "")).token
    first.clock.go_on(1)
    assert (await second.issuer.issue("mes", secret, "")).expires_in_s == 600
    with pytest.raises(Failure):  # its key is not known here yet
        second.caller(token)
    for key, value in first.engine.everything_ours().items():
        second.directory.take(key, value)
    assert second.caller(token).name == "mes"


@in_loop
async def test_a_revoked_application_is_out_everywhere_until_it_has_a_new_secret() -> None:
    member = Member()
    secret = await member.add("mes", "read *")
    token = (await member.issuer.issue("mes", secret, "")).token
    member.caller(token)
    code, view = await member.ask("DELETE", "/mes/secret")
    assert (code, view["state"]) == (200, "revoked")
    with pytest.raises(Failure):
        member.caller(token)
    with pytest.raises(WrongSecret):
        await member.issuer.issue("mes", secret, "")
    code, view = await member.ask("POST", "/mes/secret", {})
    assert (code, view["state"]) == (201, "active")
    new = (await member.issuer.issue("mes", view["secret"], "")).token
    assert member.caller(new).name == "mes"
    with pytest.raises(Failure):
        member.caller(token)


@in_loop
async def test_an_old_secret_holds_for_a_while() -> None:
    member = Member()
    old = await member.add("mes", "read *")
    _, view = await member.ask("POST", "/mes/secret", {"keep_old_s": 60})
    for secret in (old, view["secret"]):
        token = (await member.issuer.issue("mes", secret, "")).token
    member.clock.go_on(61)
    assert member.caller(token).name == "mes"
    with pytest.raises(WrongSecret):
        await member.issuer.issue("mes", old, "")
    _, newest = await member.ask("POST", "/mes/secret", {"keep_old_s": 0})
    with pytest.raises(Failure):  # tokens that somebody got with the old one end with it
        member.caller(token)
    assert (await member.issuer.issue("mes", newest["secret"], "")).token


@in_loop
async def test_a_contract_ends() -> None:
    member = Member()
    until_ms = member.clock.wall_ns() // 1_000_000 + 100_000
    secret = await member.add("ward", "read *", until_ms=until_ms)
    issued = await member.issuer.issue("ward", secret, "")
    assert issued.expires_in_s == 100
    member.caller(issued.token)
    member.clock.go_on(100)
    with pytest.raises(Failure):
        member.caller(issued.token)
    with pytest.raises(WrongSecret):
        await member.issuer.issue("ward", secret, "")
    assert (await member.ask("GET"))[1][0]["state"] == "ended"


@in_loop
async def test_one_of_the_same_name_is_another_application() -> None:
    member = Member()
    token = (await member.issuer.issue("mes", await member.add("mes", "read *"), "")).token
    assert await member.ask("DELETE", "/mes") == (204, None)
    member.clock.go_on(1)
    await member.add("mes", "read *")
    with pytest.raises(Failure):
        member.caller(token)


@in_loop
async def test_keys_are_renewed_before_they_end_and_cleared_after() -> None:
    member = Member()
    secret = await member.add("mes", "read *")
    first = await member.keys.current()
    token = (await member.issuer.issue("mes", secret, "")).token
    member.clock.go_on(12 * 3600 - 1)
    assert (await member.keys.current()).id == first.id
    assert len(member.directory.keys()) == 1
    member.clock.go_on(1)
    member.engine.trouble = (
        "nobody was reached"  # a store without a majority takes no new key: the old one goes on
    )
    assert (await member.keys.current()).id == first.id
    member.engine.trouble = ""
    assert (await member.keys.current()).id == first.id
    assert member.issuer.key_set().count(b'"kid"') == 2  # others hear of the new one before it signs
    member.clock.go_on(10)
    second = await member.keys.current()
    assert set(member.directory.keys()) == {first.id, second.id}
    with pytest.raises(Failure):
        member.caller(token)  # that one has ended for long
    member.clock.go_on(24 * 3600)
    third = await member.keys.current()
    assert set(member.directory.keys()) == {second.id, third.id}


@pytest.mark.parametrize(
    ("ask", "code", "says"),
    [
        (("POST", "", {"id": "a b", "may": ["read *"]}), 400, "found 'a b' as a name"),
        (("POST", "", {"id": "mes", "may": []}), 400, "found no right"),
        (("POST", "", {"id": "mes", "may": ["rea *"]}), 400, "found the verb 'rea'"),
        (("POST", "", {"id": "mes", "may": ["read *"], "until_ms": 5}), 400, "a time that is over"),
        (("POST", "", {"id": "there", "may": ["read *"]}), 409, "there is an application there already"),
        (("POST", "", {"id": "mes", "may": ["read *"], "keys": 5}), 400, "keys"),
        (("PATCH", "/there", {}), 400, "found no change"),
        (("PATCH", "/nobody", {"keys_max": 5}), 404, "there is no application nobody"),
        (("DELETE", "/nobody"), 404, "there is no application nobody"),
        (("DELETE", "/nobody/secret"), 404, "there is no application nobody"),
        (("PUT", "/there"), 404, "nothing at PUT"),
    ],
)
@in_loop
async def test_what_cannot_be_is_told(ask: tuple[Any, ...], code: int, says: str) -> None:
    member = Member()
    await member.add("there", "read *")
    before = member.engine.store.revision
    found, problem = await member.ask(*ask)
    assert found == code
    assert says in problem["detail"]
    assert member.engine.store.revision == before


@in_loop
async def test_a_store_without_a_majority_is_named() -> None:
    member = Member()
    member.engine.trouble = "nobody was reached"
    code, problem = await member.ask("GET")
    assert code == 503
    assert problem["detail"] == "the site's store does not answer: nobody was reached"


@in_loop
async def test_changes_at_the_same_time_are_all_there() -> None:
    member = Member()
    await member.add("mes", "read *")
    changes = ({"keys_max": 5}, {"calls_per_s": 7}, {"may": ["read a/*"]})
    answers = await asyncio.gather(*(member.ask("PATCH", "/mes", change) for change in changes))
    assert [code for code, _ in answers] == [200] * 3
    view = (await member.ask("GET"))[1][0]
    assert (view["keys_max"], view["calls_per_s"], view["may"]) == (5, 7, ["read a/*"])


@in_loop
async def test_before_the_store_has_answered_nobody_is_wrong() -> None:
    """A program that is told to come again does; one that is told its token is wrong may give up."""
    member = Member()
    token = (await member.issuer.issue("mes", await member.add("mes", "read *"), "")).token
    member.directory._loaded.clear()
    with pytest.raises(Failure, match="does not know the applications yet") as failure:
        member.caller(token)
    assert failure.value.code is grpc.StatusCode.UNAVAILABLE
    with pytest.raises(Failure, match="does not know the applications yet"):
        await member.issuer.issue("mes", "wrong", "")
