"""Operations, and the spellings that all sources share."""

import json

import jinja2
import pytest

from gateway.api.tag_access import parse_typed_value
from gateway.core.command import SET, Action, Operation, Outcome, RejectionCause
from gateway.pipeline.translate.command_value import InvalidPayloadError
from gateway.uplink.mqtt.home_assistant import build_discovery
from tests.pipeline.commands.gatekeeper_rig import GatekeeperRig
from tests.pipeline.commands.service_rig import Service, in_virtual_time

PULSE = Action(Operation.PULSE)


@pytest.mark.parametrize(
    ("target", "spelling", "value"),
    [
        ("oven/sp", "21.5", 21.5),
        ("oven/speed", "69", 69),
        ("oven/speed", 21.0, 21),
        ("oven/mode", "auto", 1),
        ("oven/jog", "ON", True),
        ("oven/jog", "false", False),
        ("oven/jog", "1", True),
        ("oven/jog", 1, True),
        ("oven/inverted", "On", False),
        ("bay/breaker", True, 2),
        ("bay/breaker", "Off", 1),
        ("bay/breaker", 1, 1),
        ("bay/tap", "raise", 2),
        ("bay/tap", "lower", 1),
        ("oven/inverted", "ON", None),
        ("oven/speed", "on", None),
        ("oven/speed", True, None),
        ("oven/speed", "010", None),
        ("oven/speed", "raise", None),
        ("oven/sp", "1,5", None),
        ("oven/sp", "nan", None),
        ("oven/sp", "1e999", None),
        ("bay/tap", True, None),
    ],
)
@in_virtual_time
async def test_every_source_reads_a_spelling_alike(target, spelling, value):
    service = Service()
    device, tag = target.split("/")
    text = spelling if isinstance(spelling, str) else json.dumps(spelling)
    await service.request(f"json/{target}", spelling)
    await service.request(f"raw/{target}", text.encode())
    await service.request("recipe", {"device": device, "tag": tag, "v": spelling})
    service.sparkplug()[1](device, **{tag: spelling})
    await service.finish()
    assert repr(service.writes) == repr([] if value is None else [(tag, value)] * 4)
    point = service.compiled.writables[target].point
    try:
        typed = parse_typed_value(point, text, service.dispatcher.kind_of(point))
    except InvalidPayloadError:
        typed = None
    assert repr(typed) == repr(value)


@pytest.mark.parametrize(
    ("target", "payload", "value", "action"),
    [
        ("bay/tap", 2, 2, Action(Operation.RAISE)),
        ("bay/tap", {"op": "lower"}, 1, Action(Operation.LOWER)),
        ("oven/horn", {"op": "pulse"}, True, PULSE),
        ("oven/horn", {"op": "pulse", "duration": 0.25}, True, Action(Operation.PULSE, 250_000_000)),
        ("oven/baud", {"op": "set", "v": 9}, 9, SET),
    ],
)
@in_virtual_time
async def test_an_operation_reaches_the_driver_and_the_audit(target, payload, value, action):
    service = Service()
    await service.request(f"json/{target}", payload)
    assert [(command.value, command.action) for command in service.commands] == [(value, action)]
    assert service.audit("commands")[-1].get("operation", "set") == str(action)


@pytest.mark.parametrize(
    ("target", "payload", "reason"),
    [
        ("oven/speed", {"op": "raise"}, "found the operation raise, expected set"),
        ("bay/breaker", {"op": "raise"}, "found the operation raise"),
        ("oven/jog", {"op": "pulse"}, "found the operation pulse, expected set"),
        ("bay/tap", {"op": "set", "v": 2}, "expected raise or lower"),
        ("bay/tap", {"op": "raise", "v": 3}, "it moves one step"),
        ("bay/tap", 5, "expected 1 (lower) or 2 (raise)"),
        ("bay/breaker", "open", "expected off (1) or on (2)"),
        ("oven/horn", {"v": True, "duration": 1}, "found a duration for set"),
        ("oven/horn", {"op": ["pulse"]}, "found op a list"),
        ("oven/mode", 9, "expected one of 0 (idle), 1 (auto)"),
        ("oven/baud", "4800", "expected one of '9600'"),
    ],
)
@in_virtual_time
async def test_nothing_is_approximated(target, payload, reason):
    service = Service()
    assert reason in (await service.request(f"json/{target}", payload))["reason"]
    assert service.writes == []


@in_virtual_time
async def test_an_id_covers_the_operation_also_after_a_restart():
    service = Service()
    await service.request("json/oven/horn", {"id": "a", "op": "pulse"})
    restarted = Service(service.disk.after_crash(0))
    assert (await restarted.request("json/oven/horn", {"id": "a", "op": "pulse"}))["outcome"] == "sent"
    assert "as a pulse" in (await restarted.request("json/oven/horn", {"id": "a", "v": True}))["reason"]
    assert restarted.writes == []


@in_virtual_time
async def test_a_step_that_was_audited_without_its_operation_is_not_repeated():
    earlier = GatekeeperRig()
    command = earlier.command("tap", 2, device="bay")
    earlier.audit.finish(command, command.result(Outcome.SENT), 0)
    service = Service(earlier.disk.after_crash(0))
    assert "operation" not in service.audit("commands")[0]
    assert (await service.request("json/bay/tap", {"id": "a", "v": 2}))["outcome"] == "sent"
    assert service.writes == []


@in_virtual_time
async def test_a_selection_covers_the_operation():
    dispatcher = Service().dispatcher
    selected = await dispatcher.select("oven", "horn", True, issuer="m", action=PULSE)
    result = await dispatcher.command("oven", "horn", True, issuer="m", selection=selected.id)
    assert result.cause is RejectionCause.NOT_SELECTED
    result = await dispatcher.command("oven", "horn", True, issuer="m", selection=selected.id, action=PULSE)
    assert result.outcome is Outcome.SENT


@pytest.mark.parametrize(
    ("target", "second", "count"),
    [
        ("oven/jog", False, 2),
        ("oven/start", False, 2),
        ("oven/start", True, 1),
        ("oven/horn", {"op": "pulse"}, 1),
        ("bay/breaker", False, 1),
    ],
)
@in_virtual_time
async def test_only_off_and_the_state_of_a_bool_with_queue_wait(target, second, count):
    service = Service()
    service.publish(f"json/{target}", True)
    await service.request(f"json/{target}", second)
    assert len(service.writes) == count


@in_virtual_time
async def test_home_assistant_switches_a_double_point_and_has_buttons_for_a_step():
    service = Service()
    messages, _ = build_discovery(service.compiled.site, service.compiled.layouts, "cloud")
    configs = {
        (topic.split("/")[1], json.loads(body)["name"]): json.loads(body) for topic, body in messages.items()
    }
    assert "command_topic" not in configs["sensor", "tap"]
    switch = configs["switch", "breaker"]
    template = jinja2.Template(switch["value_template"])
    states = [template.render(value_json={"v": state}) for state in (0, 1, 2, 3, None)]
    assert states == ["None", switch["state_off"], switch["state_on"], "None", "None"]
    await service.request(switch["command_topic"], switch["payload_on"].encode())
    for name in ("tap raise", "tap lower"):
        button = configs["button", name]
        await service.request(button["command_topic"], button["payload_press"].encode())
    assert [(command.value, str(command.action)) for command in service.commands] == [
        (2, "set"),
        (2, "raise"),
        (1, "lower"),
    ]


@in_virtual_time
async def test_raw_words_may_end_with_a_newline_like_numbers():
    service = Service()
    for tag, text in ("jog", b"1\n"), ("jog", b"off\r\n"), ("mode", b"auto\n"), ("jog", b"\n"):
        service.publish(f"raw/oven/{tag}", text)
        await service.finish()
    assert service.writes == [("jog", True), ("jog", False), ("mode", 1)]
