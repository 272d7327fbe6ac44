"""A static file is compressed once, when a browser first requests it."""

import gzip
from unittest.mock import patch

from tests.console.console_in_memory import Gateway, console, send_request
from tests.support.virtual_time import run


def test_only_requested_files_are_compressed_and_only_once(tmp_path):
    async def main():
        app = console(tmp_path)
        Gateway().connect_console(app)
        path = f"/static/{app._frame._static.version}/console.js"
        plain = await send_request(app, "GET", path)
        for _ in range(2):
            response = await send_request(app, "GET", path, accept_encoding="gzip")
            assert gzip.decompress(response.body) == plain.body

    with patch.object(gzip, "compress", wraps=gzip.compress) as compress:
        run(main())
    assert compress.call_count == 1
