"""The history, read through the HTTP API."""

from __future__ import annotations

from random import Random
from typing import ClassVar
from urllib.parse import urlencode

from tests.simulation.gateway.parts import queues
from tests.simulation.gateway.parts.part import Config, Part
from tests.simulation.gateway.story import Options, Site


class History(Part):
    """Each query becomes a note `query` with its start time and the numbers found.

    A row that reports missing values before it is a note `thinned`.
    """

    name, share, weight = "history", 0.45, 0.4
    choices: ClassVar = {"keep": (60, 300), "max": (10,)}

    @classmethod
    def choose(cls, dice: Random, site: Site) -> Options:
        """Prefer small limits, without which no file is completed or expires within a story."""
        return {key: dice.choice(values) for key, values in cls.choices.items() if dice.random() < 0.55}

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        return [["history query"]]

    def configure(self, config: Config) -> None:
        config["journal"]["history"] = queues.keys(self.options).get("buffer", {})

    async def start(self) -> None:
        self.trace.receivers[self.name] = queues.receiver("history", tuple(self.trace.tags), self.options)

    async def do_query(self) -> None:
        query = {"tag": list(self.trace.tags), "from": "1970-01-01T00:00:00Z", "to": "2100-01-01T00:00:00Z"}
        started_s, numbers = self.world.now_s(), set()
        while True:
            page = await self.world.get("/v1/history?" + urlencode(query, doseq=True))
            assert "rows" in page, page
            for row in page["rows"]:
                if row["kind"] == "value":
                    numbers.add(self.world.arrive_row(self.name, row, origin=_origin(row)).number)
                    if row.get("missing"):
                        self.world.note(self.name, "thinned", (row["name"], row["time"]))
            if not page["after"]:
                break
            query["after"] = page["after"]
        self.world.note(self.name, "query", (started_s, sorted(numbers - {None})))

    async def finish(self) -> None:
        """Query everything. A query ends at the present, so first set the clock past all timestamps."""
        if (ahead_s := max(clock.offset_s for clock in self.trace.clock)) > 0:
            await self.world.parts["clock"].do_step(str(round(ahead_s)))
        await self.do_query()


def _origin(row: dict[str, str]) -> str:
    """Return the origin of a row's time as a message would state it."""
    if row["time_origin"] == "device":
        return "device"
    if "dated-later" in row["time_quality"]:
        return "gateway-dated"
    return "gateway-unsynchronised" if "not-synchronised" in row["time_quality"] else "gateway"
