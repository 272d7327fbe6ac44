"""`/scan` and `/import`: jobs that find devices and tags. What they found is a draft for the editor."""

from __future__ import annotations

import asyncio
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.children import python_command, run_child
from gateway.aio.threads import Worker
from gateway.api.management.access_log import AccessLog
from gateway.api.management.configuration_files import ConfigurationFiles
from gateway.api.management.configuration_texts import text_of
from gateway.api.management.discovery_options import Discovery, Tool, ToolOption
from gateway.api.management.found_configuration import Joined, joined
from gateway.api.management.job import DRAFT, JobView
from gateway.api.management.jobs import Jobs
from gateway.api.request import Answer, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.role import Role

_NOT_IN_FILES: Final = re.compile(r"[^\w.-]+")
_TEXT_MAX: Final = 500
SCAN, IMPORT = "scan", "import"


class Scan(msgspec.Struct, frozen=True, kw_only=True):
    """Of a link of the configuration, or with `driver` and options that say where a device is."""

    link: str = ""
    driver: str = ""
    options: dict[str, str | list[str]] = {}  # as `GET /discovery` lists them


class Import(msgspec.Struct, frozen=True, kw_only=True):
    """The file is the body of the request; for a format that asks a device, the password of `user`."""

    format: str
    file: str = ""  # its name; for a format that asks a device: its address
    option: list[str] = []  # `sheet=Values`


class EditedTexts(msgspec.Struct, frozen=True, kw_only=True):
    """Files as they stand in the editor, where they are not as on disk."""

    files: dict[str, str | None] = {}


class DiscoveryResource:
    """What comes of a scan is never taken over by itself."""

    def __init__(
        self,
        jobs: Jobs,
        *,
        home: Path,
        driver_of: Callable[[str], str | None],
        files: Callable[[], ConfigurationFiles],
        worker: Worker,
        log: AccessLog,
    ) -> None:
        """`driver_of(link)`: None where there is none of that name. `files()` is called in the thread."""
        self._jobs: Final = jobs
        self._home: Final = home
        self._driver_of: Final = driver_of
        self._files: Final = files
        self._worker: Final = worker
        self._log: Final = log
        self._known: asyncio.Task[Discovery] | None = None

    def routes(self) -> tuple[Route, ...]:
        """Of both."""
        return (
            Route(
                method="GET",
                path="/discovery",
                role=Role.ENGINEER,
                handle=self._list,
                summary="What can be scanned and imported, with which options.",
                gives=Discovery,
            ),
            Route(
                method="POST",
                path="/scan",
                role=Role.ENGINEER,
                handle=self._scan,
                summary="Find devices and their addresses, without writing anything to them. 202: a job.",
                body=Scan,
                gives=JobView,
            ),
            Route(
                method="POST",
                path="/import",
                role=Role.ENGINEER,
                handle=self._import,
                summary="Convert a register list or a configuration of another program. 202: a job.",
                query=Import,
                gives=JobView,
            ),
            Route(
                method="POST",
                path="/jobs/{id}/draft",
                role=Role.ENGINEER,
                handle=self._draft,
                summary="Files of the configuration with what a job has found. Nothing is written.",
                body=EditedTexts,
                gives=Joined,
            ),
        )

    async def _list(self, _request: Request) -> Answer:
        return answer(await self._discovery())

    async def _discovery(self) -> Discovery:
        """Asked for once."""
        if self._known is None or (self._known.done() and self._known.exception() is not None):
            self._known = asyncio.create_task(_ask_for_discovery())
        return await asyncio.shield(self._known)

    async def _scan(self, request: Request) -> Answer:
        asked = request.json(Scan)
        driver = self._driver_of(asked.link) if asked.link else asked.driver
        if driver is None:
            raise Refused(404, f"there is no link {asked.link:.100}", field="link", found=asked.link[:100])
        tool = _tool((await self._discovery()).scans, driver, "driver")
        where = {option.name for option in tool.options if option.says_where}
        given = where & asked.options.keys()
        if bool(asked.link) == bool(given):
            raise Refused(
                400,
                "name a link, or say with these options where the device is"
                if given
                else "name what to scan",
                field="link",
                expected=f"a link, or {' or '.join(sorted(where))}",
            )
        options = _words(tool, asked.options)
        place = [str(self._home.absolute()), asked.link] if asked.link else []
        about = asked.link or _address_in(options)
        if not about:
            raise Refused(400, "say where the device is", field="options", expected="host or port")
        folder = await self._worker.run(self._jobs.new_folder)
        (folder / DRAFT).mkdir()
        out = f"--out={folder / DRAFT / 'gateway.yaml'}"
        await self._log.change(request.caller, "scan", about)
        job = self._jobs.start(
            SCAN,
            request.caller.name,
            ["scan", driver, *options, out, "--", *place],
            about=about,
            role=Role.ENGINEER,
            folder=folder,
        )
        return answer(job.view(), 202)

    async def _import(self, request: Request) -> Answer:
        asked = request.fields(Import)
        tool = _tool((await self._discovery()).imports, asked.format, "format")
        options = _words(tool, dict(_pairs(asked.option)))
        if not asked.file or not (request.body or tool.asks_device):
            raise Refused(
                400,
                f"{tool.name} is read from a device: its address is `file`"
                if tool.asks_device
                else "expected the file as the body of the request, and its name as `file`",
                field="file",
            )
        name = _NOT_IN_FILES.sub("_", Path(asked.file).name).lstrip(".-")[-100:] or "file"

        def keep() -> Path:
            folder = self._jobs.new_folder()
            if not tool.asks_device:
                (folder / name).write_bytes(request.body)
            return folder

        folder = await self._worker.run(keep)
        await self._log.change(request.caller, "import", f"{tool.name} {asked.file:.200}")
        what = asked.file[:_TEXT_MAX] if tool.asks_device else str(folder / name)
        job = self._jobs.start(
            IMPORT,
            request.caller.name,
            ["import", f"--out={folder / DRAFT}", *options, "--", tool.name, what],
            said=request.body.decode(errors="replace") if tool.asks_device else "",
            about=asked.file[:100],
            role=Role.ENGINEER,
            folder=folder,
        )
        return answer(job.view(), 202)

    async def _draft(self, request: Request) -> Answer:
        job, edited = self._jobs.find(request), request.json(EditedTexts).files
        if not job.view().has_draft:
            raise Refused(409, "this job has found nothing for the configuration")

        def join() -> Joined:
            files = self._files()
            hide = files.texts.hide
            there = {name: hide(text_of(data)) for name, data in files.read().items()}
            there |= {name: text for name, text in edited.items() if text is not None}
            found = {
                path.relative_to(job.draft).as_posix(): path.read_text(encoding="utf-8")
                for path in sorted(job.draft.rglob("*.yaml"))
            }
            stem = _NOT_IN_FILES.sub("_", Path(job.about).stem if job.what == IMPORT else job.about).strip(
                ".-_"
            )
            made = joined(
                found, there, name=stem or job.what, scanned_link=job.about if job.what == SCAN else ""
            )
            said = job.lines if job.what == IMPORT else ()  # what was left out, and why
            return Joined(files=made.files, remarks=(*said, *made.remarks))

        return answer(await self._worker.run(join))


async def _ask_for_discovery() -> Discovery:
    command = python_command("-m", "gateway.cli.discovery_options", niceness=15)
    child = await run_child(command, stderr=None)
    if child.returncode:
        raise Refused(503, "the tools of the drivers cannot be listed: the log of the gateway has the reason")
    return msgspec.json.decode(child.stdout, type=Discovery)


def _tool(tools: Iterable[Tool], name: str, field: str) -> Tool:
    names = {one.name: one for one in tools}
    if name not in names:
        raise Refused(
            400,
            f"found {name!r:.100}, expected one of {', '.join(names)}",
            field=field,
            found=name[:100],
            expected=", ".join(names),
        )
    return names[name]


def _pairs(options: Iterable[str]) -> Iterator[tuple[str, str | list[str]]]:
    for text in options:
        name, _, value = text.partition("=")
        yield name, value


def _words(tool: Tool, given: Mapping[str, str | list[str]]) -> list[str]:
    """`--units=1-10` …, each as the tool takes it. Raises `Refused`."""
    known = {option.name: option for option in tool.options}
    words: list[str] = []
    for name, value in given.items():
        if name not in known:
            expected = ", ".join(known) or "none"
            raise Refused(
                400,
                f"found the option {name!r:.100}, expected {expected}",
                field=name[:100],
                expected=expected,
            )
        texts = [value] if isinstance(value, str) else value
        if len(texts) > 1 and not known[name].is_list:
            raise Refused(400, f"{name}: found {len(texts)} values, expected one", field=name)
        for text in texts:
            _judge(known[name], text)
            words.append(f"--{name}={text}")
    return words


def _address_in(words: Iterable[str]) -> str:
    """Empty where there is none: a serial line's settings alone lead nowhere."""
    places = (word.partition("=")[2] for word in words if word.startswith(("--host=", "--port=")))
    return next(filter(None, places), "")


def _judge(option: ToolOption, text: str) -> None:
    expected = ""
    if option.values and text not in option.values:
        expected = f"one of {', '.join(option.values)}"
    elif option.low is not None or option.high is not None:
        number = int(text) if text.isascii() and text.isdecimal() and len(text) < 12 else -1
        if not (option.low or 0) <= number <= (sys.maxsize if option.high is None else option.high):
            expected = f"a number from {option.low or 0} to {option.high}"
    elif len(text) > _TEXT_MAX or "\0" in text:
        expected = f"a text of at most {_TEXT_MAX} characters"
    if expected:
        raise Refused(
            400,
            f"{option.name}: found {text!r:.100}, expected {expected}",
            field=option.name,
            found=text[:100],
            expected=expected,
        )
