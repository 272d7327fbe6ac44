"""Request bodies are small before login, and large ones share a memory budget."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from starlette.requests import Request

from gateway.api import request as api
from gateway.api.request import ApiError
from gateway.console import request_bodies
from gateway.console.request_bodies import ANONYMOUS_BYTES_MAX, BODY_BYTES_MAX, RequestBodies, read_body
from tests.console.console_in_memory import Gateway, console, run_loop_iterations, send_request
from tests.support.declared_limits import reaches


@reaches(
    "gateway.console.request_bodies.ANONYMOUS_BYTES_MAX", "gateway.console.request_bodies.BODY_BYTES_MAX"
)
@pytest.mark.parametrize(
    ("path", "token", "size", "code"),
    [
        ("session", "", ANONYMOUS_BYTES_MAX, 200),
        ("session", "", ANONYMOUS_BYTES_MAX + 1, 413),
        ("session", "wrong", ANONYMOUS_BYTES_MAX + 1, 413),
        ("config/apply", "expired", ANONYMOUS_BYTES_MAX + 1, 401),
        ("config/apply", "of-anna", 1 << 20, 200),
        ("config/apply", "of-anna", BODY_BYTES_MAX + 1, 413),
    ],
)
def test_the_size_of_a_body_depends_on_the_login(
    tmp_path: Path, path: str, token: str, size: int, code: int
) -> None:
    async def scenario() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app)
        response = await send_request(
            app, "POST", f"/api/v1/{path}", bytes(size), authorization=f"Bearer {token}"
        )
        assert response.code == code
        assert [len(request.body) for request in gateway.requests if request.method == "POST"] == [size] * (
            code == 200
        )

    asyncio.run(scenario())


def stalled_request(length: int) -> Request:
    """Return a request whose body never arrives."""

    async def receive() -> Any:
        await asyncio.Event().wait()

    return Request({"type": "http", "headers": [(b"content-length", str(length).encode())]}, receive)


class Upload:
    """An authenticated request whose body arrives as the test sends it. It is chunked without `length`."""

    def __init__(self, bodies: RequestBodies, length: int | None) -> None:
        self._messages: asyncio.Queue[Any] = asyncio.Queue()
        header = (b"transfer-encoding", b"chunked") if length is None else (b"content-length", b"%d" % length)
        request = Request({"type": "http", "headers": [header]}, self._messages.get)
        self.size = asyncio.create_task(self._read(bodies, request))

    async def _read(self, bodies: RequestBodies, request: Request) -> int:
        async with bodies.hold(request, is_logged_in=True) as body:
            return len(body)

    async def send(self, size: int, *, is_last: bool = False) -> None:
        self._messages.put_nowait({"type": "http.request", "body": bytes(size), "more_body": not is_last})
        await run_loop_iterations()


@pytest.mark.parametrize("length", [None, BODY_BYTES_MAX])
def test_slow_uploads_do_not_block_other_requests(length: int | None) -> None:
    async def scenario() -> None:
        bodies = RequestBodies()
        slow = [Upload(bodies, length) for _ in range(5)]
        for upload in slow:
            await upload.send(200_000)
        for declared, size in ((None, 10), (100_000, 100_000), (None, BODY_BYTES_MAX)):
            upload = Upload(bodies, declared)
            await upload.send(size, is_last=True)
            assert upload.size.result() == size

    asyncio.run(scenario())


@reaches("gateway.console.request_bodies.BUDGET_BYTES")
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_full_budget_delays_large_bodies_without_a_deadlock(is_cancelled: bool) -> None:
    async def scenario() -> None:
        bodies = RequestBodies()
        largest, *others = (Upload(bodies, None) for _ in range(4))
        await largest.send(12 << 20)
        for upload in others:
            await upload.send(5 << 20)
        for upload in others:
            await upload.send(5 << 20, is_last=True)
        assert not any(upload.size.done() for upload in others)
        small = Upload(bodies, None)
        await small.send(request_bodies.SMALL_BYTES_MAX, is_last=True)
        assert small.size.result() == request_bodies.SMALL_BYTES_MAX
        if is_cancelled:
            largest.size.cancel()
            await run_loop_iterations()
        else:
            await largest.send(4 << 20, is_last=True)
            assert largest.size.result() == BODY_BYTES_MAX
        assert [upload.size.result() for upload in others] == [10 << 20] * 3

    asyncio.run(scenario())


@reaches("gateway.console.request_bodies.PAUSE_S")
def test_a_body_that_stalls_gets_408(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_bodies, "PAUSE_S", 0.001)
    with pytest.raises(ApiError) as raised:
        asyncio.run(read_body(stalled_request(5), 100))
    assert raised.value.problem.status == 408


@pytest.mark.parametrize(
    ("start", "unit", "code"), [(b'{"x":', b"[", 400), (b"", b'{"x":', 400), (b'{"x":"', b"[", 413)]
)
def test_nesting_is_reported_before_size(tmp_path: Path, start: bytes, unit: bytes, code: int) -> None:
    async def scenario() -> None:
        app, body = console(tmp_path), start + unit * 1_000_000
        Gateway().connect_console(app)
        headers: dict[str, Any] = {"content_length": str(len(body))}
        response = await send_request(app, "POST", "/api/v1/session", body, **headers)
        assert (response.code, b"nested too deeply" in response.body) == (code, code == 400)

    asyncio.run(scenario())


def test_deeply_nested_json_gets_400() -> None:
    body = b'{"x":' + b"[" * 1_000_000
    request = api.Request(caller=api.Caller(), method="POST", path="/session", body=body)
    with pytest.raises(ApiError) as raised:
        request.json(dict[str, Any])
    assert raised.value.problem.status == 400
