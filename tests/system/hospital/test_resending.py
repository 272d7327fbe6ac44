"""Random histories with rejections, retries, replays and rollbacks.

Invariants: no data under another patient, no document at a destination that no route selects, and no receiver
ends with an outdated version. In addition, nothing is held back without need, and nothing is lost.
"""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest

from gateway.features.documents.storage.decisions import Overrides
from tests.system.hospital.resending_model import ROUTES, World
from tests.system.hospital.resending_site import running

pytestmark = pytest.mark.slow

STEPS = 25


class History:
    def __init__(self, site, seed):
        self.site, self.world = site, World(seed)
        self.random = self.world.random
        self.dead_letters = {name: set() for name in site.receivers}
        for receiver in site.receivers.values():
            receiver.accepted.clear()

    def received(self, name):
        by_text = {message.text: message for message in self.world.messages}
        return [by_text[text] for text in self.site.receivers[name].accepted]

    async def accept(self, message):
        """Some messages name their facility in another way, which the edit of the routes corrects."""
        is_varied = message.serial % 3 == 0 and "MRG|" not in message.text
        text = message.text.replace("|GW|", "2|GW|") if is_varied else message.text
        await self.site.documents.intake_of("his").accept(text.encode())
        await self.site.settle()

    async def send(self, routes=ROUTES):
        message = self.world.next_message()
        for receiver in self.site.receivers.values():
            receiver.rejects = self.random.random() < 0.3
        await self.accept(message)
        for name, receiver in self.site.receivers.items():
            is_routed = message.code in routes[name]
            assert (message in self.received(name)) == (is_routed and not receiver.rejects)
            if is_routed and receiver.rejects:
                self.dead_letters[name].add(message)
            receiver.rejects = False
        return message

    @asynccontextmanager
    async def resending(self, selections):
        """Check an operation that selects these messages for each destination."""
        world, before = self.world, {name: self.received(name) for name in self.site.receivers}
        yield
        await self.site.settle()
        for name, earlier in before.items():
            received = self.received(name)
            resent = received[len(earlier) :]
            self.check_versions(name, resent)
            selected = [message for message in selections.get(name, ()) if message.code in ROUTES[name]]
            assert resent == world.expected(selected, earlier)
            self.dead_letters[name] |= set(selected) - set(received)
            self.dead_letters[name] -= set(resent)

    def check_versions(self, name, resent):
        world, received = self.world, self.received(name)
        for message in resent:
            assert message.code in ROUTES[name], f"no route selects {message}"
            for thing in world.things(message):
                serials = [other.serial for other in received if thing in world.things(other)]
                assert serials[-1] == max(serials), f"{name} ends with an outdated {thing}"

    async def retry_with_later_versions(self, name):
        """Afterwards, a receiver has every merge and the latest version of everything."""
        world, count = self.world, len(self.received(name))
        await self.site.do("retry", name, Overrides(adds_later_versions=True))
        received = self.received(name)
        self.check_versions(name, received[count:])
        routed = [message for message in world.messages if message.code in ROUTES[name]]
        latest = {thing: message for message in routed for thing in world.things(message)}
        assert {*latest.values(), *(message for message in routed if "MRG|" in message.text)} <= {*received}

    async def interrupted_replay(self):
        name = self.random.choice(list(self.site.receivers))
        count = len(self.received(name))
        with self.site.stopping_after(self.random.randint(1, 8)):
            await self.site.do("replay", name, where={"MSH-10": (f"{self.world.prefix}*",)})
        await self.site.restart(ROUTES)
        self.check_versions(name, self.received(name)[count:])

    async def rename_and_return(self):
        """Messages under a new name overtake those that wait under the old one."""
        site, name = self.site, self.random.choice(list(self.site.receivers))
        count = len(self.received(name))
        await site.do("hold", name)
        for renamed in ({name: "renamed"}, {}):
            for _ in range(5):
                await self.accept(self.world.next_message())
            await site.documents.reload(site.spec(ROUTES, **renamed))
        await site.do("release", name)
        self.check_versions(name, self.received(name)[count:])

    async def retry(self):
        name = self.random.choice(list(ROUTES))
        selected = self.dead_letters.get(name, set())
        async with self.resending({name: [*selected]}):
            await self.site.do("retry", name)

    async def replay(self):
        name, messages = self.random.choice(list(ROUTES)), self.world.messages
        selected = messages[self.random.randrange(len(messages)) :][: self.random.randint(1, 15)]
        control_ids = tuple(f"{self.world.prefix}{message.serial}" for message in selected)
        async with self.resending({name: selected}):
            await self.site.do("replay", name, where={"MSH-10": control_ids})

    async def rollback(self):
        site, missed = self.site, {name: [] for name in ROUTES}
        site.start_pending_change()
        for _ in range(2):
            wrong = {name: [self.random.choice(codes)] for name, codes in ROUTES.items()}
            await site.documents.reload(site.spec(wrong))
            for _ in range(3):
                message = await self.send(wrong)
                for name, codes in wrong.items():
                    missed[name] += [message] * (message.code not in codes)
        site.record.roll_back("not confirmed")
        async with self.resending(missed):
            await site.documents.reload(site.spec(ROUTES))

    async def check_worklist(self):
        world = self.world
        # such as a held merge, or a cancellation that preceded its rerouted order
        await self.site.do("retry", "worklist", Overrides(adds_later_versions=True))
        entries = await asyncio.to_thread(self.site.worklist, world.prefix)
        orders, listed = {order.name: order for order in world.orders}, []
        for entry in entries:
            order, name = orders[entry.RequestedProcedureDescription], entry.PatientName
            assert entry.PatientID == name.given_name
            patient = world.person((name.family_name, entry.PatientID))
            assert patient == world.person(order.patient), f"{order} is under another patient"
            listed.append(
                (order.name, entry.ScheduledProcedureStepSequence[0].ScheduledProcedureStepStartTime[:4])
            )
        assert sorted(listed) == sorted((order.name, order.start) for order in world.orders if order.is_open)

    async def play(self, operations):
        for _ in range(STEPS):
            await self.send()
            if self.random.random() < 0.4:
                await getattr(self, self.random.choice(operations))()
            for name, messages in self.dead_letters.items():
                assert self.site.dead_letters(name) == len(messages)
        await self.check_worklist()
        for name in self.site.receivers:
            await self.retry_with_later_versions(name)
        await self.interrupted_replay()
        await self.rename_and_return()
        for name in ROUTES:
            await self.site.do("delete", name)


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "seeds", [range(2), pytest.param(range(2, 40), marks=pytest.mark.long)], ids=["few", "many"]
)
def test_histories_with_colliding_numbers(tmp_path, seeds):
    async def main():
        async with running(tmp_path, ROUTES) as site:
            for seed in seeds:
                await History(site, seed).play(["retry", "retry", "replay", "replay", "rollback"])

    asyncio.run(main())


@pytest.mark.parametrize(
    ("steps", "corrected", "retried", "with_later"),
    [
        ([], "K", ["NA|F"], []),
        ([], "NA", [], []),
        ([{"set": {"PID-3.4": "EHR"}}], "K", [], ["NA|F", "K|C"]),
    ],
)
def test_the_rejected_part_of_a_split_message(tmp_path, steps, corrected, retried, with_later):
    def report(status, *codes):
        orders = (f"OBR|1|P{code}||X|||20260302\rOBX|1|NM|{code}||{code}|{status}\r" for code in codes)
        return f"MSH|^~\\&|A|H|||||ORU^R01|{status}|P|2.5\rPID|||1\r{''.join(orders)}".encode()

    async def main():
        async with running(tmp_path, ROUTES) as site:
            ehr, site.edit = site.receivers["ehr"], [*steps, {"split": "order"}]
            await site.documents.reload(site.spec(ROUTES))
            ehr.rejected_text = "NA|F"
            for data in (report("F", "K", "NA"), report("C", corrected)):
                await site.documents.intake_of("his").accept(data)
            await site.settle()
            for adds, expected in ((False, retried), (True, with_later)):
                ehr.accepted, ehr.rejected_text = [], None
                await site.do("retry", "ehr", Overrides(adds_later_versions=adds))
                assert [text.strip().rpartition("||")[2] for text in ehr.accepted] == expected

    asyncio.run(main())
