"""A c104 server that transmits values continuously.

It runs as a separate process because it wraps a GPL library.

    python -m bench.telecontrol.iec104_c104_server PORT
"""

import sys
import time

import c104

BURST = 200  # then pause for its thread: values that do not fit its queue are dropped silently


def main() -> None:
    """Transmit values until terminated."""
    server = c104.Server(ip="127.0.0.1", port=int(sys.argv[1]), tick_rate_ms=50)
    station = server.add_station(common_address=47)
    if station is None:
        raise SystemExit("c104 could not add the station")
    point = station.add_point(io_address=1, type=c104.Type.M_ME_TF_1)
    if point is None:
        raise SystemExit("c104 could not add the point")
    server.start()
    number = 0
    while True:
        for _ in range(BURST):
            number += 1
            point.value = float(number)
            point.transmit(cause=c104.Cot.SPONTANEOUS)
        time.sleep(0.001)


if __name__ == "__main__":
    main()
