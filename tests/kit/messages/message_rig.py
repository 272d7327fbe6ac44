"""A `MessageReader` for a device that has only the common keys."""

import json

from gateway.config.models import Device
from gateway.config.site import DeviceSpec
from gateway.config.tags.tag_spec import TagSpec, point_of
from gateway.core.quality import describe
from gateway.kit.layouts import scan_layouts
from gateway.kit.messages.models import MessageKeys, MessageTag
from gateway.kit.messages.reader import Age, MessageReader, expire_all

S = 10**9
START_S = 1_777_636_800
TWO = {"a": {"at": "a"}, "b": {"at": "b"}}


class Sensor(MessageKeys, Device):
    pass


def device_with(tags, **keys):
    models = {name: MessageTag.model_validate(tag) for name, tag in tags.items()}
    return DeviceSpec(
        name="d",
        link="l",
        driver="test",
        model=Sensor.model_validate({"stale_after": "60s", **keys}),
        tags={n: TagSpec(name=n, model=tag, point=point_of("d", n, tag)) for n, tag in models.items()},
        template=None,
        attributes={},
        path=("devices", "d"),
    )


def rows(batches):
    return {point.tag: (value, describe(quality)) for b in batches for point, value, quality, _ in b.rows()}


class Rig:
    """A reader whose times are seconds since its start."""

    def __init__(self, tags=TWO, options=(), **keys):
        device = device_with(tags, **keys)
        self.reader = MessageReader(device, scan_layouts(device)[0], now_ns=0, **dict(options))

    def read(self, at_s, content, age=Age.LIVE):
        payload = content if isinstance(content, bytes) else json.dumps(content).encode()
        wall_ns = (START_S + at_s) * S
        self.batches = self.reader.read(payload, received_ns=wall_ns, monotonic_ns=at_s * S, age=age)
        return rows(self.batches)

    def expire(self, at_s):
        return rows(expire_all([self.reader], at_s * S, received_ns=(START_S + at_s) * S))

    def lose(self, at_s):
        return rows(self.reader.lose(received_ns=(START_S + at_s) * S, monotonic_ns=at_s * S))
