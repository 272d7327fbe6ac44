"""The subscriber, the listener and the connection test against mosquitto."""

from __future__ import annotations

import asyncio
import subprocess
import tracemalloc

import pytest

from gateway.core.contracts.connection_test import ConnectionTest, Steps
from gateway.core.errors import LinkError
from gateway.kit.mqtt.connection_test import TESTER
from gateway.kit.mqtt.listen import listen
from tests.kit.mqtt.subscriber_rig import Driver, LoopClock, link_model, until
from tests.support.certificates import Authority
from tests.support.declared_limits import reaches
from tests.support.peers import free_port, mosquitto, require

pytestmark = pytest.mark.interop

VERSIONS = pytest.mark.parametrize("version", ["5", "3.1.1"])


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path) as running:
        yield running


async def publish(broker, topic, lines, *options):
    command = [require("mosquitto_pub"), "-h", broker.host, "-p", str(broker.port), "-q", "1", "-t", topic]
    await asyncio.to_thread(
        subprocess.run, [*command, *(options or ["-l"])], input=b"\n".join(lines), check=True
    )


@VERSIONS
def test_queue_of_an_earlier_run_arrives_complete_and_flagged(broker, version, tmp_path):
    old = [b"%d" % number for number in range(3000)]

    async def main():
        async with Driver(broker.port, version=version):
            pass
        await publish(broker, "in/a", old)
        seen = []
        async with listen(
            link_model(broker.port, version=version), ["in/#"], clock=LoopClock(), on_message=seen.append
        ) as listener:
            await listener.publish("in/b", b"retained", retain=True)
            await until(lambda: seen)
        assert [one.payload for one in seen] == [b"retained"]
        steps = Steps()
        model = link_model(broker.port, client_id="gateway-gw-link-sensors")
        await TESTER.run(
            ConnectionTest(
                name="sensors", model=model, site=None, state=tmp_path, clock=LoopClock(), steps=steps
            )
        )
        assert [(step.name, step.ok) for step in steps.results] == [("Connect", True), ("Login", True)]
        async with Driver(broker.port, version=version) as driver:
            await until(lambda: len(driver.deliveries) == len(old) + 2)
            assert driver.payloads[:-2] == old
            assert all(delivery.is_queued for delivery in driver.deliveries[:-2])
            assert sorted(delivery.is_retained for delivery in driver.deliveries[-2:]) == [False, True]
            async with asyncio.timeout(30):
                while driver.deliveries[-1].is_queued or driver.deliveries[-1].is_retained:
                    await driver.subscriber.publish("in/a", b"new")
                    await asyncio.sleep(0.05)
            assert (driver.losses, driver.report().warning) == ([], "")

    asyncio.run(main())


@reaches("gateway.kit.mqtt.link.MESSAGE_BYTES_MAX")
@VERSIONS
@pytest.mark.own_process
def test_oversized_messages_are_skipped_in_bounded_memory(broker, version, tmp_path):
    (tmp_path / "large").write_bytes(b"x" * 8_000_000)

    async def main():
        async with Driver(broker.port, version=version, max_message="1kB") as driver:
            tracemalloc.start()
            try:
                await publish(broker, "in/large", [], "-f", str(tmp_path / "large"))
                await publish(broker, "in/a", [b"y" * 1001] * 25 + [b"z" * 1000])
                await until(lambda: driver.deliveries)
                assert tracemalloc.get_traced_memory()[1] < 3_000_000
            finally:
                tracemalloc.stop()
            assert (driver.payloads, driver.losses) == ([b"z" * 1000], [])
            assert [topic for topic, _ in driver.unreadable] == ["in/large"] + ["in/a"] * 25
            assert "expected at most 1000: raise max_message" in driver.report().warning

    asyncio.run(main())


def test_removed_filter_is_unsubscribed_and_a_lost_session_is_reported(broker, tmp_path):
    async def main():
        async with Driver(broker.port, ["in/a", "in/b"], state=tmp_path) as driver:
            assert driver.report().warning == ""
        async with Driver(broker.port, ["in/b"], state=tmp_path) as driver:
            for topic in ("in/a", "in/b"):
                await driver.subscriber.publish(topic, topic.encode())
            await until(lambda: driver.deliveries)
            assert (driver.payloads, driver.report().warning) == ([b"in/b"], "")
        broker.restart()
        async with Driver(broker.port, ["in/b"], state=tmp_path) as driver:
            assert "messages may be missing" in driver.report().warning

    asyncio.run(main())


def test_client_id_in_use_elsewhere_is_named(broker):
    async def main():
        async with Driver(broker.port) as first, Driver(broker.port):
            text = "another client is using the client id 'gateway-gw-link-sensors'"
            await until(lambda: any(text in reason for reason in first.losses))

    asyncio.run(main())


def test_listener_says_why_it_cannot_connect(tmp_path):
    async def main(port):
        async with listen(link_model(port), ["#"], clock=LoopClock(), on_message=print):
            pytest.fail("connected")

    with pytest.raises(LinkError, match="connection refused"):
        asyncio.run(main(free_port()))
    with (
        mosquitto(tmp_path, "allow_anonymous false") as broker,
        pytest.raises(LinkError, match=r"not authorized.*username"),
    ):
        asyncio.run(main(broker.port))


def test_connects_with_tls_and_a_client_certificate(tmp_path):
    authority = Authority(tmp_path, "ca")
    (cert, key), (own_cert, own_key) = authority.issue("broker"), authority.issue("gateway")
    config = f"cafile {authority.file}\ncertfile {cert}\nkeyfile {key}\nrequire_certificate true"

    async def main(port):
        files = {"ca": str(authority.file), "cert": str(own_cert), "key_file": str(own_key)}
        async with Driver(port, url=f"mqtts://127.0.0.1:{port}", **files) as driver:
            await driver.subscriber.publish("in/a", b"1")
            await until(lambda: driver.payloads == [b"1"])
        async with Driver(port) as driver:
            assert "it may require mqtts://" in driver.losses[0]

    with mosquitto(tmp_path, config) as broker:
        asyncio.run(main(broker.port))
