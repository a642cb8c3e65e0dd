import enum
import json
import random
import sys
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, Literal, NewType, Optional, TypedDict, Union
from uuid import UUID

import pydantic
import pytest

from postrider import Sim
from postrider._base import json as _json, time as _time, topics as _topics
from postrider._sim import cron as _cron
from postrider._values import jsonschema as _jsonschema, types as _types


def decode(hint, value, path):
    return _types.Reader().read(hint, value, path, {})


class Color(enum.Enum):
    RED = "red"


class Point(TypedDict):
    x: int


@dataclass(frozen=True)
class Item:
    name: str
    count: int = 1

    def __post_init__(self):
        if self.count < 1:
            raise ValueError("count must be positive")


@dataclass
class Tree:
    items: list[Item]
    parent: Optional["Tree"] = None
    size: int = field(default=0, init=False)


class Address(pydantic.BaseModel):
    zip: str = pydantic.Field(pattern="^[0-9]+$", alias="zipCode")


class Customer(pydantic.BaseModel):
    addresses: list[Address]
    since: Optional[datetime] = None


VALID = [
    (int, 3.0, 3),
    (int, 2**70, 2**70),
    (float, 3, 3),
    (NewType("Cents", int), 5, 5),
    (Union[float, int], 3, 3),
    (Optional[Item], {"name": "a", "battery": 90}, Item("a")),
    (Literal["on", 1], 1, 1),
    (Color, "red", Color.RED),
    (Point, {"x": 1}, {"x": 1}),
    (tuple[int, str], [1, "a"], (1, "a")),
    (frozenset[Item], [{"name": "a"}], frozenset({Item("a")})),
    (dict[int, list[date]], {"7": ["2030-01-02"]}, {7: [date(2030, 1, 2)]}),
    (datetime, "2030-01-01T00:00:00.5Z", datetime(2030, 1, 1, 0, 0, 0, 500000, UTC)),
    (Decimal, 12.1, Decimal("12.1")),
    (UUID, str(UUID(int=1)), UUID(int=1)),
    (bytes, "/w==", b"\xff"),
    (Tree, {"items": [], "parent": {"items": [{"name": "a"}]}}, Tree([], Tree([Item("a")]))),
    (Customer, {"addresses": [{"zipCode": "1"}]}, Customer(addresses=[Address(zipCode="1")])),
]


@pytest.mark.parametrize("hint, value, want", VALID)
def test_valid_values_survive_a_round_trip(hint, value, want):
    got = decode(hint, value, "data")
    assert (got, type(got)) == (want, type(want))
    assert decode(hint, json.loads(_json.dumps(_json.encode(got))), "data") == want
    assert isinstance(json.dumps(_jsonschema.describe(hint, {})), str)


@pytest.mark.parametrize(
    "hint, value, error",
    [
        (int, True, "data: expected integer, got boolean"),
        (int, 1.5, "data: expected integer, got number"),
        (Literal[1], True, "data: must be one of 1"),
        (Color, "blue", 'data: must be one of "red"'),
        (Point, {}, "data.x: is missing"),
        (Tree, {"items": [{"name": "a"}, {"name": 1}]}, "data.items[1].name: expected string, got integer"),
        (Tree, {"items": [], "parent": {"items": None}}, "data.parent.items: expected array, got null"),
        (Item, {"name": "a", "count": 0}, "data: count must be positive"),
        (tuple[int, int], [1], "data: expected 2 items, got 1"),
        (Decimal, "NaN", "data: is not a valid decimal"),
        (Customer, {"addresses": [{"zipCode": "secret"}]}, "data.addresses[0].zipCode: String should match pattern"),
    ],
)
def test_an_error_names_the_field(hint, value, error):
    with pytest.raises(_types.Invalid) as raised:
        decode(hint, value, "data")
    assert str(raised.value).startswith(error) and "secret" not in str(raised.value)


def test_a_tools_schema_describes_its_parameters(app):
    @app.tool(approve=True)
    def ship(customer: Customer, item: Item, express: bool = False):
        """Ships an item."""

    described = app._program.tools.by_name["ship"].describe()
    schema = described["inputSchema"]
    assert (described["description"], described["_meta"]["postrider/approve"]) == ("Ships an item.", True)
    assert schema["required"] == ["customer", "item"]
    assert schema["properties"]["item"]["properties"] == {"name": {"type": "string"}, "count": {"type": "integer"}}
    assert schema["properties"]["customer"]["properties"]["addresses"]["items"] == {"$ref": "#/$defs/Address"}
    assert "zipCode" in schema["$defs"]["Address"]["properties"]


def test_an_unsupported_annotation_is_found_at_the_start(app):
    @app.tool
    def read(file: random.Random):
        pass

    with pytest.raises(TypeError, match="cannot be read from JSON"):
        Sim(app)


def test_pydantic_defaults_are_left_out_of_checksums():
    assert _json.checksum(Customer(addresses=[])) == _json.checksum({"addresses": []})


def test_any_valid_json_can_be_written_back():
    digits = "9" * 5000
    value = _json.loads(f'[1e999, "\\ud800", {digits}]')
    limited = hasattr(sys, "get_int_max_str_digits")
    assert _json.loads(_json.utf8(_json.dumps(value)).decode()) == [
        "1e999",
        "\ud800",
        digits if limited else int(digits),
    ]


def random_json(rng, depth=0):
    scalars = [None, True, 0, -1, 2**64, 1.5, 1e300, "", "a", "red", "2030-01-01", "1e9999999999999999999", "\ud800"]
    keys = ["name", "count", "items", "parent", "size", "x", "7", "addresses", "zipCode"]
    kind = rng.randrange(3 if depth < 3 else 1)
    if kind == 0:
        return rng.choice(scalars)
    items = [random_json(rng, depth + 1) for _ in range(rng.randrange(3))]
    return items if kind == 1 else {rng.choice(keys): item for item in items}


def test_random_input_is_decoded_or_invalid():
    rng, outcomes = random.Random(1), set()
    for _ in range(20_000):
        hint = rng.choice([*(case[0] for case in VALID), set[Any]])
        try:
            _json.dumps(_json.encode(decode(hint, random_json(rng), "data")))
            outcomes.add("valid")
        except _types.Invalid as error:
            outcomes.add(str(error)[:4])
    assert outcomes == {"valid", "data"}


def test_random_durations_and_schedules_are_parsed_or_refused():
    rng, outcomes = random.Random(1), set()
    now = datetime(2030, 1, 1, tzinfo=UTC)
    for _ in range(3000):
        duration = "".join(rng.choices(["1", "30", ".", " ", "m", "s", "h", "-", "e"], k=rng.randrange(5)))
        spec = " ".join(
            "".join(rng.choices(["*", "*", "1", "7", "0", "-", "/", ","], k=rng.choice([1, 1, 1, 3]))) for _ in range(5)
        )
        for name, text in (("duration", duration), ("spec", spec)):
            try:
                outcomes.add((name, _cron.next_tick(text, now) > now if name == "spec" else _time.seconds(text) >= 0))
            except ValueError:
                outcomes.add((name, "refused"))
    assert outcomes == {(name, outcome) for name in ("duration", "spec") for outcome in (True, "refused")}


@pytest.mark.parametrize(
    "text, seconds", [("1h30m", 5400), ("1d 12h", 129600), ("1.5s", 1.5), ("250ms", 0.25), ("0", 0)]
)
def test_durations(text, seconds):
    assert _time.seconds(text) == seconds


@pytest.mark.parametrize(
    "filter, topic, matches",
    [("a/#", "a", True), ("a/+", "a", False), ("a/+", "a/", True), ("a/+", "a/b/c", False), ("+/b", "$SYS/b", False)],
)
def test_filters(filter, topic, matches):
    assert _topics.overlap(filter, topic) == matches
