"""Validators convert only data from outside, and a dict that stands for an instance."""

import enum
import functools
import threading
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, NamedTuple
from urllib.parse import unquote_plus

import pydantic
import pytest
from conftest import step
from hops import exactly, travel
from pydantic import AfterValidator, BaseModel, BeforeValidator, Field, field_validator, model_validator
from test_values import MORNING, Box, Price, perform

from postrider import App, Paused, Sim, on
from postrider._agents.tool import Call, ModelArguments
from postrider._values import types as _types

calls = []


@pytest.fixture
def app():
    calls.clear()
    return App()


def to_cents(euros):
    calls.append(euros)
    return euros * 100


Cents = Annotated[int, Field(le=1000), AfterValidator(to_cents)]


@dataclass
class Plain:
    amount: int

    def __post_init__(self):
        self.amount = to_cents(self.amount)


@dataclass
class Marked:
    amount: Cents
    count: Annotated[int, Field(le=10)] = 1


class Model(BaseModel):
    amount: int = Field(le=1000)
    count: int = Field(1, le=10)
    _seen: int = 0

    convert = field_validator("amount")(to_cents)


class Whole(BaseModel):
    amount: int = Field(le=1000)

    @model_validator(mode="after")
    def convert(self):
        self.amount = to_cents(self.amount)
        return self


@pydantic.dataclasses.dataclass
class Hybrid:
    amount: Cents
    count: int = Field(1, le=10)


KINDS = [Plain, Marked, Model, Whole, Hybrid]


@dataclass
class Query:
    text: str
    tags: str
    price: Decimal

    def __post_init__(self):
        self.text, self.tags, self.price = unquote_plus(self.text), self.tags.split(), to_cents(int(self.price))
        self.at, self._first, self.part = MORNING, self.text[0], Plain(1)

    @functools.cached_property
    def lock(self):
        return threading.Lock()


@dataclass
class Slotted:
    __slots__ = ("amount", "tax")
    amount: int

    def __post_init__(self):
        self.amount, self.tax = to_cents(self.amount), self.amount


@dataclass
class Intercepted:
    amount: int

    def __setattr__(self, name, value):
        vars(self)[name] = to_cents(value)


Color = enum.Enum("Color", {"RED": "red"})


class Configured(BaseModel, use_enum_values=True, validate_assignment=True, revalidate_instances="always"):
    color: Color
    file: Annotated[str, AfterValidator(lambda text: Path(text))]
    day: Annotated[datetime, pydantic.PlainSerializer(lambda at: at.strftime("%d.%m."))]
    listed: pydantic.Json[list[int]]
    _wait: timedelta

    def model_post_init(self, _):
        self._wait = timedelta(seconds=to_cents(1))


class Text(BaseModel):
    amount: Cents

    @pydantic.model_serializer
    def write(self):
        return f"{self.amount} cents"


class Tree(BaseModel):
    amount: Cents
    name: pydantic.constr(pattern="^a", to_upper=True) = "a"
    children: list[Tree] = []


class Unusual(BaseModel):
    amount: Cents
    rates: dict[float, bool]
    span: Annotated[range, pydantic.PlainValidator(lambda n: range(n)), pydantic.PlainSerializer(lambda r: len(r))]


class Pair(NamedTuple):
    first: Plain
    second: int


def outer(style, inner):
    if style == "model":
        return pydantic.create_model("Outer", part=(inner, ...))
    decorate = dataclass if style == "dataclass" else pydantic.dataclasses.dataclass
    return decorate(type("Outer", (), {"__annotations__": {"part": inner}}))


STYLES = ["dataclass", "model", "pydantic dataclass"]
INSTANCES = [
    *(kind(amount=12) for kind in [*KINDS, Slotted, Intercepted, Text]),
    *(outer(style, kind)(part=kind(amount=12)) for style in STYLES for kind in KINDS),
    Query("a%2525b", "x y", Decimal(3)),
    Configured(color="red", file="a", day=MORNING, listed="[1]"),
    Tree(amount=12, name="ab", children=[{"amount": 3}]),
    Unusual(amount=12, rates={1.5: True}, span=3),
    Pair(Plain(1), 2),
]


@pytest.mark.filterwarnings("ignore:Pydantic serializer")
@pytest.mark.parametrize(
    "hint, value",
    [
        *((type(value), value) for value in INSTANCES),
        (Box[Cents], Box(1200)),
        (list[Plain | None], [Plain(12), None] * 20),
        (list[Plain | Model], [Model(amount=12), Plain(12)] * 8),
        (Annotated[list[Plain], BeforeValidator(lambda items: items)], [Plain(12)]),
    ],
)
def test_an_instance_arrives_as_it_was_sent_and_no_validator_runs(hint, value, warnings):
    calls.clear()
    for place, got in travel(hint, value):
        assert (got, exactly(got), getattr(got, "tax", 0)) == (value, exactly(value), getattr(value, "tax", 0)), place
    assert (calls, warnings()) == ([], [])


def paying(app, hint, workflow, data=None):
    """Starts a workflow that takes (ctx, pay, data), and returns the list of what pay gets."""
    got = []

    @app.tool
    def pay(what: hint):
        got.append(what)

    @app.workflow
    async def flow(ctx, data: hint | None):
        await workflow(ctx, pay, data)

    Sim(app).send("flow", "r", "start", data)
    return got


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("style", STYLES)
def test_an_input_and_a_dict_are_converted_once_despite_replays(app, style, kind):
    async def flow(ctx, pay, data):
        await ctx.call(pay, data)
        await ctx.call("pay", what=data)
        await ctx.call(pay, {"part": {"amount": 4}})

    got = paying(app, outer(style, kind), flow, {"part": {"amount": 3}})
    assert ([what.part.amount for what in got], calls) == ([300, 300, 400], [3, 4])


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("style", STYLES)
def test_an_instance_within_a_dict_is_not_converted_again(app, style, kind):
    def run():
        return paying(app, outer(style, kind), lambda ctx, pay, _: ctx.call(pay, {"part": part}))

    part = pydantic.TypeAdapter(kind).validate_python({"amount": 3})
    if kind is Whole and style != "dataclass":
        with pytest.raises(Paused, match=r"what\.part\.amount: would be converted again"):
            run()
    else:
        assert (run()[0].part.amount, calls) == (300, [3])


@pytest.mark.parametrize("kind", KINDS)
def test_a_dict_in_a_result_a_command_or_a_state_is_converted_once(app, kind):
    @app.tool
    def make() -> kind:
        return {"amount": 1}

    @app.agent
    class Till:
        all: list[kind] = field(default_factory=list)

        @on("add")
        def add(self, ctx, more: list[kind]):
            self.all += [*more, {"amount": 3}] if more else []

    @app.workflow
    async def flow(ctx):
        await ctx.ask("till", "t", "add", [await ctx.call(make), {"amount": 2}])
        await ctx.ask("till", "t", "add", [])

    (sim := Sim(app)).send("flow", "r", "start")
    assert ([item["amount"] for item in sim.state("t")["all"]], calls) == ([100, 200, 300], [1, 2, 3])


@pytest.mark.filterwarnings("ignore:Pydantic serializer")
@pytest.mark.parametrize("kind", [Marked, Model, Hybrid])
@pytest.mark.parametrize("count", [11, "many"])
def test_a_field_without_a_validator_function_is_still_checked(app, kind, count):
    async def flow(ctx, pay, data):
        data.count = count
        await ctx.call(pay, data)

    with pytest.raises(Paused, match=r"invalid arguments for pay: what\.count: "):
        paying(app, kind, flow, {"amount": 12})


@pytest.mark.parametrize(
    "hint, value, place",
    [
        (Cents, 3, "what"),
        (list[Cents], [0, 3], r"what\[1]"),
        (pydantic.constr(strip_whitespace=True), " a", "what"),
        (Annotated[str, BeforeValidator(lambda text: text.upper())], "a b", "what"),
        (Annotated[dict, AfterValidator(lambda _: {"a": 2})], {"a": 1}, r"what\.a"),
        (Annotated[Plain, AfterValidator(lambda plain: Plain(plain.amount))], Plain(1), r"what\.amount"),
    ],
)
def test_a_validator_must_not_change_any_other_value(app, hint, value, place):
    with pytest.raises(Paused, match=f"{place}: would be changed by its validator"):
        paying(app, hint, lambda ctx, pay, _: ctx.call(pay, value))
    with pytest.raises(Paused, match=r"result.*: would be changed by its validator"):
        travel(hint, value)
    assert paying(App(), hint, lambda ctx, *_: ctx.call("pay", what=value)) == []


@pytest.mark.parametrize(
    "hint, value, expected",
    [
        (Annotated[str, AfterValidator(lambda text: Path(text))], "a", Path("a")),
        (Annotated[dict, AfterValidator(lambda given: {"b": 2, **given})], {"a": 1}, {"a": 1, "b": 2}),
        (Annotated[Plain, BeforeValidator(lambda given: {"amount": given["euros"]})], {"euros": 1}, Plain(1)),
    ],
)
def test_a_validator_may_rebuild_a_type_or_add_defaults(app, hint, value, expected):
    assert paying(app, hint, lambda ctx, pay, _: ctx.call(pay, value)) == [expected]


def test_a_change_in_a_command_or_a_state_is_an_error(app):
    @app.agent
    class Till:
        total: Cents = 0

        @on("forward")
        def forward(self, ctx, amount: Cents):
            ctx.send("till", "t", "forward", amount)

        @on("keep")
        def keep(self, ctx, amount: Cents):
            self.total = amount

    (sim := Sim(app)).send("till", "t", "forward", 3)
    assert "data: would be changed" in str(sim.dead_letters)
    with pytest.raises(Paused, match=r"self\.total: would be changed"):
        sim.send("till", "t", "keep", 3)


@dataclass
class Guarded:
    amount: int

    def __post_init__(self):
        self.lock = threading.Lock()


def test_an_attribute_that_cannot_be_stored_is_an_error(app):
    @app.agent
    class Till:
        last: Guarded | None = None

        @on("go")
        def go(self, ctx):
            ctx.timer("go", "1s", self.last)

    state, problem = {"last": {"amount": 1}}, ".lock:? is an attribute that cannot be stored"
    assert "self.last.lock: is an attribute" in step(app, "till", state, replay="check")["error"]["message"]
    assert "Guarded.lock is an attribute" in str(step(app, "till", state, {"type": "go", "data": None}))
    with pytest.raises(Paused, match="what" + problem):
        paying(app, Guarded, lambda ctx, pay, data: ctx.call(pay, data), {"amount": 1})


def receiving(app, hint):
    got = []

    @app.agent
    class Till:
        @on("start")
        def take(self, ctx, what: hint):
            got.append(what)

    @app.workflow
    async def flow(ctx, what: hint):
        got.append(what)
        await ctx.receive("next")

    return got


@pytest.mark.parametrize("hint", [*KINDS, Cents])
@pytest.mark.parametrize("sender", [{"source": "http"}, {"from": {"agent": "other", "id": "1"}}])
def test_no_note_from_outside_switches_a_validator_off(app, hint, sender):
    marks = dict.fromkeys(["own", "instance", "instances", "validated", "unchecked"], True)
    note = {**marks, "each": marks, "converted": True, "attributes": {"amount": 3}}
    input = {"type": "start", "data": 3 if hint is Cents else {"amount": 3}, "types": {"py": note}, **sender}

    got = receiving(app, hint)
    step(app, "till", input=input)
    step(app, "flow", step(app, "flow", input=input)["state"], replay="check")
    assert [getattr(what, "amount", what) for what in got] == [300] * 3


@pytest.mark.parametrize("style", STYLES)
def test_an_instance_from_another_app_is_refused_rather_than_converted_again(app, style):
    got, other = receiving(app, outer(style, Plain)), App()

    @other.workflow
    async def sender(ctx):
        for part in (Plain(3), Plain(0), {"amount": 4}):
            ctx.send("till", "t", "start", {"part": part})

    (sim := Sim(app, other)).send("sender", "s", "start")
    assert [what.part.amount for what in got] == [0, 400]
    assert "data.part.amount: would change" in str(sim.dead_letters)


@dataclass
class User:
    name: str
    admin: bool = field(init=False)

    def __post_init__(self):
        self.admin = self.name == "root"


def test_a_models_arguments_are_validated_in_full(app):
    @app.tool
    def pay(amount: Cents, user: User):
        return [amount, user.admin]

    tools, arguments = app._program.tools, {"amount": 3, "user": {"name": "a", "admin": True}}
    assert perform(app, arguments) == "[300,false]"

    receiving(app, User)
    encoded = tools.encode(tools.request("pay", (ModelArguments(arguments),), {}))
    assert tools.by_name["pay"].perform(encoded, Call("key", "default", "flow", "r")).text == "[300,false]"


@pytest.mark.parametrize("hint, result", [(Cents, 3), (Model, {"amount": 3}), (Plain, Plain(3))])
def test_an_operators_result_is_converted_once(app, hint, result):
    @app.tool
    def lose() -> hint:
        raise TimeoutError

    @app.workflow
    async def flow(ctx):
        what = await ctx.call(lose)
        await ctx.sleep("1s")
        return getattr(what, "amount", what)

    (sim := Sim(app)).send("flow", "r", "start")
    sim.resolve("lose", result)
    sim.advance("1m")
    assert sim.result("r") == 300


def test_a_replay_gives_each_wait_its_own_validation(app):
    @app.workflow
    async def flow(ctx):
        a, b = await ctx.gather(ctx.receive("x", Box[int], match=lambda box: box.item == 1), ctx.receive("x", Plain))
        return [a.item, b.amount]

    (sim := Sim(app)).send("flow", "r", "start")
    sim.send("flow", "r", "x", {"item": 0, "amount": 3})
    sim.send("flow", "r", "x", {"item": 1})
    assert (sim.result("r"), calls) == ([1, 300], [3])


def test_the_agents_own_post_init_prepares_each_step_and_keeps_the_stored_fields(app):
    @app.agent
    class Till:
        cents: int = 12

        def __post_init__(self):
            self.cents, self._lock = self.cents * 100, threading.Lock()

        @on("add")
        def add(self, ctx):
            with self._lock:
                self.cents += 1

    sim = Sim(app)
    for _ in range(3):
        sim.send("till", "t", "add")
    assert sim.state("t") == {"cents": 1203}


@dataclass
class Named:
    name: str

    def __post_init__(self):
        self.initial = self.name[0]


def test_migrate_keeps_each_attribute_with_its_record(app):
    got = []

    @app.agent
    class Till:
        all: list[Named] = field(default_factory=lambda: [Named("a"), Named("b")])
        price: Price | None = None
        plain: Plain | None = None

        @staticmethod
        def migrate(old):
            return {"all": [dict(item) for item in old["all"][::-1]], "price": Price(3), "plain": {"amount": 5}}

        @on("go")
        def go(self, ctx):
            got.append(self)

    (sim := Sim(app)).send("till", "t", "go")
    sim.send("till", "t", "go")
    assert ([item.initial for item in got[1].all], got[1].price.label, got[1].plain.amount) == (
        ["b", "a"],
        "300 cents",
        5,
    )


def test_a_large_state_with_validators_is_not_read_item_by_item(app, monkeypatch):
    @app.agent
    class Till:
        all: list[Plain] = field(default_factory=list)

        @on("add")
        def add(self, ctx, what: Plain):
            self.all.append(what)

    monkeypatch.setattr(_types.Reader, "_array", None)
    (sim := Sim(app)).send("till", "t", "add", {"amount": 1})
    sim.send("till", "t", "add", {"amount": 2})
    assert (sim.state("t"), calls) == ({"all": [{"amount": 100}, {"amount": 200}]}, [1, 2])


@pytest.mark.parametrize("declared", [Marked, Model, Whole, Hybrid])
def test_an_instance_of_another_class_is_not_converted(app, declared):
    with pytest.raises(Paused, match="amount: would change"):
        paying(app, declared, lambda ctx, pay, data: ctx.call(pay, Plain(4)), {"amount": 1})
