"""`gateway probe slmp`: identifies a controller, and reads or writes variables with the driver's own code."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

import click
from pydantic import ValidationError

from drivers.slmp.client import Client
from drivers.slmp.models import SlmpLink, SlmpTag
from drivers.slmp.variable import Variable
from drivers.slmp.wire.end_codes import Cause, EndCodeError
from gateway.kit import driver as kit


def run_probe(link: SlmpLink, words: Sequence[str], keys: Mapping[str, object], *, is_sure: bool) -> bool:
    """Execute one request, and return whether it has succeeded. `keys` are those of a tag."""
    request: Callable[[Client], Awaitable[bool]]
    match list(words):
        case [] | ["info"]:
            request = _identify
        case ["read", *addresses] if addresses:
            request = partial(_read, [_candidates(link, {"at": address, **keys}) for address in addresses])
        case ["write", address, text]:
            variable = _variable(link, _tag({"at": address, **keys, "write": {}}))
            data = _encode(variable, text)
            if not kit.confirm_request(f"write {text} to {variable.at} as {variable.type}", is_sure=is_sure):
                return False
            request = partial(_write, variable, data)
        case _:
            expected = "info, read ADDRESS… or write ADDRESS VALUE"
            raise click.UsageError(f"found {' '.join(words)!r}, expected {expected}")

    async def run() -> bool:
        async with Client(link, kit.SystemClock()).connected() as client:
            return await request(client)

    return asyncio.run(run())


def _tag(keys: Mapping[str, object]) -> SlmpTag:
    try:
        return SlmpTag.model_validate({key: value for key, value in keys.items() if value is not None})
    except ValidationError as error:
        raise click.UsageError(error.errors()[0]["msg"]) from None


def _variable(link: SlmpLink, tag: SlmpTag) -> Variable:
    for problem in tag.problems():
        expected = problem.expected.replace("type: ", "--type ")
        raise click.UsageError(f"{tag.at}: found {problem.found}, expected {expected}")
    try:
        tag.at.point(link.series)
    except ValueError as error:
        raise click.UsageError(f"found {tag.at}, expected {error}") from None
    return tag.variable()


def _candidates(link: SlmpLink, keys: Mapping[str, object]) -> list[Variable]:
    """Return the variable at an address, or one for each likely type if a word has none."""
    tag = _tag(keys)
    if tag.type is not None or tag.variable().conflict() is None:
        return [_variable(link, tag)]
    names = ("INT", "WORD", "DINT", "REAL") if not tag.at.digits else ("DWORD",)
    return [_variable(link, _tag({**keys, "type": name})) for name in names]


def _encode(variable: Variable, text: str) -> bytes:
    if variable.is_part_of_word:
        raise click.UsageError("found a bit of a word, expected a bit device or the whole word")
    value: kit.Value = text
    if not variable.type.is_text:
        try:
            value = int(text, 16) if text.lower().startswith("0x") else json.loads(text)
        except ValueError:
            raise click.UsageError(f"found {text!r}, expected a number, true, false or a JSON list") from None
    try:
        return variable.encode(value)
    except ValueError as error:
        raise click.UsageError(str(error)) from None


async def _identify(client: Client) -> bool:
    mode = None if client.mode_error else await client.halted_mode() or "RUN"
    try:
        model = await client.model_name()
    except EndCodeError:
        model = None
    lines = f"model  {model or 'not reported'}", f"mode   {mode or client.mode_error}"
    kit.emit({"kind": "controller", "model": model, "mode": mode}, *lines)
    return mode is not None


async def _read(addresses: Sequence[Sequence[Variable]], client: Client) -> bool:
    """Print a line for each variable. Return whether each address had a value in at least one type."""
    return all([any([await _show(client, variable) for variable in variables]) for variables in addresses])


async def _show(client: Client, variable: Variable) -> bool:
    value, problem = None, None
    try:
        words = await client.read(variable.at.device, variable.words(client.series))
        value = variable.decode(variable.data_in(words, variable.bits(client.series).start % 16))
    except (EndCodeError, ValueError) as error:
        problem = str(error)
    at, name = str(variable.at), str(variable.type)
    record = {"kind": "value", "at": at, "type": name, "value": value, "problem": problem}
    kit.emit(record, f"{at:<10} {name:<11} {problem or json.dumps(value, ensure_ascii=False)}")
    return problem is None


async def _write(variable: Variable, data: bytes, client: Client) -> bool:
    sent: list[bool] = []
    try:
        await client.write(variable, data, lambda: sent.append(True))
    except (EndCodeError, kit.LinkError) as error:
        is_rejected = not sent or (isinstance(error, EndCodeError) and error.cause is not Cause.FAULT)
        outcome = "nothing was written" if is_rejected else "the outcome is unknown"
        raise kit.LinkError(f"{variable.at}: {error}; {outcome}") from None
    kit.emit({"kind": "written", "at": str(variable.at)}, f"{variable.at} was written; it now reads:")
    return await _show(client, variable)
