"""A receiver that is new, or may have lost its retained messages, gets the values that do not change."""

import asyncio
import json

import pytest

from tests.aio.memory import Network
from tests.runtime.virtual_site import Subscriber, VirtualSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

CONFIG = """
version: 1
gateway: {name: gw}
http: {listen: "127.0.0.1:8080"}
journal: {history: {keep: 1d}}
scan: {normal: 1m}
devices:
  oven: {host: 127.0.0.1, unit: 1, tags: {sp: {at: "hr:5", type: uint16}}}
uplinks: {broker: {kind: mqtt, url: "mqtt://127.0.0.1:1883", version: "3.1.1"}}
publish:
  - {uplink: broker, topic: "retained/{tag}", retain: true}
  - {uplink: broker, topic: "plain/{tag}"}
"""


class TwoBrokerSite(VirtualSite):
    """A gateway with one constant tag, and two brokers."""

    def __init__(self, folder, config=CONFIG):
        super().__init__(folder)
        self.file, self.messages = self.config / "gateway.yaml", []
        self.file.write_text(config)
        other = Subscriber(self.plant)
        self.networks[1884] = other.network
        for broker in (self.subscriber, other):
            broker._message = lambda topic, payload, **_: self.messages.append((topic, payload))

    async def received(self, duration_s):
        """Wait, and return the values since the previous call, sorted by topic."""
        await asyncio.sleep(duration_s)
        messages, self.messages = self.messages, []
        return sorted([item for item in messages if "status" not in item[0]], key=lambda item: item[0])

    async def topics(self, duration_s):
        return [topic for topic, _ in await self.received(duration_s)]

    async def reload(self, old, new):
        self.file.write_text(self.file.read_text().replace(old, new))
        await self.gateway._reloader.reload()

    def disconnect(self):
        self.subscriber.network.wire.reset()


def test_a_new_broker_gets_each_value_once_with_its_own_time(tmp_path):
    def readings(messages):
        return [(topic, payload["v"], payload["q"], payload["t"]) for topic, payload in messages]

    async def scenario():
        site = TwoBrokerSite(tmp_path, CONFIG.replace("1m", "1h"))
        async with site.running():
            first = readings(await site.received(10))
            assert len(first) == 2
            await site.reload("1883", "1884")
            assert readings(await site.received(30)) == first

    run(scenario())


SCANNER = """
links: {line: {driver: text, host: "127.0.0.1:4001"}}
records: [{name: part, trigger: scanner/code, on: message, match: scanner/code}]
devices:
  scanner: {link: line, stale_after: never, tags: {code: {type: int}}}
  results:
    tags:
      of_message: {expr: scanner/code + 1}
      of_polled: {expr: oven/sp + 1}
      of_both: {expr: scanner/code + oven/sp}
"""


def test_an_event_is_not_repeated_through_a_calculated_tag(tmp_path):
    async def scenario():
        site = TwoBrokerSite(
            tmp_path, CONFIG.replace("\ndevices:\n", SCANNER).replace("{tag}", "{device}/{tag}")
        )
        site.networks[4001] = Network()
        async with site.running():
            await site.received(5)
            site.networks[4001].wire.feed(b"17\r\n")
            assert "plain/results/of_message" in await site.topics(5)
            await site.reload("kind: mqtt", "kind: mqtt, client_id: other")
            topics = {topic: payload["q"] for topic, payload in await site.received(30)}
            plain = [topic.removeprefix("plain/") for topic in topics if topic.startswith("plain/")]
            assert plain == ["oven/sp", "results/of_both", "results/of_polled"]
            # This broker retains nothing.
            assert topics["retained/results/of_message"] == "uncertain/possible-repeat"

    run(scenario())


def test_a_retained_event_goes_to_a_new_broker_and_is_marked_after_a_reconnect(tmp_path):
    async def scenario():
        site = TwoBrokerSite(
            tmp_path, CONFIG.replace("\ndevices:\n", SCANNER).replace("{tag}", "{device}/{tag}")
        )
        site.networks[4001] = Network()
        events = {"retained/scanner/code", "retained/results/of_message"}
        async with site.running():
            await site.received(5)
            site.networks[4001].wire.feed(b"17\r\n")
            await site.received(5)
            for old, new in ("1883", "1884"), ("1884", "1883"):
                await site.reload(old, new)
                assert events <= set(await site.topics(30))
            site.disconnect()
            qualities = {topic: payload["q"] for topic, payload in await site.received(30)}
            assert qualities["retained/oven/sp"] == "good"
            assert {qualities[topic] for topic in events} == {"uncertain/possible-repeat"}

    run(scenario())


def test_a_reconnect_repeats_only_retained_values_and_no_scan(tmp_path):
    async def scenario():
        rule = '  - {uplink: broker, topic: "scans/{tag}", retain: true, report: {on: scan}}'
        site = TwoBrokerSite(tmp_path, CONFIG.replace("1m", "1h") + rule)
        async with site.running():
            assert await site.topics(10) == ["plain/sp", "retained/sp", "scans/sp"]
            site.disconnect()
            assert await site.topics(20) == ["retained/sp"]

    run(scenario())


def test_the_history_gets_no_row_for_a_resend(tmp_path):
    async def scenario():
        site = TwoBrokerSite(tmp_path)
        async with site.running():
            await site.received(130)
            site.disconnect()
            assert await site.topics(20) == ["retained/sp"]
            reader, writer = await asyncio.open_connection("127.0.0.1", 8080)
            writer.write(b"GET /v1/history?tag=oven/sp HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n")
            response = await reader.read()
            writer.close()
            assert len(json.loads(response.partition(b"\r\n\r\n")[2])["rows"]) == 1

    run(scenario())


def test_a_request_outlasts_an_outage_and_another_reload(tmp_path):
    async def scenario():
        site = TwoBrokerSite(tmp_path)
        async with site.running():
            await site.received(10)
            site.networks[1884].is_listening = False
            await site.reload("1883", "1884")
            await site.reload("keep: 1d", "keep: 2d")
            assert not await site.topics(5)
            site.networks[1884].is_listening = True
            assert await site.topics(60) == ["plain/sp", "retained/sp"]

    run(scenario())


def test_a_flapping_line_gets_few_resends_and_one_after_the_last_loss(tmp_path):
    async def scenario():
        site = TwoBrokerSite(tmp_path)
        async with site.running():
            await site.received(10)
            for _ in range(20):
                site.disconnect()
                await asyncio.sleep(45)
            assert site.subscriber.connects > 12
            assert len(await site.topics(0)) <= 7
            assert await site.topics(900) == ["retained/sp"]

    run(scenario())


def test_a_resend_waits_while_the_budget_is_used_up(tmp_path):
    async def scenario():
        config = CONFIG.replace("kind: mqtt", "kind: mqtt, budget: {month: 1MB}")
        site = TwoBrokerSite(tmp_path, config.replace("uint16", "uint16, priority: alarm"))
        async with site.running():
            await site.received(10)
            for _ in range(100):  # PUBLISH packets of 16 kB
                site.subscriber.network.wire.feed(b"\x30\xff\x7f\x00\x01x" + bytes(16380))
            await site.received(5)
            site.disconnect()
            assert not await site.topics(20)
            await site.reload("1MB", "1GB")
            assert await site.topics(20) == ["retained/sp"]

    run(scenario())
