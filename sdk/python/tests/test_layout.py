"""The SDK's folders, and the names that must not depend on them."""

import pickle

import pytest

import postrider
from postrider._adapters import deps as _deps
from postrider._values import notes as _notes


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
