"""receive.py LIBRARY PORT [silent]: like receive.js, using the servers of `hl7` and `hl7apy`."""

from __future__ import annotations

import asyncio
import sys
from typing import Any


async def with_hl7(port: int, *, is_silent: bool) -> None:
    from hl7.mllp import start_hl7_server

    async def serve(reader: Any, writer: Any) -> None:
        try:
            while True:
                message = await reader.readmessage()
                if not is_silent:
                    print(message.segment("MSH")[10], flush=True)
                writer.writemessage(message.create_ack())
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()

    async with await start_hl7_server(serve, host="127.0.0.1", port=port, encoding="latin-1") as server:
        print("READY", flush=True)
        await server.serve_forever()


def with_hl7apy(port: int) -> None:
    from hl7apy.mllp import AbstractErrorHandler, MLLPServer

    class Receiver(AbstractErrorHandler):  # receives all types, since none has its own handler
        def reply(self) -> str:
            control_id = self.incoming_message.split("\r")[0].split("|")[9]
            print(control_id, flush=True)
            return f"\x0bMSH|^~\\&|LAB||||20260101||ACK|A{control_id}|P|2.5\rMSA|AA|{control_id}\r\x1c\r"

    server = MLLPServer("127.0.0.1", port, {"ERR": (Receiver,)})
    print("READY", flush=True)
    server.serve_forever()


if sys.argv[1] == "hl7":
    asyncio.run(with_hl7(int(sys.argv[2]), is_silent="silent" in sys.argv))
else:
    with_hl7apy(int(sys.argv[2]))
