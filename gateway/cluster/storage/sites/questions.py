"""Questions of people at any member: the one that speaks for the site answers, and the store carries both."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Final

import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Compacted, Engine
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.ports import SITES, AgentAnswer
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

QUESTIONS: Final = SITES + b"questions/"
ANSWERS: Final = SITES + b"answers/"
ANSWER_S: Final = 30.0
KEPT: Final = 100  # answers that nobody has fetched


class PersonsQuestion(msgspec.Struct, frozen=True, array_like=True):
    """What somebody wants, by path behind `/v1/sites/`."""

    path: str
    method: str
    body: bytes
    by: str


Reply = Callable[[PersonsQuestion], Awaitable[AgentAnswer]]
_ENCODER: Final = msgspec.msgpack.Encoder()


async def ask_agent(engine: Engine, copy: StoreCopy, question: PersonsQuestion) -> AgentAnswer:
    """What the member says that speaks for the site. Raises `GatewayError`."""
    name = secrets.token_hex(8).encode()
    put = await engine.change(Put(QUESTIONS + name, _ENCODER.encode(question)))
    key = ANSWERS + name
    try:
        async with asyncio.timeout(ANSWER_S):
            await copy.reach(put.revision)
            while (item := copy.get(key)) is None:
                updates = copy.subscribe(key, key + b"\x00")
                async with aclosing(updates):
                    with contextlib.suppress(Compacted):
                        await anext(updates)
    except TimeoutError:
        raise GatewayError(f"no member has answered for this site within {ANSWER_S:g} s") from None
    finally:
        with contextlib.suppress(GatewayError):
            await engine.change(Delete(QUESTIONS + name))
            await engine.change(Delete(key))
    return msgspec.msgpack.decode(item.value, type=AgentAnswer)


async def answer_questions(store: AgentStore, reply: Reply) -> None:
    """Until cancelled, by the member that speaks for the site. Each question once."""
    copy, kept = store.copy, list[bytes]()
    await store.change([Delete(ANSWERS, ANSWERS[:-1] + b"0")])  # nobody waits for those of before
    async with asyncio.TaskGroup() as tasks:
        seen: set[bytes] = set()

        async def answer(key: bytes, question: PersonsQuestion) -> None:
            found = await reply(question)
            name = key[len(QUESTIONS) :]
            kept.append(ANSWERS + name)
            old = [Delete(kept.pop(0))] if len(kept) > KEPT else []
            try:
                await store.change([Put(ANSWERS + name, _ENCODER.encode(found)), Delete(key), *old])
            except NotAgent:
                raise
            except GatewayError as error:
                _log.warning("an answer is lost", extra={"question": question.path, "reason": str(error)})

        while True:
            waiting = [key for key, _ in copy.range(QUESTIONS, QUESTIONS[:-1] + b"0")]
            seen &= set(waiting)
            for key in waiting:
                item = copy.get(key)
                if key not in seen and item is not None:
                    seen.add(key)
                    question = msgspec.msgpack.decode(item.value, type=PersonsQuestion)
                    tasks.create_task(answer(key, question))
            updates = copy.subscribe(QUESTIONS, QUESTIONS[:-1] + b"0")
            async with aclosing(updates):
                with contextlib.suppress(Compacted):
                    await anext(updates)
