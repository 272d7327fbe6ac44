"""Messages that a broker or the sender of a webhook repeats, in a whole simulated gateway."""

from __future__ import annotations

import asyncio
import errno
import json
from contextlib import closing

import pytest

from drivers.http.retries import SAVED_MAX
from drivers.mqtt.taken_messages import TAKEN_MAX
from tests.simulation.gateway.message_line import Line, running
from tests.simulation.gateway.oracle.repetition import is_marked
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.oracle.transit import messages
from tests.simulation.gateway.parts.camera import TOKEN
from tests.simulation.gateway.parts.host import Disk
from tests.simulation.gateway.peers.queueing_broker import Queued
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
PORT = 8091


class Scanner(Line):
    """Each message makes a record, and its serial number is also published by itself."""

    def configure(self, config):
        super().configure(config)
        config["records"][0]["on"] = "message"
        config["publish"].append({"uplink": "cloud", "match": "tool/serial", "topic": "record/raw"})

    def recorded(self):
        return [(record["v"]["serial"], is_marked(record)) for record in self.records()]

    def marked_values(self):
        published = [item for _, item in messages(Timeline(self.trace), "record/raw")]
        return [item["v"]["serial"] for item in published if is_marked(item)]

    def part(self, serial):
        return {"serial": serial, "force": 1, "time": self.now_ms()}

    def redeliver(self, number, part):
        """Queue a message whose acknowledgement the broker has not received."""
        self.session.queue[number] = Queued(json.dumps(part).encode(), connection=object())

    async def interrupt(self, how):
        if how in {"reset", "retune"}:
            await getattr(self.world.parts["tool"], f"do_{how}")()
        else:
            await self.restart(how)
        await asyncio.sleep(5)


class Poster(Scanner):
    def configure(self, config):
        super().configure(config)
        self.world.write_secret("token", TOKEN)
        config["links"]["tool"] = {"driver": "http", "listen": f"127.0.0.1:{PORT}", "token_file": "token"}
        del config["devices"]["tool"]["topic"]

    async def post(self, serial, key="", *, patience_s=None):
        body = json.dumps({"serial": serial, "force": 1})
        head = f"POST /tool HTTP/1.1\r\nHost: gw\r\nX-Api-Key: {TOKEN}\r\nContent-Length: {len(body)}\r\n"
        head += f"Idempotency-Key: {key}\r\n" if key else ""
        reader, writer = await asyncio.open_connection("127.0.0.1", PORT)
        with closing(writer):
            writer.write(f"{head}\r\n{body}".encode())
            if patience_s is None:
                assert b" 200 " in await reader.readline()
            else:
                await asyncio.sleep(patience_s)
        await asyncio.sleep(0.05)


@pytest.mark.parametrize("how", ["reset", "retune", "stop", "kill"])
@pytest.mark.parametrize("tool", [(), ("timed",)], ids=["untimed", "timed"])
def test_a_redelivery_is_dropped_with_proof_and_marked_in_doubt(tmp_path, tool, how):
    async def story():
        async with running(tmp_path, tool, kind=Scanner) as line:
            await line.send(taken := line.part(1))
            line.redeliver(1, taken)
            line.redeliver(2, taken)  # an equal part, which was sent but has never arrived
            await line.interrupt(how)
            repeats = [] if tool and how != "kill" else [(1, True)]
            assert line.recorded() == [(1, False), *repeats, (1, how == "kill")]
            assert set(line.marked_values()) == (set() if tool else {1})
            assert not line.session.queue

    run(story())


def test_the_digests_of_a_stop_are_not_trusted_after_a_later_crash(tmp_path):
    async def story():
        async with running(tmp_path, kind=Scanner) as line:
            await line.send(line.part(1))
            await line.interrupt("stop")
            await line.send(taken := line.part(2))
            line.redeliver(2, taken)
            await line.interrupt("kill")
            assert line.recorded() == [(1, False), (2, False), (2, True)]

    run(story())


@reaches("drivers.mqtt.taken_messages.TAKEN_MAX")
def test_only_the_last_messages_are_remembered(tmp_path):
    async def story():
        async with running(tmp_path, kind=Scanner) as line:
            parts = [line.part(1), line.part(2), *[{"force": 1}] * (TAKEN_MAX - 1)]
            await line.send(*parts, wait_s=10)
            line.redeliver(1, parts[0])
            line.redeliver(2, parts[1])
            await line.interrupt("stop")
            assert line.recorded()[2:] == [(1, False), (2, True)]

    run(story())


@pytest.mark.parametrize("how", ["stop", "kill"])
@pytest.mark.parametrize("has_key", [True, False])
def test_a_webhook_request_is_recognised_after_a_restart(tmp_path, has_key, how):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            for _ in range(2):
                await line.interrupt(how)
                for serial in (1, 2):
                    await line.post(serial, f"part-{serial}" if has_key else "")
            # After a kill, nothing shows that the last request was answered.
            last = [(2, True)] if how == "kill" else [] if has_key else [(2, False)]
            assert line.recorded()[2:] == ([] if has_key else [(1, False)]) + last
            assert line.marked_values() == ([2] if how == "kill" else [])

    run(story())


@pytest.mark.parametrize("how", ["stop", "kill"])
@pytest.mark.parametrize("key", ["part-1", ""])
def test_a_retry_is_marked_although_a_full_disk_has_stored_nothing(tmp_path, key, how):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            await (disk := Disk(line.world, {})).do_fill()
            request = asyncio.create_task(line.post(1, key))
            await asyncio.sleep(2)
            request.cancel()
            await line.world.stop(how)
            await disk.do_free()
            await line.world.start()
            await asyncio.sleep(5)
            await line.post(2)
            await line.post(1, key)
            await asyncio.sleep(1)
            assert line.recorded() == [(1, False), (2, False), (1, True)]
            assert not list(line.world.machine.state.glob("requests-unsaved*"))

    run(story())


def test_a_request_is_not_published_from_a_full_disk_before_it_has_left_a_trace(tmp_path, monkeypatch):
    monkeypatch.setattr("drivers.http.unsaved_requests._CHECK_S", 30)  # the crash comes first

    async def story():
        async with running(tmp_path, kind=Poster) as line:
            await (disk := Disk(line.world, {})).do_fill()
            await line.post(1, patience_s=5)
            await line.world.stop("kill")
            await disk.do_free()
            await line.world.start()
            await asyncio.sleep(5)
            await line.post(1)
            await asyncio.sleep(1)
            assert line.recorded() == [(1, False)]

    run(story())


def test_requests_to_a_gateway_that_runs_without_its_disk_are_good_only_once(tmp_path):
    class LivePoster(Poster):
        def configure(self, config):
            super().configure(config)
            config.setdefault("journal", {})["on_failure"] = "live_only"

    async def story():
        async with running(tmp_path, kind=LivePoster) as line:
            machine = line.world.machine
            machine.disk.fill()
            machine.disk.write_error = errno.EROFS
            for serial in (1, 2):  # the first reveals the failure
                await line.post(serial, patience_s=3)
            await line.world.stop("kill")
            machine.disk.write_error, machine.disk.room = 0, None
            for path in machine.state.glob("requests-unsaved*"):  # a read-only disk would have none
                path.unlink()
            await line.world.start()
            await asyncio.sleep(5)
            for serial in (1, 2):
                await line.post(serial)
            await asyncio.sleep(1)
            assert line.recorded() == [(1, True), (2, True), (1, False), (2, False)]
            assert line.marked_values() == [1, 2]
            line.trace.logs.clear()

    run(story())


def test_a_request_that_a_failed_disk_cannot_store_is_good_only_once(tmp_path):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            machine = line.world.machine
            machine.disk.fill()  # so that nothing of the failed write arrives
            machine.disk.write_error = errno.EROFS
            await line.post(1, patience_s=1)
            assert await machine.wait() == 1
            machine.disk.write_error, machine.disk.room = 0, None
            for path in machine.state.glob("requests-unsaved*"):  # a read-only disk would have none
                path.unlink()
            await machine.start()
            await asyncio.sleep(5)
            await line.post(1)
            await asyncio.sleep(1)
            assert line.recorded() == [(1, True), (1, False)]
            line.trace.logs.clear()

    run(story())


def test_a_stop_during_a_request_is_prompt_and_marks_nothing_on_a_slow_disk(tmp_path):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            machine = line.world.machine
            machine.job_delay_s = lambda _name, _chance: 0.1

            async def post_later(serial):
                await asyncio.sleep(serial / 50)
                await line.post(serial)

            requests = asyncio.gather(*map(post_later, range(50)), return_exceptions=True)
            await asyncio.sleep(0.3)
            await line.world.stop()
            assert any(" 503 " in str(error) for error in await requests)
            assert not list(machine.state.glob("requests-unsaved*"))
            assert not [log for log in line.trace.logs if log.level == "ERROR"]
            await line.world.start()

    run(story())


def test_a_request_that_is_repeated_before_its_response_is_marked(tmp_path):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            await asyncio.gather(line.post(1), line.post(1))
            await line.post(1)
            await asyncio.sleep(1)
            assert line.recorded() == [(1, False), (1, True), (1, False)]

    run(story())


@pytest.mark.parametrize("cause", ["pause", "slow disk"])
@pytest.mark.parametrize("key", ["part-1", ""])
def test_a_retry_after_the_timeout_of_its_sender_is_marked_or_dropped(tmp_path, key, cause):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            machine = line.world.machine
            usual_delay_s = machine.job_delay_s
            if cause == "pause":
                machine.pause()
            else:
                machine.job_delay_s = lambda _name, _chance: 3
            await line.post(1, key, patience_s=2)
            machine.job_delay_s = usual_delay_s
            machine.resume()
            await asyncio.sleep(8)
            for _ in range(2):
                await line.post(1, key)
            await asyncio.sleep(1)
            assert line.recorded() == [(1, False)] + [(1, True), (1, False)] * (not key)

    run(story())


def test_equal_requests_of_a_sender_that_never_waits_are_good(tmp_path):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            for _ in range(3):
                await line.post(1, patience_s=0)
                await asyncio.sleep(1)
            assert line.recorded() == [(1, False)] * 3

    run(story())


@reaches("drivers.http.retries.SAVED_MAX")
def test_only_the_last_webhook_requests_are_saved(tmp_path):
    async def story():
        async with running(tmp_path, kind=Poster) as line:
            for serial in range(SAVED_MAX + 1):
                await line.post(serial, "key")
            await line.interrupt("stop")
            for serial in (1, 0):
                await line.post(serial, "key")
            assert line.recorded()[SAVED_MAX + 1 :] == [(0, False)]

    run(story())


@pytest.mark.parametrize("interval_s", [0.1, 0.2])
def test_a_steady_flow_of_messages_is_not_taken_for_a_queue(tmp_path, interval_s):
    async def story():
        async with running(tmp_path, kind=Scanner) as line:
            for serial in range(40):
                await line.send(line.part(serial), wait_s=interval_s)
            assert not [
                item for _, item in messages(Timeline(line.trace), "record/raw") if "stale" in str(item)
            ]

    run(story())
