"""What a part is given so that it starts no task and no thread of its own."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from typing import TypeAlias

Launch: TypeAlias = Callable[[str, Coroutine[object, object, None]], None]
"""Runs a coroutine once in a task of its own: (name, coroutine)."""
RunInThread: TypeAlias = Callable[[Callable[[], None]], Awaitable[None]]
"""Runs something that blocks, such as a small write to the state, beside the event loop."""
