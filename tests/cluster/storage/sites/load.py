"""A program that writes all the time, and prints what became of each write as a line of JSON.

`python -m tests.cluster.storage.sites.load NAME SECRET ADDRESS`; it ends once its standard input does.
"""

from __future__ import annotations

import itertools
import json
import select
import sys
import time

import edge_gateway as eg

APPLICATION = "load"
REGISTER = "orders/state"
PAUSE_S = 0.05


def write(client: eg.Client, key: str, value: str, *, is_conditional: bool = False) -> None:
    """Times are those of CLOCK_MONOTONIC, which all processes share."""
    told: dict[str, object] = {"key": key, "value": value, "begin": time.monotonic_ns()}
    try:
        revision = None
        if is_conditional:
            (before,) = client.read_many([key])
            revision = 0 if before is None else before.revision
            told["expected"] = "" if before is None else before.text
        client.write(key, value, if_revision=revision)
        told |= {"outcome": "done", "end": time.monotonic_ns()}
    except eg.Changed:
        told["outcome"] = "changed"
    except eg.EdgeGatewayError as error:
        told |= {"outcome": "unknown" if isinstance(error, eg.Unknown) else "failed", "error": str(error)}
    print(json.dumps(told), flush=True)


def main() -> None:
    name, secret, address = sys.argv[1:]
    with eg.Client(address, application=APPLICATION, secret=secret) as client:
        for number in itertools.count():
            write(client, f"notes/{name}/{number}", "")
            write(client, f"orders/{name}/{number}", "")
            write(client, REGISTER, f"{name} {number}", is_conditional=True)
            if select.select([sys.stdin], [], [], PAUSE_S)[0]:
                return


if __name__ == "__main__":
    main()
