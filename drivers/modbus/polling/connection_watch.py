"""Handling of connections that become unresponsive or are closed after a number of responses."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final

from drivers.modbus.polling.connection import ConnectionHistory, TimeoutCause
from drivers.modbus.polling.device_scan import Device, ReadJob
from drivers.modbus.polling.identify import IdentityInquiry
from drivers.modbus.polling.request_queue import ConnectionPhase, RequestQueue
from drivers.modbus.polling.requests import Request
from drivers.modbus.polling.scanning import Scanning
from drivers.modbus.wire.client import Event, Lost
from gateway.aio.endpoint import Endpoint
from gateway.aio.transport.device_socket import GIVEN_UP
from gateway.core.clock import Clock

_log = logging.getLogger("drivers.modbus")


class ConnectionWatch:
    """Monitors the connection of one TCP or UDP link and replaces it when necessary."""

    def __init__(
        self,
        link: str,
        connections: ConnectionHistory,
        *,
        endpoint: Endpoint,
        queue: RequestQueue,
        scanning: Scanning,
        units: Mapping[str, Device],
        clock: Clock,
    ) -> None:
        self._link: Final = link
        self._connections: Final = connections
        self._endpoint: Final = endpoint
        self._queue: Final = queue
        self._scanning: Final = scanning
        self._units: Final = units
        self._clock: Final = clock
        self._pause_hint_logged = False  # whether the pause_after_connect hint has been logged

    def check(self, now_ns: int) -> None:
        """Check whether the connection has started to respond. Called on each scheduler iteration."""
        if self._connections.has_started_responding():
            self._on_first_response(now_ns)

    def requeue_lost(self, events: list[Event]) -> list[Event]:
        """Requeue the requests lost with a closed connection that are safe to retry; return the other events.

        The oldest request may have caused the close: a Modbus gateway may disconnect when a unit does not
        respond. The first occurrence is treated as a coincidence.
        """
        now_ns = self._clock.monotonic_ns()
        is_oldest = not self._connections.is_closed_locally
        others: list[Event] = []
        reads: list[ReadJob] = []
        for event in events:
            job = event.token
            if event.__class__ is not Lost:
                others.append(event)
                continue
            assert isinstance(event, Lost)
            is_suspect, is_oldest = is_oldest and event.was_sent, is_oldest and not event.was_sent
            if isinstance(job, ReadJob):
                if is_suspect and job.was_cut:
                    self._queue.probe_device = self._other_device(job.scan.device.unit)
                    self._scanning.continue_scan(
                        job.scan, job.scan.on_closed_without_response(job, now_ns), now_ns
                    )
                else:
                    job.was_cut = job.was_cut or is_suspect
                    reads.append(job)
            elif isinstance(job, IdentityInquiry) and not job.was_cut:
                job.was_cut = True
                self._queue.inquiries.append(job)
            elif not (isinstance(job, Request) and self._queue.urgent.requeue(job, was_sent=event.was_sent)):
                others.append(event)
        self._queue.put_first(reads)
        if self._queue:
            self._endpoint.wake()
        return others

    def on_timeout(self, job: object) -> None:
        """Handle a timeout: determine whether the device or the whole connection is unresponsive."""
        if self._queue.phase is not ConnectionPhase.UP or isinstance(job, IdentityInquiry):
            return
        if isinstance(job, ReadJob):
            unit, sent_ns = job.scan.device.unit, job.sent_ns
        elif isinstance(job, Request):
            unit, sent_ns = job.unit, job.sent_ns
        else:
            assert isinstance(job, Device)
            unit, sent_ns = job.unit, 0
        probe_device = self._other_device(unit)
        cause = self._connections.record_timeout(
            sent_ns=sent_ns,
            now_ns=self._clock.monotonic_ns(),
            is_witness=isinstance(job, Device),
            has_witness=probe_device is not None,
            devices=sum(not device.health.is_demoted for device in self._units.values()),
        )
        if cause is TimeoutCause.DOUBTFUL:
            self._queue.probe_device = probe_device
        elif cause is TimeoutCause.OF_DEVICE and isinstance(job, Request) and not self._queue:
            # The next scan may be hours away. Probe now, so that the next command does not hit a dead
            # connection.
            fallback = next((device for device in self._units.values() if device.is_expected), None)
            self._queue.probe_device = probe_device or fallback
        elif cause is TimeoutCause.OF_CONNECTION:
            self._replace()
        is_reset = isinstance(job, Request) and job.attempt is not None and job.attempt.end()
        if is_reset and cause is not TimeoutCause.OF_CONNECTION:
            self.renew(GIVEN_UP)

    def is_still_unresponsive(self) -> bool:
        """Return whether the previous connection was unresponsive and this one has
        received nothing either.
        """
        return self._connections.follows_unresponsive and not self._connections.has_received

    def _other_device(self, unit: int) -> Device | None:
        """Return a device with another unit ID that should respond if the connection works, or None."""
        return next(
            (device for device in self._units.values() if device.unit != unit and device.is_expected), None
        )

    def _replace(self) -> None:
        if self._connections.has_received:
            _log.warning(
                "connection stopped responding; reconnecting",
                extra={"link": self._link, "address": self._endpoint.address},
            )
        self._connections.was_unresponsive = True
        self._queue.phase = ConnectionPhase.BETWEEN  # stop sending on this connection
        self._endpoint.drop("connection stopped responding")

    def renew(self, reason: str) -> None:
        self._connections.is_renewed = True
        self._queue.phase = ConnectionPhase.BETWEEN
        self._endpoint.drop(reason)

    def _on_first_response(self, now_ns: int) -> None:
        """Handle the first data on a connection: if no device was responding before, poll them all now."""
        devices = self._units.values()
        if self._connections.started_with_delay and not self._pause_hint_logged:
            self._pause_hint_logged = True
            _log.info(
                "device responded only after a delay following connect; set pause_after_connect to avoid "
                "timeouts",
                extra={"link": self._link, "address": self._endpoint.address},
            )
        if self._connections.follows_unresponsive or all(
            device.health.is_backing_off(now_ns) for device in devices
        ):
            for device in devices:
                device.on_reconnect()
                self._scanning.catch_up(device.scans, now_ns)
