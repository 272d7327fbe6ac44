"""The stub for mypy declares the types that the driver names."""

from script.generators.opcua_stubs import STUB, render


def test_stub_is_up_to_date():
    assert STUB.read_text() == render(), "run `python -m script.generators.opcua_stubs`"
