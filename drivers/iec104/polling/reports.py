"""Dispatch the ASDUs received on a link to their stations, and pass the resulting batches to the sink."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from drivers.iec104.information import COMMAND_OF, FAMILY_OF
from drivers.iec104.polling.device import Device
from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.events import Received
from drivers.iec104.wire.terms import TypeId
from gateway.core.ports import Receipt, Sink
from gateway.kit.parse_error_log import ParseErrorLog

_log = logging.getLogger("drivers.iec104")


class Reports:
    """Dispatches the reports of all stations on one link."""

    def __init__(
        self,
        link: str,
        stations: Mapping[int, Device],
        *,
        codec: Codec,
        sink: Sink,
        parse_errors: ParseErrorLog,
    ) -> None:
        """`stations` is keyed by common address."""
        self.deadlines_changed = False  # the stations' deadlines may have changed and must be recomputed
        # number of reports from each common address that is not configured
        self.unknown_stations: Counter[int] = Counter()
        self._link: Final = link
        self._stations: Final = stations
        self._codec: Final = codec
        self._sink: Final = sink
        self._parse_errors: Final = parse_errors

    def handle(
        self, reports: list[Received], received_ns: int, now_ns: int, held_ns: int = 0
    ) -> list[Receipt]:
        """Write reports that arrived `held_ns` ago, at the wall-clock time `received_ns`."""
        touched: dict[Device, None] = {}
        for event in reports:
            asdu = event.asdu
            station = self._stations.get(asdu.common_address)
            if asdu.raw is not None:
                touched |= dict.fromkeys(self._handle_undecodable(event, station, received_ns, now_ns))
            elif asdu.type_id in FAMILY_OF:
                if station is None:
                    self._count_unknown_station(asdu)
                elif not asdu.test:
                    station.handle_report(asdu, received_ns=received_ns, now_ns=now_ns)
                    touched[station] = None
            elif station is not None and asdu.type_id not in COMMAND_OF:
                if asdu.type_id == TypeId.C_CS_NA_1:
                    station.handle_clock(asdu, received_ns)
                station.handle_response(asdu, now_ns)
                touched[station] = None
                self.deadlines_changed = True
        return self.put(touched, received_ns, now_ns, held_ns)

    def put(
        self, stations: Iterable[Device], received_ns: int, now_ns: int, held_ns: int = 0
    ) -> list[Receipt]:
        """Write the pending values and quality changes of `stations` to the sink, and return the receipts."""
        receipts: list[Receipt] = []
        for station in stations:
            self.deadlines_changed |= station.schedule_unmapped_log(now_ns) | station.watch_periodic(now_ns)
            batches = station.intake.gathered.batches(received_ns=received_ns, monotonic_ns=now_ns)
            for batch in batches:
                if held_ns:
                    batch.monotonic_ns = min(batch.monotonic_ns, now_ns - held_ns)
                receipts.append(self._sink.put(batch))
        return receipts

    def _handle_undecodable(
        self, event: Received, station: Device | None, received_ns: int, now_ns: int
    ) -> Sequence[Device]:
        """Handle an undecodable ASDU and return the affected stations.

        It is still acknowledged; otherwise the station would resend it for ever and send nothing newer.
        """
        asdu, codec = event.asdu, self._codec
        octets = event.octets if event.fault else codec.encode(asdu)
        stations = list(self._stations.values()) if len(octets) < codec.head_size else []
        if station is not None:
            stations = [station]
        if event.fault:
            facts = {} if station is None else {"device": station.name}
            self._parse_errors.record(event.fault, octets, facts)
        elif station is not None:
            error = f"unknown type {asdu.type_id}"
            self._parse_errors.record(error, octets, {"device": station.name}, once=asdu.type_id)
        else:
            self._count_unknown_station(asdu)
        named, is_broken = codec.apparent_addresses(asdu), bool(event.fault)
        for affected in stations:
            affected.handle_undecodable(named, is_broken=is_broken, received_ns=received_ns, now_ns=now_ns)
        self.deadlines_changed = True
        return stations

    def _count_unknown_station(self, asdu: Asdu) -> None:
        """Count a report from an unconfigured common address and log the first one.

        The counter is bounded by the address range.
        """
        if asdu.common_address not in self.unknown_stations:
            _log.warning(
                "ignoring reports from a station that is not configured as a device",
                extra={"link": self._link, "common_address": asdu.common_address},
            )
        self.unknown_stations[asdu.common_address] += 1
