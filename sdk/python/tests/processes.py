"""Stands in for a node's pool of agent processes, each with a cache."""

import contextlib
import io
import random
from unittest import mock

from postrider._base import json as _json
from postrider._workflow._cache import cache as _cache


def frame(request):
    """Encodes a request with its members in the node's order."""
    last = [key for key in ("state", "input", "cancelled", "last_error", "replay") if key in request]
    return _json.to_bytes({key: request[key] for key in [*(key for key in request if key not in last), *last]}) + b"\n"


def answer(program, cache, request):
    return b"".join(program.answer(cache.parse(memoryview(frame(request))), lambda: None, cache))


class Pool:
    """Takes Sim's steps in one process. With a seed, it also changes processes, evicts, and discards replies.

    With half of the seeds, every workflow is concurrent.
    """

    def __init__(self, seed=None, limit=16 << 20, compare=False):
        self.random = None if seed is None else random.Random(seed)
        self.limit, self.compare, self.caches = limit, compare, {}
        self.replies, self.concurrent = [], seed is not None and self.random.random() < 0.5

    def exchange(self, program, request):
        agent = program.agents.get(request["agent"])
        if not (self.concurrent and hasattr(agent, "concurrent")):
            return self.take_step(program, request)
        with mock.patch.object(agent, "concurrent", True):
            return self.take_step(program, request)

    def take_step(self, program, request):
        caches = self.caches.setdefault(program, [_cache.Cache(self.limit), _cache.Cache(self.limit)])
        if self.random:
            self.disturb(program, caches, request)

        reply = answer(program, caches[0], request)
        if self.compare:
            assert reply == answer(program, _cache.Cache(0), request)
        self.replies.append(hash(reply))
        return _json.loads(reply.decode())

    def disturb(self, program, caches, request):
        if self.random.random() < 0.1 and (self.compare or request["input"]):  # or ctx.run would count twice
            other = self.random.choice([{}, {"now": "2031-01-01T00:00:00.000000Z"}, {"id": "other"}])
            with contextlib.redirect_stderr(io.StringIO()):
                answer(program, caches[0], {**request, **other})
        if self.random.random() < 0.3:
            caches.reverse()
        if self.random.random() < 0.05:
            caches[0]._drop_all()

    def close(self):
        for caches in self.caches.values():
            for cache in caches:
                cache.close()
