"""Turns the files in Pydantic AI's messages and results into references, and back."""

import contextlib
import copy
from collections.abc import AsyncIterator
from typing import Any

from pydantic_ai import AudioUrl, BinaryContent, DocumentUrl, FileUrl, ImageUrl, ModelRequest, ToolReturn, VideoUrl
from pydantic_ai.models import Model, StreamedResponse
from pydantic_ai.models.wrapper import WrapperModel

from ..._base.files import Files
from .. import files as _files

_URLS: dict[str, type[FileUrl]] = {"audio": AudioUrl, "image": ImageUrl, "video": VideoUrl}


class LoadingModel(WrapperModel):
    """Gives a model the data in place of each reference. The history keeps the references."""

    def __init__(self, model: Model, files: Files | None) -> None:
        super().__init__(model)
        self._files = files

    async def request(self, messages: Any, *args: Any, **kwargs: Any) -> Any:
        return await self.wrapped.request(self._loaded(messages), *args, **kwargs)

    @contextlib.asynccontextmanager
    async def request_stream(self, messages: Any, *args: Any, **kwargs: Any) -> AsyncIterator[StreamedResponse]:
        async with self.wrapped.request_stream(self._loaded(messages), *args, **kwargs) as stream:
            yield stream

    def _loaded(self, messages: list[Any]) -> list[Any]:
        def load_part(part: Any) -> Any:
            content = getattr(part, "content", None)
            loaded = _files.swapped(content, self._load)
            return part if loaded == content else _changed(part, content=loaded)

        return [_changed(m, parts=[*map(load_part, m.parts)]) if isinstance(m, ModelRequest) else m for m in messages]

    def _load(self, item: Any) -> Any:
        if not isinstance(item, FileUrl) or not _files.is_reference(item.url):
            return item

        data = _files.load(self._files, item.url)
        return BinaryContent(data, **_description(item))


def with_references(result: Any, files: Files) -> Any:
    """Saves the binary content in a tool's result. Only in a ToolReturn does the library restore references."""
    references = []

    def store(item: Any) -> Any:
        if isinstance(item, ToolReturn):
            fields = {name: _files.swapped(getattr(item, name), store) for name in ("return_value", "content")}
            return _changed(item, **fields)
        if isinstance(item, BinaryContent):
            kind = _URLS.get(item.media_type.partition("/")[0], DocumentUrl)
            item = kind(_files.store(files, item.data, item.media_type), **_description(item))
        if isinstance(item, FileUrl):
            references.append(item)
        return item

    stored = _files.swapped(result, store)
    return ToolReturn(stored) if references and not isinstance(stored, ToolReturn) else stored


def _description(file: BinaryContent | FileUrl) -> dict[str, Any]:
    return {"media_type": file.media_type, "identifier": file.identifier, "vendor_metadata": file.vendor_metadata}


def _changed(original: Any, **fields: Any) -> Any:
    changed = copy.copy(original)
    vars(changed).update(fields)
    return changed
