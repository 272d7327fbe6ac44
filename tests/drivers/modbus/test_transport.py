"""Link configuration: serial line cost, broadcasts, certificates and invalid settings."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest

from drivers.modbus.assemble import LinkParts, compile_link, make_driver
from drivers.modbus.polling.driver import ModbusDriver
from drivers.modbus.wire import rtu
from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import LinkState
from gateway.aio.host.loop import loop_factory
from gateway.config.load import ConfigErrors, load
from gateway.config.site import Site
from gateway.pipeline.plan.compiled import compile_site, fingerprint
from gateway.pipeline.plan.estimates.costs import link_costs
from tests.aio.memory import until
from tests.aio.ports import Port
from tests.config.kinds import kinds
from tests.drivers.modbus.driver_rig import Last, command
from tests.drivers.modbus.rig import compile_link_parts
from tests.support.certificates import Authority
from tests.support.timeouts import scaled_timeout

HEAD = "version: 1\ngateway: {name: g}\n"
ONE = "\ndevices: {d: {link: plc, unit: %s, tags: {%s}}}\n"
WORD = 'w: {at: "hr:0", type: uint16, scan: normal}'


def site_of(folder: Path, text: str) -> Site:
    (folder / "gateway.yaml").write_text(HEAD + text)
    return load(folder, kinds())


@pytest.fixture
def port(tmp_path: Path) -> Iterator[Port]:
    port = Port(tmp_path / "adapter")
    yield port
    port.unplug()


def driven(site: str, script: Callable[[ModbusDriver, Last], Awaitable[None]]) -> None:
    async def main() -> None:
        last = Last()
        driver = make_driver(compile_link_parts(site), sink=last, clock=SystemClock())
        task = asyncio.get_running_loop().create_task(driver.run())
        try:
            async with asyncio.timeout(scaled_timeout(10)):
                await script(driver, last)
        finally:
            task.cancel()
            await asyncio.wait([task])

    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(main())


# Costs


def test_plan_computes_frame_time_on_a_serial_line(tmp_path: Path) -> None:
    """One register per second at 9600-8E1: 8 + 7 characters of 11 bits, and 3.5 before each frame."""
    link = (
        "links: {plc: {driver: modbus, transport: rtu, port: /dev/no-such-port, serial: 9600-8E1, gap: 10ms}}"
    )
    site = site_of(tmp_path, link + ONE % (1, WORD))
    (cost,) = link_costs(compile_site(site), answer_ns=5_000_000)
    assert cost.peer == "/dev/no-such-port 9600-8E1"
    (scan,) = cost.classes
    assert scan.bytes == 15
    assert scan.wire_ns == pytest.approx((15 + 7) * 11 / 9600 * 1e9, rel=1e-5)
    assert cost.utilisation == pytest.approx(22 * 11 / 9600 + 0.005 + 0.010, rel=1e-5)


def test_ascii_frames_are_twice_as_long_and_tcp_has_no_wire_time(tmp_path: Path) -> None:
    link = "links: {plc: {driver: modbus, transport: ascii, port: /dev/no-such-port, serial: 9600-7E1}}"
    (cost,) = link_costs(compile_site(site_of(tmp_path, link + ONE % (1, WORD))), answer_ns=0)
    # A colon, two characters per byte of address, PDU and LRC, CR and LF: 17 in the request, 15 in the
    # response.
    assert cost.classes[0].bytes == 32
    assert cost.classes[0].wire_ns == pytest.approx(32 * 10 / 9600 * 1e9, rel=1e-5)
    link = "links: {plc: {driver: modbus, transport: rtu_over_tcp, host: 10.0.0.1}}"
    (cost,) = link_costs(compile_site(site_of(tmp_path, link + ONE % (1, WORD))), answer_ns=0)
    assert (cost.classes[0].bytes, cost.utilisation) == (15, 0)


# Broadcasts

LINE = "links: {plc: {driver: modbus, transport: rtu, port: %s, serial: 115200-8N1, turnaround: 10ms}}"


def problems_of(device: str) -> list[str]:
    return [
        str(problem)
        for problem in compile_link_parts(LINE % "/dev/no-such-port" + "\ndevices: " + device).problems
    ]


def test_write_to_unit_0_is_broadcast_and_unit_0_is_never_read(port: Port) -> None:
    tag = 'w: {at: "hr:16", type: uint16, write: {}}'

    async def script(driver: ModbusDriver, last: Last) -> None:
        await until(lambda: driver.endpoint.state is LinkState.UP)
        assert not list(driver.scanning.schedule.entries())  # nothing will ever be read
        result = await command(driver, "w", 7)
        assert (result.outcome.value, result.reason) == (
            "unknown",
            "sent as a broadcast, which no device confirms",
        )

    driven(LINE % port.path + ONE % (0, tag), script)
    assert port.receive() == rtu.encode(0, bytes.fromhex("06 0010 0007"))


def test_tag_on_unit_0_that_needs_a_read_is_rejected() -> None:
    device = '{all: {link: plc, unit: 0, tags: {w: {at: "hr:1", type: uint16}}}}'
    (message,) = problems_of(device)
    assert "a tag on unit 0, the broadcast address, which never responds" in message
    device = '{all: {link: plc, unit: 0, tags: {w: {at: "hr:1", type: uint16, write: {verify: readback}}}}}'
    (message,) = problems_of(device)
    assert "readback on unit 0" in message
    device = '{all: {link: plc, unit: 0, bit_write: rmw, tags: {w: {at: "hr:1", bit: 2, write: {}}}}}'
    (message,) = problems_of(device)
    assert "cannot be read before the write" in message
    tcp = "links: {plc: {driver: modbus, host: 10.0.0.1}}" + ONE % (0, WORD)
    assert compile_link_parts(tcp).problems == ()  # over TCP, unit 0 is an ordinary unit


# Serial ports


def test_missing_port_makes_points_bad_with_a_reason(tmp_path: Path) -> None:
    async def script(driver: ModbusDriver, last: Last) -> None:
        await last.until(lambda: last.points.get("d/w") == (None, "bad/comm-lost"))
        assert driver.offline_reason("d").startswith(f"no such port: {tmp_path}/gone (")

    driven(LINE % (tmp_path / "gone") + ONE % (1, WORD), script)


def test_two_paths_to_one_port_are_a_conflict(tmp_path: Path, port: Port) -> None:
    link = "{driver: modbus, transport: rtu, port: %s, serial: 9600-8N1}"
    target = port.path.resolve()
    with pytest.raises(ConfigErrors) as caught:
        site_of(tmp_path, f"links: {{a: {link % port.path}, b: {link % target}}}")
    assert f"a second link that uses serial {target}" in str(caught.value.errors)


# Certificates


def tls_parts(folder: Path, ca: Path, cert: Path, key: Path) -> LinkParts:
    files = f"ca: {ca}, cert: {cert}, key_file: {key}"
    link = f"links: {{plc: {{driver: modbus, transport: tls, host: 10.0.0.1, {files}}}}}"
    site = site_of(folder, link + ONE % (1, WORD))
    assert site.links["plc"].model.peer() == "10.0.0.1:802"
    return compile_link(site.links["plc"], list(site.devices.values()), site.scans)


def test_certificates_are_validated_before_connecting(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "site")
    cert, key = authority.issue("us")
    _other, wrong_key = authority.issue("them")
    good = tls_parts(tmp_path, authority.file, cert, key)
    assert good.problems == ()
    assert good.tls is not None
    (problem,) = tls_parts(tmp_path, authority.file, cert, wrong_key).problems
    assert problem.path == ("links", "plc", "cert")
    assert "which are not a valid pair" in problem.found
    (problem,) = tls_parts(tmp_path, key, cert, key).problems
    assert problem.path == ("links", "plc", "ca")


def test_link_fingerprint_changes_with_the_certificate(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "site")
    cert, key = authority.issue("us")
    link = (
        f"links: {{plc: {{driver: modbus, transport: tls, host: 10.0.0.1, cert: {cert}, key_file: {key}}}}}"
    )
    site = site_of(tmp_path, link + ONE % (1, WORD))
    before = fingerprint(site, "plc")
    assert fingerprint(site, "plc") == before
    authority.issue("us")
    assert fingerprint(site, "plc") != before
