"""Home Assistant: what it is told, and that its templates make of our payloads what was read, and back."""

from __future__ import annotations

import json
import re
from typing import Any

import jinja2
import msgspec
import pytest

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.translate.command import CommandSpec, ParsedCommand
from gateway.pipeline.translate.home_assistant import (
    NUMBER_MAX,
    DiscoverySettings,
    Entity,
    discovery,
    identifier,
)
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.translator import TranslationMap, Translator, compile_map

HOME = DiscoverySettings(prefix="homeassistant", gateway="gw1", status_topic="gateway/gw1/status")
LABELS = ((0, "off"), (1, 'au"to'), (2, "off"))
POINTS = {
    "temp": Point(device="p 7", tag="temp", type=ValueType.FLOAT, unit="°C"),
    "meter": Point(device="p 7", tag="meter", type=ValueType.INT, unit="kWh"),
    "rpm": Point(device="p 7", tag="rpm", type=ValueType.INT, unit="rpm"),
    "on": Point(device="p 7", tag="on", type=ValueType.BOOL),
    "mode": Point(device="p 7", tag="mode", type=ValueType.INT, labels=LABELS),
    "name": Point(device="p 7", tag="name", type=ValueType.STRING),
    "blob": Point(device="p 7", tag="blob", type=ValueType.BYTES),
}
LAYOUT = Layout(device="p 7", scan="", points=POINTS.values())


def entity(tag: str, *, is_written: bool = False, form: Format = Format.JSON, **changes: Any) -> Entity:
    given: dict[str, Any] = {
        "point": POINTS[tag],
        "attributes": {"area": "Hall 1", "template": "acme"},
        "state_topic": f"p 7/{tag}",
        "form": form,
        "command_topic": f"p 7/{tag}/set" if is_written else "",
    }
    return Entity(**(given | changes))


def told(one: Entity) -> tuple[str, dict[str, Any]]:
    found = discovery(HOME, one)
    assert found is not None
    topic, payload = found
    return topic, json.loads(payload)


def test_a_sensor_has_all_that_its_page_lists_and_we_know() -> None:
    node, device = identifier("gw1"), identifier("p 7")
    topic, said = told(entity("temp", quality_field="q"))
    assert topic == f"homeassistant/sensor/{node}/{identifier('p 7/temp')}/config"
    assert said == {
        "name": "temp",
        "unique_id": f"{node}_{identifier('p 7/temp')}",
        "state_topic": "p 7/temp",
        "value_template": '{{ value_json["v"] }}',
        "unit_of_measurement": "°C",
        "device_class": "temperature",
        "state_class": "measurement",
        "availability": [{"topic": "gateway/gw1/status", "value_template": "{{ value_json.state }}"}],
        "device": {
            "identifiers": [f"{node}_{device}"], "name": "p 7", "model": "acme", "suggested_area": "Hall 1",
        },
        "origin": {"name": "Edge Gateway"},
        "qos": 1,
        "json_attributes_topic": "p 7/temp",
        "json_attributes_template": "{{ {'quality': value_json[\"q\"]} | tojson }}",
    }  # fmt: skip


def test_ids_have_the_letters_that_discovery_allows_and_are_never_the_same() -> None:
    names = ["a b", "a_b", "a/b", "ä", "ö", "A", "a", "x" * 200]
    made = [identifier(name) for name in names]
    assert len({*made}) == len(names)
    assert all(re.fullmatch(r"[a-zA-Z0-9_-]+", one) for one in made)


@pytest.mark.parametrize(
    ("tag", "is_written", "component"),
    [
        ("temp", False, "sensor"), ("temp", True, "number"), ("on", False, "binary_sensor"),
        ("on", True, "switch"), ("mode", False, "sensor"), ("mode", True, "select"),
        ("name", False, "sensor"), ("name", True, "sensor"),
    ],
)  # fmt: skip
def test_components(tag: str, is_written: bool, component: str) -> None:
    assert told(entity(tag, is_written=is_written))[0].split("/")[1] == component


def test_classes_follow_units() -> None:
    assert told(entity("temp"))[1]["state_class"] == "measurement"
    assert "device_class" not in told(entity("rpm"))[1]
    assert discovery(HOME, entity("blob")) is None


def test_a_counter_may_begin_anew_each_night() -> None:
    """Of `total` each midnight would count as energy given back."""
    assert told(entity("meter"))[1]["state_class"] == "total_increasing"
    net = Point(device="p 7", tag="net", type=ValueType.FLOAT, unit="kWh", low=-1e6, high=1e6)
    assert told(entity("meter", point=net))[1]["state_class"] == "total"
    assert told(entity("meter", state_class="total"))[1]["state_class"] == "total"
    litres = Point(device="p 7", tag="used", type=ValueType.INT, unit="L")
    said = told(entity("meter", point=litres, device_class="water"))[1]
    assert (said["device_class"], said["state_class"]) == ("water", "total_increasing")


def test_what_a_tag_is_called_for_people_is_its_name() -> None:
    described = msgspec.structs.replace(POINTS["rpm"], attributes=(("description", "Feed pump, speed"),))
    topic, said = told(entity("rpm", point=described))
    assert said["name"] == "Feed pump, speed"
    assert topic == told(entity("rpm"))[0]


def test_a_number_has_bounds_always() -> None:
    said = told(entity("rpm", is_written=True, low=0.0, high=3000.0))[1]
    assert (said["min"], said["max"], said["step"]) == (0, 3000, 1)
    said = told(entity("temp", is_written=True))[1]
    assert (said["min"], said["max"], said["step"]) == (-NUMBER_MAX, NUMBER_MAX, 0.001)


def translator(form: Format) -> Translator:
    return compile_map(
        TranslationMap(
            gateway="gw1",
            site="",
            publish=RuleSpec(topic="{device}/{tag}", format=form),
            commands=CommandSpec(topic="{device}/{tag}/set", format=form),
        ),
        [LAYOUT],
    )


def rendered(template: str, payload: bytes) -> str:
    """As Home Assistant does: `value` is the text, `value_json` what it says."""
    text = payload.decode()
    try:
        said = json.loads(text)
    except ValueError:
        said = None
    return jinja2.Environment(autoescape=False).from_string(template).render(value=text, value_json=said)


def shown(tag: str, value: Value, form: Format, *, is_written: bool, quality: int = 0) -> str:
    """The state of the entity after a message."""
    said = told(entity(tag, is_written=is_written, form=form))[1]
    batch = Batch(
        layout=LAYOUT, values=(value,), columns=(LAYOUT.index[tag],), received_ns=0, quality=quality
    )
    [(_, payload)] = translator(form).forward(batch)
    state = rendered(said["value_template"], payload)
    if tag == "on":
        on, off = ("state_on", "state_off") if is_written else ("payload_on", "payload_off")
        return {said[on]: "ON", said[off]: "OFF"}.get(state, state)
    return state


@pytest.mark.parametrize("form", [Format.JSON, Format.RAW])
@pytest.mark.parametrize("is_written", [True, False])
def test_states_are_what_was_read(form: Format, is_written: bool) -> None:
    for tag, value, state in (
        ("temp", 20.25, "20.25"), ("temp", 0.0, "0.0"), ("rpm", 0, "0"), ("on", True, "ON"),
        ("on", False, "OFF"),
        ("mode", 1, 'au"to'), ("mode", 0, "off"), ("mode", 7, "7"), ("name", "a 'b' \"c\"", "a 'b' \"c\""),
    ):  # fmt: skip
        assert shown(tag, value, form, is_written=is_written) == state
        lost = shown(tag, value, form, is_written=is_written, quality=BAD | COMM_LOST)
        assert lost == "None", "unknown, never the value from before"


@pytest.mark.parametrize("form", [Format.JSON, Format.RAW])
def test_what_is_chosen_there_is_commanded_here(form: Format) -> None:
    made = translator(form)

    def sent(tag: str, payload: str) -> Value:
        found = made.backward(f"p 7/{tag}/set".encode(), payload.encode())
        assert isinstance(found, ParsedCommand), found
        return found.value

    switch = told(entity("on", is_written=True, form=form))[1]
    assert (sent("on", switch["payload_on"]), sent("on", switch["payload_off"])) == (True, False)
    select = told(entity("mode", is_written=True, form=form))[1]
    assert select["options"] == ["off", 'au"to']
    chosen = [rendered(select["command_template"], option.encode()) for option in select["options"]]
    assert [sent("mode", one) for one in chosen] == [0, 1]
    assert (sent("rpm", "1500.0"), sent("temp", "20.5")) == (1500, 20.5)  # a number is written as it is
