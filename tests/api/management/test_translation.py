"""Trying out device maps and a configuration on pasted registers and messages."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.aio.tasks.threads import Worker
from gateway.api.management.translation import TranslationResource
from gateway.api.request import ApiError, Caller, Request
from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

SITE = """\
version: 1
gateway: {name: gw1, site: hall}
devices:
  oven:
    host: 10.0.0.1
    unit: 1
    tags:
      sp: {at: "hr:100", type: uint16, unit: °C, write: {min: 0, max: 200}}
uplinks: {broker: {kind: mqtt, url: "mqtt://b"}}
publish: [{match: "*/*", uplink: broker, topic: "plant/{device}/{tag}"}]
commands: [{match: "*/*", uplink: broker, topic: "set/{device}/{tag}"}]
"""
MAP = """\
map: {driver: modbus, maker: M, model: X, checked: one source, sources: [{title: T, address: a}]}
template: {tags: {t: {at: "hr:0", type: uint16}}}
cases:
  - {name: wrong, example: computed, given: {"hr:0": "0001"}, expect: {t: 2}}
"""


class Rig:
    """The translation routes for a site with a custom device map."""

    def __init__(self, home: Path) -> None:
        (home / "maps").mkdir()
        (home / "maps" / "mine.yaml").write_text(MAP)
        (home / "gateway.yaml").write_text(SITE)
        compiled = compile_site(load(home, kinds(state=home / "state")))
        resource = TranslationResource(home, compiled=lambda: compiled, worker=Worker("test"))
        self.routes = {route.path: route for route in resource.routes()}

    def request(self, path: str, body: object = None, **variables: str) -> Any:
        route = self.routes[path]
        request = Request(
            caller=Caller(), method="", path="", variables=variables, body=msgspec.json.encode(body)
        )

        async def main() -> Any:
            return msgspec.json.decode((await route.handle(request)).body)

        return asyncio.run(main())


@pytest.fixture
def rig(tmp_path: Path) -> Rig:
    return Rig(tmp_path)


def test_registers_are_translated_to_tags_and_messages(rig: Rig) -> None:
    result = rig.request("/translate/registers", {"device": "oven", "given": {"hr:100": [77]}})
    assert [(tag["tag"], tag["value"], tag["unit"]) for tag in result["tags"]] == [("sp", 77, "°C")]
    (message,) = result["messages"]
    assert (message["uplink"], message["topic"]) == ("broker", "plant/oven/sp")
    assert msgspec.json.decode(message["payload"])["v"] == 77


def test_message_is_translated_to_requests_or_rejected(rig: Rig) -> None:
    result = rig.request("/translate/message", {"topic": "set/oven/sp", "payload": '{"v": 80}'})
    assert (result["tag"], result["value"], result["sent"]) == ("oven/sp", 80, ["06 00 64 00 50"])
    with pytest.raises(ApiError, match="200"):
        rig.request("/translate/message", {"topic": "set/oven/sp", "payload": '{"v": 300}'})


def test_failing_cases_are_reported_with_their_position(rig: Rig) -> None:
    custom = next(entry for entry in rig.request("/maps") if entry["name"] == "mine")
    assert (custom["is_own"], custom["cases"]) == (True, 1)
    result = rig.request("/maps/{name}/cases", name="mine")
    assert result["cases"] == 1
    assert "mine.yaml:4:5: wrong: found t = 1, good, expected 2" in result["faults"][0]
    assert rig.request("/maps/{name}/cases", name="adt-to-json")["faults"] == []


@pytest.mark.parametrize(
    "given",
    [{"hr:100": "xyz"}, {"hr:100": [70000]}, {"hr:100": []}, {}, {"zz:1": "0001"}, {"hr:101": "0001"}],
)
def test_invalid_registers_are_rejected(rig: Rig, given: dict[str, Any]) -> None:
    with pytest.raises(ApiError, match="expected"):
        rig.request("/translate/registers", {"device": "oven", "given": given})
