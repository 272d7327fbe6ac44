"""Opens a console's pages in a browser, and records their errors."""

from __future__ import annotations

from typing import Any, Final

from tests.console.console_process import Console


class ConsolePages:
    """Opens each page in a context of its own. A page error or an external request is a failure."""

    def __init__(self, browser: Any, console: Console) -> None:
        self._browser: Final = browser
        self._console: Final = console
        self._contexts: Final[list[Any]] = []
        self._errors: list[str] = []

    def open(self, name: str = "", path: str | None = "", **options: Any) -> Any:
        """Open a page as the user `name`. `options` are those of the context.

        With the path None, the page stays blank, so that scripts and routes can be added first.
        """
        url = self._console.url
        context = self._browser.new_context(base_url=url, **options)
        self._contexts.append(context)
        if name:
            cookies = self._console.client(name).cookies
            context.add_cookies([{"name": item.name, "value": item.value, "url": url} for item in cookies])
        page = context.new_page()
        page.on("pageerror", lambda error: self._errors.append(str(error)))
        page.on("request", self._on_request)
        if path is not None:
            page.goto(path or "./")
        return page

    def check(self) -> None:
        """Fail if there were errors since the last check."""
        errors, self._errors = self._errors, []
        assert not errors, errors

    def close(self) -> None:
        """Close all pages, and fail if there were errors."""
        for context in self._contexts:
            context.close()
        self.check()

    def _on_request(self, request: Any) -> None:
        url = self._console.url
        if not request.url.startswith((url, "data:", url.replace("http", "ws"))):
            self._errors.append(request.url)
