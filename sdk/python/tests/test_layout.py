"""The SDK's folders, and the names that must not depend on them."""

import ast
import importlib.util
import pickle
import re
from pathlib import Path

import pytest

import postrider
from postrider._adapters import deps as _deps
from postrider._values import notes as _notes

SDK = Path(postrider.__file__).parent
FOLDERS = ["_base", "_values", "_agents", "_workflow", "_devices", "_host", "_client", "_sim", "_adapters"]
PUBLIC = ["__init__.py", "openai_agents.py", "pydantic_ai.py"]


def package_of(file):
    return ".".join(file.parent.relative_to(SDK.parent).parts)


def imports(file):
    """Yields the full names of what a file imports, also in functions and for type checkers."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (item.name for item in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = importlib.util.resolve_name("." * node.level + (node.module or ""), package_of(file))
            yield from (f"{module}.{item.name}" for item in node.names)


@pytest.mark.parametrize("folder", FOLDERS)
def test_a_folder_imports_only_those_before_it(folder):
    allowed = tuple(f"postrider.{name}." for name in FOLDERS[: FOLDERS.index(folder) + 1])
    for file in (SDK / folder).rglob("*.py"):
        assert [
            name for name in imports(file) if name.startswith("postrider") and not name.startswith(allowed)
        ] == [], file


def test_each_module_is_in_a_folder_that_pip_installs():
    files = list(SDK.rglob("*.py"))
    assert {file.relative_to(SDK).parts[0] for file in files} == {*FOLDERS, *PUBLIC}

    packages = re.search(r"^packages = (\[[^]]*])", (SDK.parent / "pyproject.toml").read_text(), re.MULTILINE)[1]
    assert set(ast.literal_eval(packages)) == set(map(package_of, files))


@pytest.mark.parametrize(
    "stored",
    ["_errors:Failure", "_execution:Selected", "_handler:Result", "_tool:Call", "_client:Status", "_client:RunFailed"],
)
def test_a_class_keeps_the_name_that_releases_have_stored(stored):
    stored = f"postrider.{stored}"
    module, name = stored.split(":")
    kind = getattr(postrider, name)

    assert _notes.lookup(stored) is _deps.find_class(stored) is kind
    assert _notes.name(kind) == _deps.class_name(kind) == stored
    assert pickle.loads(f"c{module}\n{name}\n.".encode()) is kind
