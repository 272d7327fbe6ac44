"""What maps and a configuration make of what somebody pastes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.aio.threads import Worker
from gateway.api.management.translation import TranslationResource
from gateway.api.request import Caller, Refused, Request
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
    """The routes, for a site with a map of its own."""

    def __init__(self, home: Path) -> None:
        (home / "maps").mkdir()
        (home / "maps" / "mine.yaml").write_text(MAP)
        (home / "gateway.yaml").write_text(SITE)
        compiled = compile_site(load(home, kinds(state=home / "state")))
        made = TranslationResource(home, compiled=lambda: compiled, worker=Worker("test"))
        self.routes = {route.path: route for route in made.routes()}

    def ask(self, path: str, body: object = None, **variables: str) -> Any:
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


def test_registers_come_to_tags_and_messages(rig: Rig) -> None:
    found = rig.ask("/translate/registers", {"device": "oven", "given": {"hr:100": [77]}})
    assert [(one["tag"], one["value"], one["unit"]) for one in found["tags"]] == [("sp", 77, "°C")]
    (message,) = found["messages"]
    assert (message["uplink"], message["topic"]) == ("broker", "plant/oven/sp")
    assert msgspec.json.decode(message["payload"])["v"] == 77


def test_a_message_comes_to_requests_or_says_why_not(rig: Rig) -> None:
    found = rig.ask("/translate/message", {"topic": "set/oven/sp", "payload": '{"v": 80}'})
    assert (found["tag"], found["value"], found["sent"]) == ("oven/sp", 80, ["06 00 64 00 50"])
    with pytest.raises(Refused, match="200"):
        rig.ask("/translate/message", {"topic": "set/oven/sp", "payload": '{"v": 300}'})


def test_cases_that_do_not_hold_are_shown_with_their_place(rig: Rig) -> None:
    own = next(one for one in rig.ask("/maps") if one["name"] == "mine")
    assert (own["is_own"], own["cases"]) == (True, 1)
    found = rig.ask("/maps/{name}/cases", name="mine")
    assert found["cases"] == 1
    assert "mine.yaml:4:5: wrong: found t = 1, good, expected 2" in found["faults"][0]
    assert rig.ask("/maps/{name}/cases", name="adt-to-json")["faults"] == []


@pytest.mark.parametrize(
    "given",
    [{"hr:100": "xyz"}, {"hr:100": [70000]}, {"hr:100": []}, {}, {"zz:1": "0001"}, {"hr:101": "0001"}],
)
def test_what_is_no_register_is_refused(rig: Rig, given: dict[str, Any]) -> None:
    with pytest.raises(Refused, match="expected"):
        rig.ask("/translate/registers", {"device": "oven", "given": given})
