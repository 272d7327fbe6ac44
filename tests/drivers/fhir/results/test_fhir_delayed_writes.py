"""A request that the gateway has given up may still reach the server, after the requests that followed it."""

from __future__ import annotations

from copy import deepcopy

import pytest

from tests.drivers.fhir.results.result_messages import Records, obx, oru
from tests.drivers.fhir.updates.identity_messages import order


class Recording(Records):
    def __init__(self):
        super().__init__()
        self.writes = []

    def process(self, request):
        self.writes += [request] * (request.method == "POST" and request.resource["type"] == "transaction")
        return super().process(request)


@pytest.mark.parametrize(
    "versions",
    [
        lambda: (
            oru(obx("wrong"), obr={15: "BLD", 25: "F"}),
            oru(obx("right", "C"), obr={15: "SER", 25: "C"}, sent=1),
        ),
        lambda: (order("NW", "P1"), order("CA", "P1", at=1)),
    ],
    ids=["result", "order"],
)
def test_a_delayed_first_write_does_not_replace_a_later_version(versions):
    server = Recording()
    assert server.send(*versions()) == [None, None]
    corrected = deepcopy(server.resources)
    server.process(server.writes[0])
    assert server.resources == corrected


def test_a_correction_that_the_delayed_original_overtakes_is_still_applied():
    original = Recording()
    original.send(oru(obx("wrong")))
    server = Recording()
    server.before_write.append(lambda: server.process(original.writes[0]))
    assert server.send(oru(obx("right", "C"), sent=1)) == [None]
    assert server.valid() == ["A right corrected"]
