"""`gateway try`: runs one function of a plug-in file, in a process like the gateway's."""

from __future__ import annotations

from typing import TYPE_CHECKING, BinaryIO, Final

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.parameters import plugins_option
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.aio.plugin_calls.protocol import Reply
    from gateway.config.plugin_files.names import PluginFunction

_READ_TIMEOUT_S: Final = 30.0


@click.command("try", short_help="Run a function of a plug-in file on a sample.")
@click.argument("name", metavar="FILE.FUNCTION")
@click.argument("sample", type=click.File("rb"), required=False)
@click.option("--hex", "hexadecimal", metavar="BYTES", help="The payload for a decoder, instead of SAMPLE.")
@click.option("--set", "settings", metavar="NAME=VALUE", multiple=True, help="A device's setting for `read`.")
@plugins_option
def try_function(
    name: str, sample: BinaryIO | None, hexadecimal: str | None, settings: tuple[str, ...]
) -> None:
    """Run a function of a plug-in file, and print its result and its own output.

    A decoder or a step gets the file SAMPLE, or standard input for -. `read` needs no sample. It never calls
    `write`. The exit code is 1 if the function fails or rejects the sample.
    """
    from gateway.aio.plugin_calls.process import PluginProcess
    from gateway.aio.plugin_calls.protocol import DECODER_TIMEOUT_S, STEP_TIMEOUT_S
    from gateway.config.plugin_files.names import FunctionRole

    function = _declared(name)
    process = PluginProcess(function.file, shows_output=True)
    if function.role is FunctionRole.READ:
        request = msgspec.json.encode(((), dict(map(_setting, settings))))
        _print_fields(*process.run(function, [request], timeout_s=_READ_TIMEOUT_S))
    elif function.role is FunctionRole.DECODER:
        _print_fields(*process.run(function, [_sample(sample, hexadecimal)], timeout_s=DECODER_TIMEOUT_S))
    else:
        document_type, documents = _documents(_sample(sample, hexadecimal))
        for reply in process.run(function, documents, timeout_s=STEP_TIMEOUT_S, document_type=document_type):
            _print_document(reply)


def _declared(name: str) -> PluginFunction:
    from gateway.config.parsing.scalars import choice
    from gateway.config.plugin_files.declarations import plugin_files
    from gateway.config.plugin_files.names import FunctionRole, PluginFunction, plugin_directory

    files = {file.path.stem: file for file in plugin_files()}
    file_name, _, function_name = name.partition(".")
    if (file := files.get(file_name)) is None:
        others = choice(file_name, files) if files else "one: name their directory with --plugins"
        raise GatewayError(f"found no file {file_name}.py in {plugin_directory()}, expected {others}")
    if file.error or not file.functions:
        raise GatewayError(next(file.errors()))
    if function_name not in file.functions:
        names = [f"{file_name}.{other}" for other in file.functions]
        raise GatewayError(f"found {name}, which the file does not declare, expected {choice(name, names)}")
    if (role := file.functions[function_name].role) is FunctionRole.WRITE:
        raise GatewayError("`try` does not write: use `gateway write`, which applies the guards of commands")
    return PluginFunction(role, file_name, function_name)


def _setting(text: str) -> tuple[str, object]:
    from gateway.config.parsing.scalars import resolve

    name, equals, value = text.partition("=")
    if not equals:
        raise click.BadParameter(f"found {text!r}, expected NAME=VALUE", param_hint=["--set"])
    return name, resolve(value)


def _sample(sample: BinaryIO | None, hexadecimal: str | None) -> bytes:
    from gateway.aio.plugin_calls.protocol import DATA_BYTES_MAX

    if (sample is None) == (hexadecimal is None):
        raise click.UsageError("this function needs either SAMPLE or --hex")
    try:
        data = sample.read(DATA_BYTES_MAX + 1) if sample else bytes.fromhex(hexadecimal or "")
    except ValueError:
        raise click.BadParameter("expected pairs of hexadecimal digits: 0b45", param_hint=["--hex"]) from None
    if len(data) > DATA_BYTES_MAX:
        raise GatewayError(f"found a larger sample, expected at most {DATA_BYTES_MAX:,} bytes")
    return data


def _documents(data: bytes) -> tuple[str, list[bytes]]:
    """Return the most specific type that a step can get a file in, with the file's documents."""
    from gateway.core.documents.document import BinaryKind
    from gateway.core.documents.document_editing import EditableKind
    from gateway.pipeline.plan.document_kinds import DocumentKinds

    errors = []
    for name, kind in reversed(dict(DocumentKinds()).items()):  # plain JSON comes last
        abilities: object = kind
        if isinstance(abilities, EditableKind) and not isinstance(abilities, BinaryKind):
            try:
                documents = list(kind.split(data))
                kind.look(documents[0] if documents else data)
            except ValueError as error:
                errors.append(f"as {name}: {error}")
            else:
                return name, documents
    raise GatewayError("\n  ".join(["the sample is no document that a step can get", *errors]))


def _print_fields(reply: Reply) -> None:
    if reply.full_reason:
        raise GatewayError(reply.full_reason)
    echo(msgspec.json.format(reply.data, indent=2).decode())


def _print_document(reply: Reply) -> None:
    from gateway.aio.plugin_calls.protocol import CallOutcome

    if reply.outcome is CallOutcome.DROPPED:
        echo(reply.full_reason)
    elif reply.full_reason:
        raise GatewayError(reply.full_reason)
    else:
        echo("\n".join(line.decode(errors="replace") for line in reply.data.splitlines()))
