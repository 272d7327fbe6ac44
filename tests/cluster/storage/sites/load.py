"""A load generator that writes continuously and prints each result as a line of JSON.

Run `python -m tests.cluster.storage.sites.load NAME SECRET ADDRESS`. It exits when its standard input closes.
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
    """Write a key and print the result, with times from CLOCK_MONOTONIC, which all processes share."""
    result: dict[str, object] = {"key": key, "value": value, "begin": time.monotonic_ns()}
    try:
        revision = None
        if is_conditional:
            (before,) = client.read_many([key])
            revision = 0 if before is None else before.revision
            result["expected"] = "" if before is None else before.text
        client.write(key, value, if_revision=revision)
        result |= {"outcome": "done", "end": time.monotonic_ns()}
    except eg.Changed:
        result["outcome"] = "changed"
    except eg.EdgeGatewayError as error:
        result |= {"outcome": "unknown" if isinstance(error, eg.Unknown) else "failed", "error": str(error)}
    print(json.dumps(result), flush=True)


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
