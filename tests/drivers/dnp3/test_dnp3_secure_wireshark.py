"""Wireshark as judge of Secure Authentication. It knows functions and headers, not what is in objects."""

from __future__ import annotations

import re
from pathlib import Path

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import crob
from drivers.dnp3.wire.examination import ResponseKind
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.objects import decode, encode_one
from drivers.dnp3.wire.secure_master import SecureMasterSession
from drivers.dnp3.wire.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.security_settings import SecuritySettings
from drivers.dnp3.wire.terms import Function, Operation, Qualifier
from tests.drivers.dnp3.outstation_rig import ALICE, AUTHORITY, dissect
from tests.drivers.dnp3.pair import Pair
from tests.drivers.dnp3.plant import Plant

_OURS = {Function.AUTHENTICATION_REQUEST: "Authentication Request",
         Function.AUTHENTICATION_RESPONSE: "Authentication Response"}  # fmt: skip


def everything() -> list[bytes]:
    """Session keys, a new update key, challenges of both, and a request that brings its proof."""
    master = SecureMasterSession(7, ALICE, CIPHER, aggressive_mode=True, proven=frozenset(ResponseKind))
    outstation = SecureOutstationSession(
        Plant(g1=3), {7: ALICE}, CIPHER,
        security_settings=SecuritySettings(aggressive=True), authority=AUTHORITY,
    )  # fmt: skip
    both = Pair(master, outstation)
    master.change_update_key(AUTHORITY, 1)
    for _ in range(3):
        both.ask(requests.direct_operate(crob(1, Operation.LATCH_ON)), requests.integrity())
    return [octets for _, octets in both.wire]


def test_wireshark_finds_every_fragment_whole_and_every_object_where_we_put_it(tmp_path: Path) -> None:
    said = everything()
    for octets, packet in zip(said, dissect(tmp_path, said), strict=True):
        assert "[correct]" in packet
        assert not re.search("incorrect|Malformed", packet)
        if octets[1] in _OURS:
            assert f"Function Code: {_OURS[Function(octets[1])]}" in packet
    found = [fragments.decode(octets) for octets in said]
    sized = [
        one
        for each in found
        if each.function != Function.READ
        for one in decode(each.objects, Function.RESPONSE)
        if one.qualifier == Qualifier.SIZED
    ]
    answers = [fragments.encode(Fragment(Function.RESPONSE, 1, encode_one(one))) for one in sized]
    for one, packet in zip(sized, dissect(tmp_path, answers), strict=True):
        assert f"Object: Size {len(one.columns[0][0])}\n" in packet
    assert {one.variation for one in sized} == {1, 2, 5, 6, 9, 10, 11, 12, 13, 15}
