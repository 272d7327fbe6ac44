"""The analyst advises the policies within the limits of the rules.

Without advice, the fixed choice applies.
"""

from __future__ import annotations

import asyncio
import logging
import math

import pytest

from gateway.cluster.replication.advice import Advice
from gateway.cluster.storage.sites.agreement.routing_engine import AgentRoutingEngine
from gateway.cluster.storage.sites.policies import UseHere
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.change_rig import AT, verdicts
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.policies.policy_sites import make_plant, management_get, pass_time
from tests.support.virtual_time import run

KEY = b"notes/1"


class Analyst:
    """A fake analyst that returns `advice`, or never responds if there is none."""

    def __init__(self, **advice) -> None:
        self.requests = []
        self.set_advice(**advice)

    def set_advice(self, **advice) -> None:
        self.advice = Advice(**{"value": 0.0, "confidence": 0.9, **advice}) if advice else None

    async def __call__(self, question) -> Advice:
        self.requests.append(question)
        if self.advice is None:
            await asyncio.Event().wait()
        return self.advice


def play(analyst, story, **rule) -> None:
    async def main() -> None:
        async with make_plant([{"match": "notes/*", "at": AT, **rule}], analyst=analyst) as plant:
            await asyncio.sleep(15)
            await story(plant, AgentRoutingEngine(plant["north"].engine, plant["north"].copy).change)
            assert not any(site.failures for site in plant.sites.values())

    run(main())


async def observe_send_class(plant, write) -> str:
    """Write a key and return its observed send class: wait, later or never."""
    value = b"%f" % asyncio.get_running_loop().time()
    await write(Put(KEY, value))
    if user_keys(plant["south"]).get(KEY) == value:
        return "wait"
    await asyncio.sleep(20)
    return "later" if user_keys(plant["south"]).get(KEY) == value else "never"


def test_analyst_chooses_the_send_class_until_it_stops_responding() -> None:
    analyst = Analyst(choice="wait")

    async def story(plant, write) -> None:
        assert analyst.requests[0].choices == ["later", "wait", "never"]
        assert await observe_send_class(plant, write) == "wait"
        explanation = verdicts(await management_get(plant["north"], "explain", b'"notes/1"'))["intelligent"][
            "says"
        ]
        assert explanation == "send: wait; as advised by the analyst"
        analyst.set_advice(choice="never")
        await pass_time(plant, 1)
        assert await observe_send_class(plant, write) == "never"
        analyst.set_advice()
        await pass_time(plant, 1)
        await asyncio.sleep(20)
        assert user_keys(plant["south"]) == user_keys(plant["north"])
        assert await observe_send_class(plant, write) == "later"

    play(analyst, story, send_by_analyst=["wait", "never"])


def test_advice_cannot_violate_the_rpo() -> None:
    async def story(plant, write) -> None:
        assert await observe_send_class(plant, write) == "never"
        await asyncio.sleep(90)
        assert user_keys(plant["south"]) == user_keys(plant["north"])

    play(Analyst(choice="never"), story, send_by_analyst=["never"], rpo="2m")


@pytest.mark.parametrize(
    ("advice", "send"),
    [({"value": 30}, "wait"), ({"value": 5}, "later"), ({"value": 30, "confidence": 0.2}, "later")],
)
def test_writers_wait_if_the_forecast_lag_exceeds_the_rpo(advice, send) -> None:
    async def story(plant, write) -> None:
        assert await observe_send_class(plant, write) == send

    play(Analyst(**advice), story, send_by_analyst=["wait"], rpo="10s")


@pytest.mark.parametrize(
    ("advice", "reason"),
    [
        ({"choice": "never"}, "found the choice 'never', expected later or wait"),
        ({"choice": "wait", "value": math.nan}, "found the forecast nan"),
        ({"choice": "wait", "value": 1e12}, "found the forecast 1e+12"),
        ({"choice": "wait", "confidence": math.nan}, "found the confidence nan"),
    ],
)
def test_invalid_advice_is_ignored_and_logged_once(advice, reason, caplog) -> None:
    analyst = Analyst(**advice)

    async def story(plant, write) -> None:
        await pass_time(plant, 1)
        assert await observe_send_class(plant, write) == "later"
        (warning,) = plant["north"].parts[1].warnings()
        assert reason in warning
        assert caplog.messages.count("ignoring the analyst's advice") == len(AT)
        analyst.set_advice(choice="later")
        await pass_time(plant, 1)
        assert not plant["north"].parts[1].warnings()

    with caplog.at_level(logging.WARNING):
        play(analyst, story, send_by_analyst=["wait"])


def test_failing_analyst_leaves_the_fixed_choice() -> None:
    async def analyst(_request):
        raise GatewayError("too little is recorded")

    async def story(plant, write) -> None:
        assert await observe_send_class(plant, write) == "wait"

    play(analyst, story, send="wait", send_by_analyst=["later"])


def test_copy_is_paused_while_the_analyst_expects_no_reads() -> None:
    analyst = Analyst(value=0.1)

    async def story(plant, write) -> None:
        assert await observe_send_class(plant, write) == "never"
        analyst.set_advice(value=0.9)
        await pass_time(plant, 1)
        assert user_keys(plant["south"]) == user_keys(plant["north"])
        analyst.set_advice()
        await pass_time(plant, 1)
        assert await observe_send_class(plant, write) == "later"
        await plant["south"].request("north", UseHere({"notes/*": 10}, {}, {}))
        await pass_time(plant, 1)
        requests = [request for request in analyst.requests if request.name == "sites/read/south/notes/*"]
        assert requests[-1].values == [0, 0, 0, 1]

    play(analyst, story, policies=["analyst"])
