"""Swaps files and their references in the items of the OpenAI Agents SDK."""

import base64
import mimetypes
import re
from typing import Any

from agents import ToolOutputFileContent, ToolOutputImage

from ..._base.files import Files
from ..files import is_reference, load, store, swapped

_DATA_URL = re.compile(r"data:([^;,]*)[^,]*;base64,")


def with_files(items: Any, files: Files | None) -> Any:
    """Returns the input of a model request, with the data of each file or image whose URL is a reference."""

    def data_url(reference: str) -> str:
        media_type = mimetypes.guess_type(reference.partition(":")[2])[0] or "application/octet-stream"
        return f"data:{media_type};base64,{base64.b64encode(load(files, reference)).decode()}"

    def expand(part: Any) -> Any:
        kind = part.get("type") if isinstance(part, dict) else None
        if kind == "input_image" and is_reference(url := _without_prefix(part.get("image_url"))):
            return {**part, "image_url": data_url(url)}
        if kind == "input_file" and is_reference(url := part.get("file_url")):
            rest = {name: value for name, value in part.items() if name != "file_url"}
            return {
                **rest,
                "filename": part.get("filename") or f"file.{url.rpartition('.')[2]}",
                "file_data": data_url(url),
            }
        return part

    return swapped(items, expand)


def with_references(result: Any, files: Files | None) -> Any:
    """Saves the files and images in a tool's result. Like the library, it looks only at the result and at its items."""
    if files is None:
        return result
    if type(result) in (list, tuple):
        return type(result)(_saved(part, files) for part in result)
    return _saved(result, files)


def _saved(part: Any, files: Files) -> Any:
    if isinstance(part, (ToolOutputFileContent, ToolOutputImage)):
        return type(part)(**_saved(part.model_dump(exclude_none=True), files))
    if not isinstance(part, dict):
        return part

    if part.get("type") == "image" and (prefix := _DATA_URL.match(url := str(part.get("image_url")))):
        return {**part, "image_url": store(files, base64.b64decode(url[prefix.end() :]), prefix[1])}
    if part.get("type") == "file" and isinstance(text := part.get("file_data"), str):
        prefix, data = _DATA_URL.match(text), base64.b64decode(_without_prefix(text))
        reference = store(files, data, prefix[1]) if prefix else files.save(data, part.get("filename") or "")
        return {**{name: value for name, value in part.items() if name != "file_data"}, "file_url": reference}
    return part


def _without_prefix(url: Any) -> Any:
    """The library also puts the prefix of a data URL before the reference to an MCP tool's image."""
    return url[prefix.end() :] if isinstance(url, str) and (prefix := _DATA_URL.match(url)) else url
