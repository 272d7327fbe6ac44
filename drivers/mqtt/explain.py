"""The steps of `gateway explain`: from a payload to a value, and from a value to a message."""

from __future__ import annotations

from drivers.mqtt.assemble import LinkParts
from drivers.mqtt.driver import MqttDriver
from drivers.mqtt.gateway_format import GatewayReader
from drivers.mqtt.gateway_payload import GATEWAY, decode_message, parse_message
from drivers.mqtt.link_plan import DevicePlan
from gateway.core.contracts.explain_steps import Read, Step
from gateway.core.driver import CompiledLink, LinkDriver
from gateway.core.point import Value
from gateway.kit.messages import dry_run
from gateway.kit.messages.reader import Age
from gateway.kit.messages.values import MISSING, describe

IS_SAMPLED = True
"""The held payload may not be that of the tag's value, for example if it is an older event."""


def read_steps(parts: CompiledLink, device: str, tag: str, data: bytes) -> Read:
    """Return the steps that read a tag from a payload. Raises ValueError."""
    plan = _plan(parts, device)
    feed = plan.feed_of(tag)
    if feed.format == GATEWAY:
        return _gateway_steps(plan, tag, data)
    read = dry_run.explain_payload(plan.spec, plan.selector(feed), tag, data)
    return read._replace(steps=[Step(name="topic", how=", ".join(feed.topics)), *read.steps])


def _gateway_steps(plan: DevicePlan, tag: str, data: bytes) -> Read:
    message = parse_message(decode_message(data), is_device_topic=False)
    name, reader = plan.tags[tag].at or tag, GatewayReader(plan.spec, plan.layout, now_ns=0)
    steps = [Step(name="payload", how=f"another gateway's message {message.n} of epoch {message.e}")]
    batches = reader.read_message(message, [tag], received_ns=0, monotonic_ns=0, age=Age.LIVE)
    if not batches:
        return Read([*steps, Step(name="field", how=f"{name} is not in the message")], None, MISSING.quality)
    steps.append(Step(name="field", how=name, value=describe(message.field(name))))
    return Read(steps, batches[0].values[0], batches[0].quality_column()[0])


def held(parts: CompiledLink, driver: LinkDriver, device: str, tag: str) -> bytes | None:  # noqa: ARG001
    """Return the last payload on the tag's topics, or None if it does not have the tag's field."""
    assert isinstance(driver, MqttDriver)
    return driver.devices[device].last_payload(tag)


def write_steps(parts: CompiledLink, device: str, tag: str, value: Value, data: bytes | None) -> list[Step]:  # noqa: ARG001
    """Return the topic and the payload of a command. Raises ValueError."""
    target = _plan(parts, device).targets.get(tag)
    if target is None:
        raise ValueError(f"found {device}/{tag}, which is read-only, expected a tag with write:")
    payload = target.payload(value)
    shown = payload.hex(" ") if target.format in {"cbor", "msgpack"} else payload.decode()
    assert isinstance(parts, LinkParts)
    how = f"{target.topic}, QoS {parts.model.command_qos(target.write, default_s=target.default_expiry_s)}"
    if expiry_s := parts.model.message_expiry_s(ttl_s=None, default_s=target.default_expiry_s):
        how += f", expires after {expiry_s} s"
    return [Step(name="publish", how=how, value=shown)]


def _plan(parts: CompiledLink, device: str) -> DevicePlan:
    assert isinstance(parts, LinkParts)
    return parts.devices[device]
