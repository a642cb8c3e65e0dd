"""Observes and disturbs the SDK's cache, through its private methods."""

from __future__ import annotations

import os
import random
from typing import Any

from postrider._workflow._cache.cache import Cache
from postrider._workflow.step import Step


def append(name: str, data: bytes) -> None:
    with open(name, "ab", buffering=0) as file:
        file.write(data)


def probe_cache(version: int) -> None:
    """Adds a byte to the file "resumed" for each step that continues a kept workflow.

    With PROBE=record, it appends each request to "requests-VERSION". With PROBE=evict, it empties the cache at random.
    With PROBE_CONCURRENT=1, every workflow is concurrent.
    """
    mode, generator = os.environ.get("PROBE"), random.Random(1)
    original_parse, original_init, original_resume = Cache.parse, Step.__init__, Step.resume

    def parse(self: Cache, line: bytes | memoryview) -> dict[str, Any]:
        if mode == "record":
            append(f"requests-{version}", bytes(line))
        if mode == "evict" and generator.random() < 0.05:
            self._drop_all()
        return original_parse(self, line)

    def init(self: Step, agent: Any, request: Any, heartbeat: Any) -> None:
        agent.concurrent |= "PROBE_CONCURRENT" in os.environ
        original_init(self, agent, request, heartbeat)

    def resume(*args: Any, **kwargs: Any) -> bool:
        if resumed := original_resume(*args, **kwargs):
            append("resumed", b".")
        return resumed

    Cache.parse, Step.__init__, Step.resume = parse, init, resume  # type: ignore[method-assign]
