"""The console's test of a link: connect, and send one read request for each device."""

from __future__ import annotations

from typing import Final, cast

from drivers.slmp.client import Client
from drivers.slmp.models import SlmpLink, SlmpTag
from drivers.slmp.wire.end_codes import EndCodeError
from gateway.kit import driver as kit


async def _run(test: kit.ConnectionTest) -> None:
    link: SlmpLink = test.model
    test.steps.begin("Connect")
    async with Client(link, test.clock).connected() as client:
        if client.mode_error:
            test.steps.failed(client.mode_error)
            return
        test.steps.passed(f"the CPU at {link.host} is in {await client.halted_mode() or 'RUN'}")
        for device in test.devices:
            test.steps.begin(f"Device {device.name}")
            if (tag := next(iter(device.tags), None)) is None:
                test.steps.skipped("it has no tags yet")
                continue
            variable = cast("SlmpTag", device.tags[tag].model).variable()
            try:
                await client.read(variable.at.device, variable.words(link.series))
            except (EndCodeError, ValueError) as error:
                test.steps.failed(f"cannot read the tag {tag}: {error}")
            else:
                test.steps.passed(f"read the tag {tag}")


TESTER: Final = kit.Tester(run=_run)
