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
from gateway.cluster.storage.applications.administration import Administration
from gateway.cluster.storage.applications.directory import Directory
from gateway.cluster.storage.applications.feed import follow
from gateway.cluster.storage.applications.issuer import TokenIssuer
from gateway.cluster.storage.applications.judge import ApplicationJudge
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
    """`serving` with applications; `log_in(id, *rights)` makes one and gives the metadata of its calls."""
    directory, clock = Directory(), SystemClock()
    judge = ApplicationJudge(directory, clock, audience="plant")
    async with serving(judge) as it:
        keys = SigningKeys(it.engine, clock, published=directory.take)
        issuer = TokenIssuer(directory, keys, it.engine, clock, audience="plant")
        it.administration = Administration(it.engine, directory, clock)
        following = asyncio.create_task(follow(it.copy, directory))

        async def log_in(id_: str, *may: str, **more: Any) -> tuple[tuple[str, str], ...]:
            secret = await Member.add(it, id_, *may, **more)
            return (("authorization", f"Bearer {(await issuer.issue(id_, secret, '')).token}"),)

        async def ask(*what: Any) -> Any:
            answer = await Member.ask(it, *what)
            await it.copy.catch_up()
            return answer

        it.log_in, it.ask, it.judge, it.directory = log_in, ask, judge, directory
        try:
            yield it
        finally:
            following.cancel()


NOW_S = 1_800_000_000
KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
CLAIMS = {"iss": "plant", "sub": "mes", "aud": "plant", "iat": NOW_S, "exp": NOW_S + 600, "gen": 7}


def checked(token: str, *, now_s: float = NOW_S) -> Claims:
    return check(token, audience="plant", key_of={"k1": KEY.public_key()}.get, now_s=now_s)
