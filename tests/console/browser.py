"""Starts the browser for every test that needs one."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Any, Final

from tests.console.console_process import CHROMIUM_ARGUMENTS
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

TIMEOUT_S: Final = 30  # for each action or wait, on an idle machine


@contextmanager
def running_chromium() -> Iterator[Any]:
    """Run Debian's Chromium, headless. All its contexts and pages have a scaled timeout."""
    program = require("chromium")
    require("playwright")
    from playwright.sync_api import sync_playwright

    with (
        sync_playwright() as playwright,
        closing(playwright.chromium.launch(executable_path=program, args=CHROMIUM_ARGUMENTS)) as browser,
    ):
        browser.new_context = partial(_create_with_timeout, browser.new_context)
        browser.new_page = partial(_create_with_timeout, browser.new_page)
        yield browser


def _create_with_timeout(create: Callable[..., Any], **options: Any) -> Any:
    context_or_page = create(**options)
    context_or_page.set_default_timeout(scaled_timeout(TIMEOUT_S) * 1000)
    return context_or_page
