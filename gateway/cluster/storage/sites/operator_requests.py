"""Forward operator requests from any member to the site agent.

Requests and responses travel through the store.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.ports import SITES, AgentResponse
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

REQUESTS: Final = SITES + b"questions/"
RESPONSES: Final = SITES + b"answers/"
REQUEST_TIMEOUT_S: Final = 30.0
RESPONSES_MAX: Final = 100  # maximum number of uncollected responses that are retained


class OperatorRequest(msgspec.Struct, frozen=True, array_like=True):
    """An operator's request to a path under `/v1/sites/`."""

    path: str
    method: str
    body: bytes
    by: str


Reply = Callable[[OperatorRequest], Awaitable[AgentResponse]]
_ENCODER: Final = msgspec.msgpack.Encoder()


async def send_to_agent(engine: Engine, copy: StoreCopy, request: OperatorRequest) -> AgentResponse:
    """Send an operator request to the site agent and return its response. Raises `GatewayError`."""
    name = secrets.token_hex(8).encode()
    put = await engine.change(Put(REQUESTS + name, _ENCODER.encode(request)))
    key = RESPONSES + name
    try:
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            await copy.wait_for_revision(put.revision)
            while (item := copy.get(key)) is None:
                await copy.wait_for_update(key, key + b"\x00")
    except TimeoutError:
        raise GatewayError(f"no response from the site agent within {REQUEST_TIMEOUT_S:g} s") from None
    finally:
        with contextlib.suppress(GatewayError):
            await engine.change(Delete(REQUESTS + name))
            await engine.change(Delete(key))
    return msgspec.msgpack.decode(item.value, type=AgentResponse)


async def serve_operator_requests(store: AgentStore, reply: Reply) -> None:
    """Handle each operator request in the store once, until cancelled. Runs on the site agent."""
    copy, response_keys = store.copy, list[bytes]()
    # discard stale responses of the previous agent
    await store.change([Delete(RESPONSES, RESPONSES[:-1] + b"0")])
    async with asyncio.TaskGroup() as tasks:
        seen: set[bytes] = set()

        async def respond(key: bytes, request: OperatorRequest) -> None:
            response = await reply(request)
            name = key[len(REQUESTS) :]
            response_keys.append(RESPONSES + name)
            old = [Delete(response_keys.pop(0))] if len(response_keys) > RESPONSES_MAX else []
            try:
                await store.change([Put(RESPONSES + name, _ENCODER.encode(response)), Delete(key), *old])
            except NotAgentError:
                raise
            except GatewayError as error:
                _log.warning(
                    "cannot store the response to an operator request",
                    extra={"question": request.path, "reason": str(error)},
                )

        while True:
            waiting = [key for key, _ in copy.range(REQUESTS, REQUESTS[:-1] + b"0")]
            seen &= set(waiting)
            for key in waiting:
                item = copy.get(key)
                if key not in seen and item is not None:
                    seen.add(key)
                    request = msgspec.msgpack.decode(item.value, type=OperatorRequest)
                    tasks.create_task(respond(key, request))
            await copy.wait_for_update(REQUESTS, REQUESTS[:-1] + b"0")
