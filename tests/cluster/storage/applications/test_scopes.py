"""A token with an OAuth scope has fewer permissions than its application, and never more."""

from __future__ import annotations

import base64
import itertools
import json
from types import SimpleNamespace
from typing import Any

import httpx
import pytest

from gateway.cluster.storage.applications.rights import Pattern, Rights
from gateway.cluster.storage.applications.scopes import SCOPE_CHARACTERS_MAX, InvalidScopeError, check_scope
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.gateway_service_pb2 import CommandRequest
from gateway.cluster.storage.generated.storage_service_pb2 import DeleteRequest, ReadRequest
from gateway.cluster.storage.http.server import HttpServer
from gateway.cluster.storage.http.token_endpoint import TOKEN_PATH, TokenEndpoint
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member
from tests.support.declared_limits import reaches

MAY = ("read,write recipes/*", "read orders/*", "read-tags,command press/*")


async def request_token(member: Member, secret: str, scope: str) -> dict[str, Any]:
    transport = httpx.ASGITransport(HttpServer(TokenEndpoint(member.issuer).routes()).app)
    async with httpx.AsyncClient(transport=transport, base_url="http://gateway") as client:
        form = {"grant_type": "client_credentials", "scope": scope}
        return (await client.post(TOKEN_PATH, data=form, auth=("mes", secret))).json()


def denial(member: Member, token: str, method: str, request: Any) -> str:
    context = SimpleNamespace(invocation_metadata=lambda: [("authorization", f"Bearer {token}")], peer=str)
    try:
        member.judge.admit(f"edgegateway.v1.{method}", request, context)
    except Failure as failure:
        return str(failure)
    return ""


@in_loop
async def test_a_scope_narrows_calls_and_lists_but_not_other_tokens() -> None:
    member = Member()
    secret = await member.add("mes", *MAY)
    response = await request_token(member, secret, "read:recipes/7* read-tags")
    token, full = response["access_token"], (await request_token(member, secret, ""))["access_token"]
    assert response["scope"] == "read:recipes/7* read-tags"
    assert not denial(member, token, "StorageService/Read", ReadRequest(key="recipes/70"))
    for method, request in (
        ("StorageService/Read", ReadRequest(key="orders/1")),
        ("StorageService/Delete", DeleteRequest(key="recipes/7")),
        ("GatewayService/Command", CommandRequest(tag="press/speed")),
    ):
        assert denial(member, token, method, request).endswith("with the scope of this token")
        assert not denial(member, full, method, request)
    assert denial(member, token, "StorageService/Read", ReadRequest(key="x")) == "mes may not read x"
    caller = member.caller(token)
    assert [caller.may_read(key) for key in ("recipes/7", "recipes/8")] == [True, False]
    assert [caller.may_read_tag(tag) for tag in ("press/speed", "oven/heat")] == [True, False]


@in_loop
async def test_a_token_loses_what_its_application_loses_and_gains_nothing_outside_its_scope() -> None:
    member = Member()
    secret = await member.add("mes", *MAY)
    caller = member.caller((await request_token(member, secret, "read:recipes/*"))["access_token"])
    assert (await member.request("PATCH", "/mes", {"may": ["read recipes/7", "read plans/*"]}))[0] == 200
    assert [caller.may_read(key) for key in ("recipes/7", "recipes/8", "plans/1")] == [True, False, False]


@pytest.mark.parametrize(
    ("scope", "reason"),
    [
        ("read:*", "may not read *"),
        ("read:recipes*", "may not read recipes*"),
        ("read read,write:orders/1", "may not write orders/1"),
        ("read recipes/*", "expected VERB or VERB:PATTERN"),
        ("read:", "expected VERB or VERB:PATTERN"),
        (":recipes/1", "the verbs are read, write"),
        ("openid", "the verbs are read, write"),
        ("  ", "only spaces"),
        ("read:recipes/é", "U+00E9"),
        ("read:recipes/%ff", "invalid pattern"),
        ("read:recipes/a%0Ab", "invalid pattern"),
        ("read:recipes/a%20", "outer spaces"),
    ],
)
def test_a_wider_or_malformed_scope_is_rejected_with_its_reason(scope: str, reason: str) -> None:
    @in_loop
    async def check() -> None:
        member = Member()
        secret = await member.add("mes", *MAY)
        response = await request_token(member, secret, scope)
        assert response["error"] == "invalid_scope"
        assert reason in response["error_description"]
        assert (await request_token(member, "wrong", scope))["error"] == "invalid_client"

    check()


@reaches("gateway.cluster.storage.applications.scopes.SCOPE_CHARACTERS_MAX")
@in_loop
async def test_the_longest_scope_gives_a_usable_token() -> None:
    member = Member()
    secret = await member.add("mes", *MAY)
    scope = "read:recipes/%C3%A9".ljust(SCOPE_CHARACTERS_MAX, "*")
    assert member.caller((await request_token(member, secret, scope))["access_token"]).may_read("recipes/é")
    assert "at most 1000" in (await request_token(member, secret, scope + "*"))["error_description"]


@in_loop
async def test_only_a_token_with_a_scope_has_the_critical_header_that_earlier_releases_reject() -> None:
    member = Member()
    secret = await member.add("mes", *MAY)
    tokens = [(await request_token(member, secret, scope))["access_token"] for scope in ("read", "")]
    headers = [json.loads(base64.urlsafe_b64decode(token.partition(".")[0] + "==")) for token in tokens]
    assert [header.get("crit") for header in headers] == [["scoped"], None]


def test_an_accepted_pattern_matches_no_name_that_the_right_does_not() -> None:
    def words(letters: str, length: int) -> list[str]:
        return ["".join(word) for n in range(1, length + 1) for word in itertools.product(letters, repeat=n)]

    names = {
        text: {name for name in words("abc", 4) if Pattern(text).matches(name)} for text in words("ab*", 3)
    }
    for right, asked in itertools.product(names, repeat=2):
        try:
            check_scope(f"read:{asked}", Rights([f"read {right}"]))
        except InvalidScopeError:
            assert not names[asked] <= names[right], (right, asked)
        else:
            assert names[asked] <= names[right], (right, asked)
