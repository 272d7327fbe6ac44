"""A c104 client that counts values in a callback.

It runs as a separate process because it wraps a GPL library.

    python -m bench.telecontrol.iec104_c104 PORT

Annotations are not postponed in this module, because c104 inspects them.
"""

import json
import os
import sys
import time

import c104

COUNT = [0]
SILENT_S = 3.0


def on_value(
    point: c104.Point,  # noqa: ARG001 - c104 requires these names
    previous_info: c104.Information,  # noqa: ARG001 - as above
    message: c104.IncomingMessage,  # noqa: ARG001 - as above
) -> c104.ResponseState:
    """Count one value."""
    COUNT[0] += 1
    return c104.ResponseState.SUCCESS


def on_new_point(
    client: c104.Client,  # noqa: ARG001 - as above
    station: c104.Station,
    io_address: int,
    point_type: c104.Type,
) -> None:
    """Add any unknown point and count its values."""
    point = station.add_point(io_address=io_address, type=point_type)
    if point is not None:
        point.on_receive(callable=on_value)


def main() -> None:
    """Connect and print the value count until terminated."""
    client = c104.Client()
    client.on_new_point(callable=on_new_point)
    connection = client.add_connection(ip="127.0.0.1", port=int(sys.argv[1]), init=c104.Init.NONE)
    if connection is None:
        raise SystemExit("c104 rejected the connection settings")
    connection.add_station(common_address=47)
    client.start()
    began_s = time.monotonic()
    while True:
        time.sleep(0.1)
        if (
            not COUNT[0] and time.monotonic() - began_s > SILENT_S
        ):  # c104 receives nothing on about every second start, so restart it
            os.execv(sys.executable, [sys.executable, "-m", "bench.telecontrol.iec104_c104", *sys.argv[1:]])
        sys.stdout.write(json.dumps({"values": COUNT[0], "t_ns": time.monotonic_ns()}) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
