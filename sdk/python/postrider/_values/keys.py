"""A plain dict in a state whose keys have got their types back."""

from __future__ import annotations

import contextlib
from typing import Any

from .._base import aliases as _aliases, json as _json, warnings as _warnings


def _by_either_key(method: Any) -> Any:
    return lambda self, key, *rest: method(self, self._find(key), *rest)


class TypedKeys(dict[Any, Any]):
    """Also finds 7 by "7". Before 0.4.0 all keys came back as text, so an app may write the one and read the other."""

    path = "a dict"

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._by_text = {}
        for key in self:
            with contextlib.suppress(TypeError):
                self._by_text[_json.encode_key(key)] = key

    def _find(self, key: Any) -> Any:
        typed = vars(self).get("_by_text", {}).get(key, key) if type(key) is str else key
        if typed == key or not dict.__contains__(self, typed):
            return key
        _warnings.warn(self.path, f"has keys of the type {type(typed).__name__}, but is read with text; use one type")
        return typed

    __contains__, __getitem__, get = map(_by_either_key, (dict.__contains__, dict.__getitem__, dict.get))
    __setitem__, __delitem__ = map(_by_either_key, (dict.__setitem__, dict.__delitem__))
    pop, setdefault = map(_by_either_key, (dict.pop, dict.setdefault))


_aliases.add(__name__, "_keys")
