"""What a handler leaves in its instance is stored, or the SDK says that it is not."""

import dataclasses
import threading
from collections import defaultdict, deque
from datetime import datetime, timedelta
from typing import Annotated, ClassVar, Union

import pytest
from conftest import step
from pydantic import Field
from test_values import MORNING, Paid, Patch, Payment, Pending

from postrider import App, on


def run(cls, handler, state=None):
    """Takes one step with a new declaration of a subclass, as after a restart. It returns the state or the error."""
    app = App()
    app.agent(type("A", (cls,), {"go": on("go")(lambda self, ctx: handler(self))}))
    reply = step(app, "a", state, {"type": "go", "data": None})
    return reply["state"] if "state" in reply else reply["error"]["message"] + reply["error"].get("detail", "")


def load(cls, state):
    loaded = []
    result = run(cls, loaded.append, state)
    assert loaded, result
    return loaded[0]


def fields(**declared):
    made = [(n, hint, dataclasses.field(default_factory=lambda v=v: v)) for n, (hint, v) in declared.items()]
    return dataclasses.make_dataclass("Base", made)


def test_a_zone_and_integer_keys_are_kept(warnings):
    base = fields(at=(datetime, MORNING), seen=(dict, {7: {8: 1, "9": 2}}))
    state = run(base, id, run(base, id))
    agent = load(base, state)
    assert (agent.at + timedelta(days=1)).isoformat() == "2030-03-31T07:00:00+02:00"
    assert (agent.seen, state["at"], warnings()) == ({7: {8: 1, "9": 2}}, "2030-03-30T07:00:00+01:00", [])


def test_a_state_without_notes_is_not_converted_again():
    base = fields(payment=(Payment, None), patch=(Patch, None))
    state = {"payment": {"amount": 300}, "patch": {"dry_run": True, "city": "", "Count": 2, "email": None, "twice": 4}}
    assert run(base, id, state).items() >= state.items()


def test_a_dict_in_place_of_an_instance_is_converted_once():
    def add(self):
        self.all = [*self.all, {"amount": 3}]

    base = fields(all=(list[Payment], []))
    assert run(base, id, run(base, add, run(base, add)))["all"] == [{"amount": 300}] * 2


def test_the_agents_own_post_init_converts_once():
    class Base(fields(cents=(int, 12))):
        def __post_init__(self):
            self.cents *= 100

    assert run(Base, id, run(Base, id)) == {"cents": 1200}


def test_a_stored_value_is_not_normalized(warnings):
    class Base(fields(level=(int, 0))):
        def __post_init__(self):
            self.level = min(self.level, 100)

    assert run(Base, id, {"level": 150}) == {"level": 150}
    assert warnings()[0].startswith("state.level keeps its stored value")


def test_a_limit_applies_when_its_field_changes():
    base = fields(level=(Annotated[int, Field(le=100)], 0))
    assert run(base, id, {"level": 150}) == {"level": 150}
    assert "self.level: Input should be less" in run(base, lambda self: setattr(self, "level", 101))


def test_notes_follow_a_migration_and_survive_a_rollback():
    outcomes = list[Paid | Pending]

    class New(fields(alarm=(datetime, None), all=(outcomes, []))):
        @staticmethod
        def migrate(old):
            return {"alarm": old["at"], "all": old["outcomes"][::-1]}

    state = run(fields(at=(datetime, MORNING), outcomes=(outcomes, [Paid("a"), Pending("b")])), id)
    agent = load(New, run(fields(), id, state))
    assert (agent.alarm.tzinfo, agent.all) == (MORNING.tzinfo, [Pending("b"), Paid("a")])


def test_a_removed_class_does_not_become_another():
    gone = dataclasses.make_dataclass("Gone", [("id", str)])
    state = run(fields(outcome=(Union[Paid, gone], gone("a"))), id)
    assert "state.outcome: was sent as" in run(fields(outcome=(Union[Paid, Pending], None)), id, state)


def test_each_run_stores_the_class_attributes_that_it_changes(warnings):
    class Base:
        items = []  # noqa: RUF012
        typed: list[str] = []  # noqa: RUF012
        _seen = set()  # noqa: RUF012
        counts = defaultdict(int)  # noqa: RUF012
        recent = deque(maxlen=1)  # noqa: RUF012
        PRICES = {"a": (1, 2.5)}  # noqa: RUF012

    def add(self):
        self.items.append(Paid("a"))
        self.typed += ["a"]
        self._seen.add(self.PRICES["a"])
        self.counts[7] += 1
        self.recent.append(MORNING)

    state = run(Base, id, run(Base, add, run(Base, add)))
    a, other = load(Base, state), load(Base, None)
    assert (a.items, a.typed, a._seen, a.counts) == ([Paid("a")] * 2, ["a"] * 2, {(1, 2.5)}, {7: 2})
    assert (list(a.recent), other.items, other.typed, Base.items, warnings()) == ([MORNING], [], [], [], [])
    assert "PRICES" not in state and load(Base, {"PRICES": {}}).PRICES == Base.PRICES


def test_constants_stay_constants(warnings):
    class Base:
        DEFAULT = Paid("a")
        levels = defaultdict(lambda: 50, hall=80)  # noqa: RUF012

    assert run(Base, lambda self: self.levels["attic"]) == {}
    assert load(Base, {}).DEFAULT is Base.DEFAULT and warnings() == []


class Cart:
    def __init__(self):
        self.items = []


@pytest.mark.parametrize(
    "handler, warning",
    [
        (lambda self: setattr(self, "_n", self._n + 1), "A: self._n is not stored"),
        (lambda self: self._made.append(1), "A: self._made is not stored"),
        (lambda self: self.log.append(1), "A.log has changed, but is shared by all runs"),
        (lambda self: self.cart.items.append(1), "A.cart has changed"),
        (lambda self: setattr(type(self), "_n", 1), "A._n has changed"),
        (lambda self: self.pool.update(a=threading.Lock()), "A: self.pool cannot be stored"),
        (lambda self: self.plain.append(MORNING), "A: self.plain[] changes from datetime to str"),
        (lambda self: dataclasses.replace(self, plain=[1]), "which is ignored"),
        (lambda self: setattr(self, "_lock", threading.Lock()), None),
        (lambda self: self, None),
    ],
)
def test_a_warning_names_what_is_not_stored(handler, warning, warnings):
    class Base(fields(plain=(list, []))):
        _n = 0
        log: ClassVar[list] = []
        pool = {}  # noqa: RUF012
        cart = Cart()

        def __post_init__(self):
            self._made = []

    assert run(Base, handler).keys() == run(Base, handler).keys() == {"plain"}
    assert [warning in line for line in warnings()] == [True] * bool(warning)


def test_an_error_names_what_json_cannot_hold():
    assert "(in self.plain[1].a)" in run(fields(plain=(list, [1, {"a": timedelta()}])), id)
