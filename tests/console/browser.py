"""Starts the browser for every test that needs one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Any, Final

from tests.console.console_process import CHROMIUM_ARGUMENTS
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

TIMEOUT_S: Final = 30  # for each action or wait, on an idle machine
_FEW_PROCESSES: Final = (  # saves a tenth of the CPU time
    *("--in-process-gpu", "--disable-software-rasterizer"),
    "--enable-features=NetworkServiceInProcess2,CDPScreenshotNewSurface",  # the second is Playwright's own
)


@contextmanager
def running_chromium(*arguments: str) -> Iterator[Any]:
    """Run Debian's Chromium, headless. Its pages have a scaled timeout and, by default, no animations."""
    program = require("chromium")
    require("playwright")
    from playwright.sync_api import sync_playwright

    with (
        sync_playwright() as playwright,
        closing(
            playwright.chromium.launch(executable_path=program, args=[*CHROMIUM_ARGUMENTS, *arguments])
        ) as browser,
    ):
        browser.new_context = partial(_create_with_defaults, browser.new_context)
        browser.new_page = partial(_create_with_defaults, browser.new_page)
        yield browser


def _create_with_defaults(create: Callable[..., Any], **options: Any) -> Any:
    options.setdefault("reduced_motion", "reduce")  # animations quadruple the CPU time of an idle page
    context_or_page = create(**options)
    context_or_page.set_default_timeout(scaled_timeout(TIMEOUT_S) * 1000)
    return context_or_page


class SharedChromium:
    """One browser for consecutive test files, started when the first of them needs it.

    Playwright marks its event loop as running in this thread, even between calls. The mark is removed between
    uses, so that other tests can run loops of their own.
    """

    def __init__(self) -> None:
        self._stack: Final = ExitStack()
        self._browser: Any = None
        self._loop: asyncio.AbstractEventLoop | None = None

    @contextmanager
    def use(self) -> Iterator[Any]:
        """Yield the browser, and close its contexts afterwards. A browser that has crashed is replaced."""
        require("chromium")  # also checks the tier of the test
        if self._browser is None or not self._browser.is_connected():
            self.close()
            self._browser = self._stack.enter_context(running_chromium(*_FEW_PROCESSES))
            self._loop = asyncio.get_running_loop()
        asyncio._set_running_loop(self._loop)
        try:
            yield self._browser
            for context in self._browser.contexts:
                context.close()
        finally:
            asyncio._set_running_loop(None)

    def close(self) -> None:
        """Stop the browser if it is running."""
        if self._browser is not None:
            self._browser = None
            asyncio._set_running_loop(self._loop)
            try:
                self._stack.close()
            finally:
                asyncio._set_running_loop(None)
