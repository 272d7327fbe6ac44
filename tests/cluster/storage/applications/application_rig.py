"""Sites, tokens and an event loop for tests of storage applications."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import wraps
from types import SimpleNamespace
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from gateway.aio.clock import SystemClock
from gateway.cluster.storage.applications.access import sync_directory
from gateway.cluster.storage.applications.administration import Administration
from gateway.cluster.storage.applications.authoriser import ApplicationAuthoriser
from gateway.cluster.storage.applications.directory import Directory
from gateway.cluster.storage.applications.issuer import TokenIssuer
from gateway.cluster.storage.applications.signing import SigningKeys
from gateway.cluster.storage.applications.tokens import Claims, check
from tests.cluster.storage.applications.site import Member
from tests.cluster.storage.serving import serving


def in_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    @wraps(test)
    def run(*args: Any, **named: Any) -> None:
        asyncio.run(test(*args, **named))

    return run


@asynccontextmanager
async def site() -> AsyncIterator[SimpleNamespace]:
    """Like `serving`, with applications. `log_in(id, *rights)` creates one and returns its call metadata."""
    directory, clock = Directory(), SystemClock()
    authorizer = ApplicationAuthoriser(directory, clock, audience="plant")
    async with serving(authorizer) as rig:
        keys = SigningKeys(rig.engine, clock, published=directory.add_own_key)
        issuer = TokenIssuer(directory, keys, rig.engine, clock, audience="plant")
        rig.administration = Administration(rig.engine, directory, clock)
        following = asyncio.create_task(sync_directory(rig.copy, directory))

        async def log_in(id_: str, *may: str, **more: Any) -> tuple[tuple[str, str], ...]:
            secret = await Member.add(rig, id_, *may, **more)
            return (("authorization", f"Bearer {(await issuer.issue(id_, secret, '')).token}"),)

        async def admin_request(*arguments: Any) -> Any:
            response = await Member.request(rig, *arguments)
            await rig.copy.catch_up()
            return response

        rig.log_in, rig.request, rig.judge, rig.directory = log_in, admin_request, authorizer, directory
        try:
            yield rig
        finally:
            following.cancel()


NOW_S = 1_800_000_000
KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
CLAIMS = {"iss": "plant", "sub": "mes", "aud": "plant", "iat": NOW_S, "exp": NOW_S + 600, "gen": 7}


def verify_token(token: str, *, now_s: float = NOW_S) -> Claims:
    return check(token, audience="plant", key_of={"k1": KEY.public_key()}.get, now_s=now_s)
