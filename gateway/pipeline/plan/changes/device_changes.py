"""Lists the writes without a command that start or stop with a device: bridges, heartbeats and polls."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from gateway.config.section_models.heartbeat import heartbeat_of
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.point import INTERNAL_PREFIX
from gateway.pipeline.plan.compiled import CompiledSite

_DISABLED: Final = (
    "These devices are disabled. Their tags become bad and raise no new alarm, and commands are rejected."
)
_STOP: Final = (
    "These bridge writes and heartbeats stop. A device that supervises them may go to its safe state."
)
_POLLS: Final = "Polls will write to these devices. Check that this has no effect in them."


class _Write(msgspec.Struct, frozen=True):
    text: str
    target: str  # a device
    sources: tuple[str, ...] = ()  # the devices from which the value comes
    substitute: str = ""  # written while the value is bad


class DeviceFacts(msgspec.Struct, frozen=True):
    """The disabled devices, and the writes that need no command."""

    disabled: list[str]
    writes: list[_Write]
    polls: dict[str, str] = {}  # what each poll writes, by enabled device


def device_facts(compiled: CompiledSite) -> DeviceFacts:
    """Describe the devices of a configuration."""
    site = compiled.site
    writes = [
        _Write(f"heartbeat to {name} at {heartbeat.describe_output()}", name)
        for name, device in site.devices.items()
        if (heartbeat := heartbeat_of(device.model)) is not None
    ]
    calculated = compiled.virtual.points if site.bridge else ()
    inputs = {point.shown.point.name: [source.tag for source in point.inputs] for point in calculated}
    for rule in site.bridge:
        from gateway.config.resolve.bridges import DeviceBridge

        assert isinstance(rule.model, DeviceBridge)
        substitute = (
            "" if rule.model.substitute is None else msgspec.json.encode(rule.model.substitute).decode()
        )
        for point in rule.points:
            source, sources = (
                point.source.name.removeprefix(INTERNAL_PREFIX),
                _origins(point.source.name, inputs),
            )
            writes.append(_Write(f"{source} → {point.target.name}", point.target.device, sources, substitute))
            if point.quality is not None:
                writes.append(_Write(f"quality of {source} → {point.quality.name}", point.quality.device))
    polls = {
        name: output
        for name, device in site.devices.items()
        if device.is_enabled and (output := device.model.poll_output())
    }
    disabled = [name for name, device in site.devices.items() if not device.is_enabled]
    return DeviceFacts(disabled, writes, polls)


def _origins(tag: str, inputs: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    """Return the devices from whose readings a tag is calculated."""
    pending, seen = [tag], {tag}
    while pending:
        new = set(inputs.get(pending.pop(), ())) - seen
        seen |= new
        pending += new
    return tuple(sorted({name.partition("/")[0] for name in seen if name not in inputs}))


def device_consequences(change: Change) -> Iterator[Consequence]:
    """Yield the devices that are disabled or enabled, and the writes that start or stop with a device."""
    old, new = change.old(DeviceFacts) or DeviceFacts([], []), change.new(DeviceFacts)
    if new is None:
        return
    successors, disabled = change.succession.devices, set(new.disabled)
    were_disabled = {successors[name] for name in old.disabled if name in successors}
    were_running = set(successors.values()) - were_disabled
    starting, stopping = [], []
    for write in new.writes:
        devices = {write.target, *write.sources}
        is_running, was_running = disabled.isdisjoint(devices), devices <= were_running
        has_substitute = write.substitute and write.target not in disabled
        text = (
            write.text
            if is_running or not has_substitute
            else f"{write.text}: {write.substitute} is written instead"
        )
        if was_running and not is_running:
            stopping.append(text)
        elif (is_running and not was_running) or (has_substitute and write.target not in were_running):
            starting.append(text)
    polled = {successors[name]: output for name, output in old.polls.items() if name in successors}
    polls = [f"{name}: {output}" for name, output in new.polls.items() if polled.get(name) != output]
    for impact, summary, items in (
        (Impact.NOTE, _DISABLED, sorted(disabled - were_disabled)),
        (Impact.NOTE, "These devices are enabled again.", sorted(were_disabled - disabled)),
        (Impact.WARNING, _STOP, stopping),
        (Impact.WARNING, "These bridge writes and heartbeats start.", starting),
        (Impact.WARNING, _POLLS, polls),
    ):
        if items:
            yield Consequence(subject="devices", impact=impact, summary=summary, items=tuple(items))
