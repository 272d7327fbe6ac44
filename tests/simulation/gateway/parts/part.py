"""The interface of one aspect of a site: its options, its configuration, its peer and its steps."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Any, ClassVar

from tests.simulation.gateway.story import Options, Site

if TYPE_CHECKING:
    from tests.simulation.gateway.world import World

Config = dict[str, Any]


class Part:
    """An aspect of a site. The step `NAME VERB A B` calls `await do_VERB("A", "B")`.

    The shrinker removes parts, options and steps, so each step must be harmless in any state.
    """

    name: ClassVar[str]
    share: ClassVar[float] = 0.3  # of the sites that have this part
    weight: ClassVar[float] = 1  # of its steps among those of other parts
    choices: ClassVar[dict[str, tuple[Any, ...]]] = {}  # values of each option, besides leaving it out

    def __init__(self, world: World, options: Options) -> None:
        self.world, self.trace, self.options = world, world.trace, options

    @classmethod
    def fits(cls, site: Site) -> bool:
        """Return whether the site has the earlier parts that this one needs."""
        return True

    @classmethod
    def choose(cls, dice: Random, site: Site) -> Options:
        """Choose the options. Most stay at their defaults."""
        return {key: dice.choice(values) for key, values in cls.choices.items() if dice.random() < 0.25}

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        """Return possible sequences of steps, such as a fault and its repair.

        Other steps come in between, except between those that are joined with `; `.
        """
        return []

    def configure(self, config: Config) -> None:
        """Add this part to the gateway's configuration. Called before each start and reload."""

    async def start(self) -> None:
        """Start the peer, before the gateway's first start."""

    def on_started(self) -> None:
        """Take note that a process of the gateway has started."""

    def arrive(self, tag: str, value: Any, quality: str, **fields: Any) -> None:
        """Record that this part got a value."""
        self.world.arrive(self.name, tag, value, quality, **fields)

    async def observe(self) -> None:
        """Query the running gateway: after each wait, before each stop, and at the end."""

    async def heal(self) -> None:
        """Repair all faults, after the last step."""

    def is_settled(self) -> bool:
        """Return whether the story may end before the time for recovery is over."""
        return True

    async def finish(self) -> None:
        """Make the last observations, while the gateway still runs."""
