"""Questions with a deadline: what a tag will show. A cloud may answer, else a process of this machine.

Answers are advice. They stay within what the tag can show, and the data path never waits for them.
"""

from __future__ import annotations

import asyncio
import logging
import math
import secrets
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Final

import msgspec

from gateway.aio.children import python_command
from gateway.aio.threads import Worker
from gateway.api.ports import Ports, UplinkMessages
from gateway.api.topics import UplinkTopics, to_service
from gateway.config.site import Site
from gateway.config.values import duration_text
from gateway.core.clock import NS_PER_S
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.core.figures import rfc3339
from gateway.core.history import Bucket, Page
from gateway.core.point import Point, ValueType
from gateway.core.service import Service
from gateway.core.snapshot import Reading
from gateway.core.tasks import Launch
from gateway.core.time_spans import DAY_S
from gateway.features.forecasts.api import Advice, SeriesAdvice, SeriesQuestion
from gateway.features.forecasts.config import AnalyzeSection
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.views.history import HistorySource, make_question

_log = logging.getLogger("gateway.analyze")

AHEAD_S_MAX: Final = 7 * DAY_S
STEPS: Final = 12  # between now and the time that is asked for
VALUES_MAX: Final = 1000  # that an answer is made of
AT_ONCE_MAX: Final = 2
LOCAL_S: Final = 20.0  # for the analyst of this machine
Publish = Callable[[str, bytes, bytes], Awaitable[str | None]]


class Question(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is sent to an analyst."""

    id: str
    tag: str
    unit: str
    ahead_s: float  # behind the last value
    every_s: float  # between two values
    to: str  # the time of the last one
    values: list[float | None]  # means; null where nothing good was recorded
    within_s: float  # an answer that takes longer is of no use
    choices: list[str] = []  # of which it may name one


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """What an analyst says."""

    id: str = ""
    value: float
    low: float
    high: float
    confidence: float
    method: str = ""
    choice: str = ""


class Analysis(Service[AnalyzeSection]):
    """Implements `Analyst`."""

    def __init__(
        self,
        *,
        history: HistorySource,
        read: Callable[[str, str], Reading | None],
        publish: Publish,
        connection: Callable[[str], int],
        launch: Launch,
    ) -> None:
        """`connection(uplink)`: 0 while there is none."""
        self._history: Final = history
        self._read: Final = read
        self._publish: Final = publish
        self._connection: Final = connection
        self._launch: Final = launch
        self._section = AnalyzeSection.model_validate({})
        self._asked: Final[dict[str, asyncio.Future[Answer]]] = {}  # by id, of the one far away
        self._at_work = 0
        self._local: Final = LocalAnalyst()

    async def start(self, section: AnalyzeSection) -> None:
        """Nothing is to be done before somebody asks."""
        self._section = section

    async def reload(self, section: AnalyzeSection) -> bool:
        """For questions from now on."""
        self._section = section
        return True

    async def stop(self) -> None:
        """Whoever waits hears that there will be no answer."""
        for asked in self._asked.values():
            asked.cancel()
        self._local.stop()

    def advise(
        self, tag: str, ahead_ns: int, *, done: Callable[[Advice], None], refused: Callable[[int, str], None]
    ) -> None:
        """As `Analyst.advise`."""
        if self._at_work >= AT_ONCE_MAX:
            refused(503, f"{AT_ONCE_MAX} questions are at work: ask again later")
            return

        self._at_work += 1

        async def work() -> None:
            try:
                advice = await self.forecast(tag, ahead_ns / NS_PER_S)
            except GatewayError as error:
                refused(404, str(error))
            except asyncio.CancelledError:
                refused(503, "the gateway stops: ask again later")
                raise
            except Exception as error:
                refused(500, f"{type(error).__name__}: {error}")
                raise
            else:
                done(advice)
            finally:
                self._at_work -= 1

        self._launch("analyze", work())

    async def forecast(self, tag: str, ahead_s: float) -> Advice:
        """What a tag will show. Raises `GatewayError` where nobody can say."""
        if not 1 <= ahead_s <= AHEAD_S_MAX:
            raise GatewayError(f"ahead: found {ahead_s:g} s, expected 1s to 7d")
        device, _, name = tag.partition("/")
        reading = self._read(device, name)
        if reading is None:
            raise GatewayError(f"there is no tag {tag}")
        point = reading.point
        if point.type not in {ValueType.INT, ValueType.FLOAT}:
            raise GatewayError(f"{tag} is {point.type.value}, expected a number")
        answer, by = await self._answer(await self._question(point, ahead_s))
        return _advice(point, self._history.wall_ns() + int(ahead_s * NS_PER_S), answer, by)

    async def advise_on(self, series: SeriesQuestion) -> SeriesAdvice:
        """For the policies between sites. Raises `GatewayError` where nobody can say."""
        if not 0 < len(series.values) <= VALUES_MAX:
            raise GatewayError(f"found {len(series.values)} values, expected 1 to {VALUES_MAX}")
        question = Question(
            id=secrets.token_hex(8),
            tag=series.name,
            unit=series.unit,
            ahead_s=series.every_s,
            every_s=series.every_s,
            to=rfc3339(self._history.wall_ns()),
            values=list(series.values),
            within_s=min(self._section.within_ns / NS_PER_S, max(1.0, series.within_s - LOCAL_S)),
            choices=series.choices,
        )
        answer, by = await self._answer(question)
        return SeriesAdvice(value=answer.value, confidence=answer.confidence, choice=answer.choice, by=by)

    async def _answer(self, question: Question) -> tuple[Answer, str]:
        """And who gave it."""
        answer = await self._far_away(question)
        if answer is None:
            return await self._local.ask(question), "this gateway"
        return answer, self._section.uplink or ""

    async def _question(self, point: Point, ahead_s: float) -> Question:
        every_s = max(1, round(ahead_s / STEPS))
        words = {"from": f"-{every_s * VALUES_MAX}s", "every": f"{every_s}s", "limit": str(VALUES_MAX + 1)}
        asked = make_question([point.name], words, self._history.wall_ns())
        found: asyncio.Future[Page] = asyncio.get_running_loop().create_future()

        def failed(_code: int, why: str) -> None:
            if not found.done():
                found.set_exception(GatewayError(why))

        def done(page: Page) -> None:
            if not found.done():
                found.set_result(page)

        if self._history.ask(asked, done=done, failed=failed) is None:
            raise GatewayError("the history is busy: ask again later")
        rows = [row for row in (await found).rows if isinstance(row, Bucket)]
        if not any(row.mean is not None for row in rows):
            raise GatewayError(f"nothing is recorded of {point.name}: `journal: history` says what is")
        return Question(
            id=secrets.token_hex(8),
            tag=point.name,
            unit=point.unit,
            ahead_s=ahead_s,
            every_s=every_s,
            to=rfc3339(rows[-1].end_ns),
            values=[row.mean for row in rows],
            within_s=self._section.within_ns / NS_PER_S,
        )

    async def _far_away(self, question: Question) -> Answer | None:
        """None where nobody answers in time."""
        uplink, topic = self._section.uplink, self._section.topic
        if uplink is None or topic is None or not self._connection(uplink):
            return None
        asked: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._asked[question.id] = asked
        try:
            async with asyncio.timeout(question.within_s):
                if refused := await self._publish(uplink, topic.encode(), msgspec.json.encode(question)):
                    raise GatewayError(refused)
                return _checked(await asked, uplink)
        except (TimeoutError, GatewayError) as error:
            reason = str(error) or f"no answer within {question.within_s:g} s"
            _log.warning("this gateway answers by itself", extra={"uplink": uplink, "reason": reason})
            return None
        finally:
            del self._asked[question.id]

    def hear(self, message: CommandMessage) -> None:
        """An answer from far away. Late ones, and others, change nothing."""
        message.acknowledge()
        try:
            answer = msgspec.json.decode(message.payload, type=Answer)
        except DECODE_ERRORS as error:
            _log.warning("an answer is of no use", extra={"topic": message.topic, "reason": str(error)})
            return
        asked = self._asked.get(answer.id)
        if asked is not None and not asked.done():
            asked.set_result(answer)


class LocalAnalyst:
    """The analyst of this machine, see `analyst`: a process for each question."""

    def __init__(self) -> None:
        self._worker: Final = Worker("analyze")
        self._process: subprocess.Popen[bytes] | None = None

    async def ask(self, question: Question) -> Answer:
        """Raises `GatewayError` where it cannot say."""
        from gateway.features.forecasts.analyst import Series  # nobody may ever ask
        from gateway.features.forecasts.forecast import VALUES_MIN

        values, missing = list(question.values), 0
        while values[-1] is None:  # nobody knows what it shows now: it is foreseen from when it was known
            values.pop()
            missing += 1
        ahead = max(1, round(question.ahead_s / question.every_s)) + missing
        series = Series(values, ahead, round(DAY_S / question.every_s))
        said = await self._worker.run(partial(self._run, msgspec.json.encode(series)))
        found = msgspec.json.decode(said, type=Answer | None)
        if found is None:
            known = sum([value is not None for value in question.values])
            seen, needed = (
                duration_text(int(question.every_s * count) * NS_PER_S)
                for count in (known, max(VALUES_MIN, 3 * ahead))
            )
            since = duration_text(int(question.every_s * missing) * NS_PER_S)
            reason = f", as it has no good value since {since}" if missing else ""
            raise GatewayError(
                f"too little is recorded of {question.tag}: {seen}, and {needed} are needed{reason}"
            )
        return _checked(found, "this gateway")

    def _run(self, series: bytes) -> bytes:
        """Blocks."""
        command = python_command("-m", "gateway.features.forecasts.analyst")
        with subprocess.Popen(  # noqa: S603 - ourselves
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as process:
            self._process = process
            try:
                said, _ = process.communicate(series, timeout=LOCAL_S)
            except subprocess.TimeoutExpired:
                raise GatewayError(f"the analysis took longer than {LOCAL_S:g} s") from None
            finally:
                process.kill()
                self._process = None
        if process.returncode:
            raise GatewayError(f"the analysis failed with exit code {process.returncode}: see the log")
        return said

    def stop(self) -> None:
        """Whoever asked hears that it failed."""
        if self._process is not None:
            self._process.kill()


def _checked(answer: Answer, by: str) -> Answer:
    numbers = [answer.value, answer.low, answer.high]
    if not all(map(math.isfinite, numbers)) or not answer.low <= answer.value <= answer.high:
        raise GatewayError(f"{by} said {answer.value:g}, between {answer.low:g} and {answer.high:g}")
    return answer


def _advice(point: Point, time_ns: int, answer: Answer, by: str) -> Advice:
    """Within what the tag can show."""
    numbers = [answer.value, answer.low, answer.high]
    low = -math.inf if point.low is None else point.low
    high = math.inf if point.high is None else point.high
    value, lowest, highest = [min(max(number, low), high) for number in numbers]
    return Advice(
        tag=point.name,
        time=rfc3339(time_ns),
        value=value,
        low=lowest,
        high=highest,
        confidence=min(max(answer.confidence, 0.0), 1.0),
        unit=point.unit,
        by=f"{by}, {answer.method}" if answer.method else by,
        clamped=value != answer.value,
    )


def create(ports: Ports) -> Analysis:
    """Create the service `analyze`."""
    uplinks = ports.host(UplinkMessages)
    return Analysis(
        history=ports.host(HistoryService),
        read=ports.read,
        publish=uplinks.publish,
        connection=uplinks.connection,
        launch=ports.supervisor.launch,
    )


def settings(compiled: Compiled) -> AnalyzeSection:
    """Return the section or its defaults: every site has forecasts."""
    return compiled.site.section(AnalyzeSection) or AnalyzeSection.model_validate({})


def topics(site: Site) -> Iterator[UplinkTopics]:
    """Yield the topic on which a remote analyst answers."""
    section = site.section(AnalyzeSection)
    if section is not None and section.uplink is not None:
        filters = {section.answers_on(section.uplink): 1}
        yield UplinkTopics(uplink=section.uplink, filters=filters, receiver=to_service(Analysis))
