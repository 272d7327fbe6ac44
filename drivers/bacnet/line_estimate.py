"""Estimates the periodic requests on each routed network, for `gateway plan`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from drivers.bacnet.link_plan import DevicePlan, Item
from drivers.bacnet.reader import group_columns, response_bytes
from drivers.bacnet.remote import APDU_BYTES_MAX
from drivers.bacnet.routed_line import requests_at_once
from drivers.bacnet.subscriptions import CHECK_NS, VERIFY_NS
from gateway.core.clock import NS_PER_S
from gateway.core.health.line_load import Line, LineDemand
from gateway.core.point import Layout

_BAUD: Final = 38_400
_TOKEN_NS: Final = 20_000_000
_MSTP_APDU_BYTES: Final = 480
_EXCHANGE_BYTES: Final = 65  # the headers of a request and its response, with one property of the device
_REQUEST_BYTES: Final = 11  # for each tag
_MSTP: Final = f"MS/TP at {_BAUD:,} baud, {_TOKEN_NS // 10**6} ms for the token, and no COV notifications"


def line_demands(devices: Iterable[DevicePlan], periods_ns: Mapping[Layout, int]) -> Iterator[LineDemand]:
    """Yield the demands on each configured network, and those of the busiest other device."""
    others: list[list[LineDemand]] = []
    unlocated_ns = 0
    for device in devices:
        model = device.model
        if model.mac is not None:
            at_once = requests_at_once(model.mac)
            line = Line(f"network {model.network}", at_once, _MSTP if at_once == 1 else "")
            yield from _demands(device, periods_ns, line, is_mstp=at_once == 1)
            continue
        line = Line(f"busiest device, {device.name}")
        others.append(_demands(device, periods_ns, line, is_mstp=False))
        if model.address is None:
            unlocated_ns += sum(demand.wire_ns for demand in _demands(device, periods_ns, line, is_mstp=True))
    assumption = (
        f"that devices without `address` share no line; on one MS/TP line at {_BAUD:,} baud, "
        f"their round takes at least {unlocated_ns / NS_PER_S:.2f} s"
    )
    for demand in max(others, key=_request_rate, default=[]):
        yield demand._replace(line=demand.line._replace(assumption=assumption)) if unlocated_ns else demand


def _request_rate(demands: list[LineDemand]) -> float:
    return sum(demand.requests / demand.every_ns for demand in demands if demand.every_ns)


def _demands(
    device: DevicePlan, periods_ns: Mapping[Layout, int], line: Line, *, is_mstp: bool
) -> list[LineDemand]:
    def exchanges(every_ns: int, requests: int, data_bytes: int = 0) -> LineDemand:
        frames_ns = (requests * _EXCHANGE_BYTES + data_bytes) * 10 * NS_PER_S // _BAUD
        return LineDemand(every_ns, requests, line, requests * _TOKEN_NS + frames_ns if is_mstp else 0)

    def read(every_ns: int, items: Sequence[Item]) -> LineDemand:
        apdu = _MSTP_APDU_BYTES if is_mstp else APDU_BYTES_MAX
        groups = list(group_columns(items, range(len(items)), device.model.max_objects, apdu))
        return exchanges(every_ns, len(groups), sum(_REQUEST_BYTES + response_bytes(item) for item in items))

    demands = [read(periods_ns[group.layout], group.items) for group in device.polled]
    if device.subscribed is not None:
        items = device.subscribed.items
        renewals = exchanges(
            device.model.cov_lifetime_ns // 2, len({item.reference.object for item in items})
        )
        demands += [exchanges(CHECK_NS, 2), read(VERIFY_NS, items), renewals]
    return demands
