"""What a process writes during a workflow's step, apart from the reply."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Iterator
from typing import Any, Callable

from . import debugger as _debugger

_HEARTBEAT_SECONDS = 0.25


class _MutedStream:
    """Discards output until it is unmuted. A logger that is set up meanwhile keeps this stream."""

    def __init__(self, stream: Any) -> None:
        self._stream, self.muted = stream, True

    def write(self, text: str) -> int:
        return len(text) if self.muted and not _debugger.is_calling() else int(self._stream.write(text))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


@contextlib.contextmanager
def muted() -> Iterator[None]:
    """Keeps code that is replayed from printing and logging again."""
    streams = sys.stdout, sys.stderr
    sys.stdout, sys.stderr = replacements = _MutedStream(sys.stdout), _MutedStream(sys.stderr)
    logging = sys.modules.get("logging")
    if logging is not None:
        level = logging.root.manager.disable
        logging.disable(logging.CRITICAL)

    try:
        yield
    finally:
        if sys.stdout is replacements[0] or "pytest" not in sys.modules:  # which swaps the streams at a breakpoint
            sys.stdout, sys.stderr = streams
        for stream in replacements:
            stream.muted = False
        if logging is not None:
            logging.disable(level)


class _Heartbeats:
    """Sends the heartbeats of slow functions. Its thread serves the next ones too, and ends once none is running."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running: list[Callable[[], None]] = []
        self._thread: threading.Thread | None = None

    @contextlib.contextmanager
    def __call__(self, heartbeat: Callable[[], None]) -> Iterator[None]:
        with self._lock:
            self._running.append(heartbeat)
            if self._thread is None or not self._thread.is_alive():
                self._thread = threading.Thread(target=self._beat, daemon=True)
                self._thread.start()
        try:
            yield
        finally:
            with self._lock:  # so no heartbeat follows the reply
                self._running.remove(heartbeat)

    def _beat(self) -> None:
        while not threading.Event().wait(_HEARTBEAT_SECONDS):  # a test may have replaced time.sleep
            with self._lock:
                if not self._running:
                    self._thread = None
                    return
                for heartbeat in self._running:
                    heartbeat()


heartbeats = _Heartbeats()
