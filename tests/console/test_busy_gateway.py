"""The console waits for the descriptions of its forms, which a busy gateway takes minutes to build."""

import asyncio

import pytest

from tests.console.console_in_memory import Gateway, console, send_request
from tests.support.virtual_time import run


class BusyGateway(Gateway):
    def write(self, data):
        asyncio.get_running_loop().call_later(110 if b"/config" in data else 0, super().write, data)


@pytest.mark.parametrize(("path", "code"), [("config/forms", 200), ("config", 503)])
def test_only_the_forms_may_take_two_minutes(tmp_path, path, code):
    async def main():
        app = console(tmp_path)
        BusyGateway().connect_console(app)
        return await send_request(app, "GET", f"/api/v1/{path}", cookie="gateway-session=of-anna")

    assert run(main()).code == code
