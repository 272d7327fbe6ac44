"""Driver plug-ins of earlier releases keep working with the names of those releases."""

from importlib import import_module
from types import SimpleNamespace

import pytest

from gateway.aio.clock import SystemClock
from gateway.core.ports import validate_command
from gateway.kit.driver import (
    Command,
    CommandExecutor,
    DeviceCommands,
    DeviceHealth,
    Outcome,
    ValidatingTarget,
    command_limits,
)
from tests.support.source_files import ROOT


@pytest.mark.parametrize(
    ("module", "class_name", "released", "current"),
    [
        ("commands", "CommandExecutor", "forget_selections", "discard_selections"),
        ("commands", "CommandExecutor", "value_objection", "validate_command"),
        ("connection", "ClientConnection", "hurry", "skip_backoff"),
        ("connection", "ClientConnection", "keep", "keep_open"),
        ("device_health", "DeviceHealth", "answered", "record_response"),
        ("device_health", "DeviceHealth", "failed", "record_failure"),
        ("device_health", "DeviceHealth", "is_left_alone", "is_backing_off"),
        ("event_batcher", "EventBatcher", "is_news", "has_changed"),
        ("held_back", "HeldBack", "look_later", "schedule_storage_check"),
        ("held_back", "HeldBack", "tell_behind", "log_journal_lagging"),
        ("held_back", "HeldBack", "tell_followed", "log_journal_caught_up"),
        ("lost_values", "LostValues", "heard", "cancel_loss"),
        ("not_understood", "NotUnderstood", "tell", "record"),
        ("polling", "Polling", "heard", "cancel_loss"),
        ("unmapped_points", "UnmappedPoints", "note", "record"),
        ("unmapped_points", "UnmappedPoints", "tell", "log_new"),
    ],
)
def test_method_can_be_called_and_overridden_by_either_name(module, class_name, released, current):
    owner = getattr(import_module(f"gateway.client.{module}"), class_name)
    assert getattr(owner, released) is getattr(owner, current)
    for name in (released, current):
        body = {name: lambda self: None}
        for subclass in (type("Direct", (owner,), body), type("Mixed", (type("Mixin", (), body), owner), {})):
            assert getattr(subclass, released) is getattr(subclass, current) is body[name]


@pytest.mark.parametrize(
    ("module", "released", "current"),
    [
        ("gateway.config.mapfiles.maps", "Reading", "TagReadings"),
        ("gateway.config.models", "Uplink", "UplinkModel"),
        ("gateway.config.resolve.reading", "Reading", "SectionReader"),
        ("gateway.config.section_models.uplinks", "Uplink", "UplinkModel"),
        ("gateway.core.batch", "Cause", "BatchCause"),
        ("gateway.core.batch", "Kind", "BatchKind"),
        ("gateway.core.batch", "Part", "ScanPart"),
        ("gateway.core.bounded", "Bound", "QueueLimit"),
        ("gateway.core.bounded", "Level", "QueueLevel"),
        ("gateway.core.command", "RefusalCause", "RejectionCause"),
        ("gateway.core.health.metrics", "Family", "MetricFamily"),
        ("gateway.core.health.metrics", "Sample", "MetricSample"),
        ("gateway.core.history", "Page", "HistoryPage"),
        ("gateway.core.service", "Part", "MonitoredPart"),
        ("gateway.core.snapshot", "Reading", "LatestReading"),
        ("gateway.kit.browsing", "select", "select_page"),
        ("gateway.kit.polling", "Take", "OnReading"),
        ("gateway.kit.reading", "Take", "OnReading"),
        ("gateway.kit.writes.commands", "command_bounds", "command_limits"),
        ("gateway.kit.writes.write_outcome", "Sending", "OnSending"),
        ("gateway.pipeline.flow.outboxes.outbox", "Entry", "DeliveryEntry"),
        ("gateway.pipeline.flow.outboxes.outbox_entry", "Entry", "DeliveryEntry"),
        ("gateway.pipeline.plan.compiled", "Compiled", "CompiledSite"),
        ("gateway.uplink.batching.sink", "BatchRefusedError", "BatchRejectedError"),
        ("gateway.uplink.batching.sink", "Refusal", "RowRejection"),
    ],
)
def test_renamed_definition_keeps_its_released_name(module, released, current):
    names = vars(import_module(module))
    assert names[released] is names[current]


def test_override_can_call_the_released_name_of_its_base():
    class Health(DeviceHealth):
        def failed(self, reason, now_ns):
            return super().failed(reason.upper(), now_ns)

    health = Health("meter")
    health.record_failure("timeout", 0)
    assert (health.reason, health.failure_count) == ("TIMEOUT", 1)


@pytest.mark.parametrize(
    ("released", "current"),
    [
        ("asked_again_ns", "retry_at_ns"),
        ("doubt", "warning"),
        ("failures_in_row", "consecutive_failures"),
        ("has_answered", "has_responded"),
        ("is_there", "is_responding"),
    ],
)
def test_released_attribute_can_be_read_and_written(released, current):
    health = DeviceHealth("meter")
    assert getattr(health, released) == getattr(health, current)
    setattr(health, released, 7)
    assert getattr(health, released) == getattr(health, current) == 7


def test_buffer_accepts_its_released_keyword():
    buffer = import_module("gateway.client.held_back").HeldBack[int]("link", None, most=1)
    assert not buffer.add([1, 2], 0)
    assert buffer.take() == [1]


@pytest.mark.parametrize("hook", ["objection", "check_value"])
def test_executor_calls_a_hook_by_either_name(hook):
    commands = type("Commands", (DeviceCommands,), {hook: lambda self, target, value: f"{value} > {target}"})
    executor = CommandExecutor(
        commands(),
        {("oven", "sp"): 5},
        at_once={},
        bounds=command_limits("oven", "ovens"),
        clock=SystemClock(),
    )
    assert executor.value_objection(SimpleNamespace(device="oven", tag="sp", value=9)) == "9 > 5"


@pytest.mark.parametrize("base", [object, ValidatingTarget])
@pytest.mark.parametrize("hook", ["value_objection", "validate_command"])
def test_driver_validates_a_command_by_either_name(base, hook):
    driver = type("Driver", (base,), {hook: lambda self, command: f"{command.value} is too high"})()
    assert validate_command(driver, SimpleNamespace(value=9)) == "9 is too high"


@pytest.mark.parametrize("keyword", ["is_passing", "is_transient"])
@pytest.mark.parametrize("value", [True, False])
def test_result_is_transient_by_either_name(keyword, value):
    result = Command.result(SimpleNamespace(id="1"), Outcome.REJECTED, **{keyword: value})
    assert result.is_transient is result.is_passing is value


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("gateway.client.connection", "LocalLink"),
        ("gateway.client.device_health", "DeviceHealth"),
        ("gateway.client.layouts", "layouts_by_scan"),
        ("gateway.client.polling", "Polling"),
        ("gateway.client.polling", "Reading"),
        ("gateway.config.reading", "Reading"),
    ],
)
def test_moved_import_of_a_released_example_has_a_stub(module, name):
    stub = {}
    exec((ROOT / f"{module.replace('.', '/')}.pyi").read_text(), stub)
    assert stub[name] is getattr(import_module(module), name)
