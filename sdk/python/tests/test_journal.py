"""Stored journals, and code that no longer matches them."""

import itertools
import json
from dataclasses import dataclass, field
from datetime import timedelta

import pydantic
import pytest
import shop
from conftest import TESTDATA, app_of, line_of, step

from postrider import App, Failure, Paused, Sim
from postrider._base import json as _json
from postrider._host.program import FEATURES


def as_version(version, reply):
    """Leaves out what only Python records, and what is newer than a version of the journal."""
    state = reply.get("state", {})
    for command in reply.get("commands", []):
        command.pop("types", None)
    for entry in state.get("journal", []):
        entry.pop("field_defaults", None)
        entry.pop("functions", None)
        entry.pop("strict", None)
        entry.get("types", {}).get("py", {}).pop("outside", None)
    if version < 4 and "error" in state.get("outcome", {}):
        state["outcome"] = {"error": state["outcome"]["error"]}
    if state:
        assert state["postrider_journal"] == 4
        newer = {"undo", "open"} if version == 1 else set()
        newer |= {"inherited"} if version < 4 else set()
        reply["state"] = {key: state[key] for key in state.keys() - newer} | {"postrider_journal": version}
    return reply


@pytest.mark.parametrize("path", sorted(TESTDATA.parent.glob("stored/journals/*.json")), ids=lambda path: path.name)
def test_stored_journals_continue(path):
    for name, case in json.loads(path.read_text()).items():
        if case["reply"].get("state", {}).get("next") == {"kind": "doomed"}:
            continue  # only an SDK before 0.7.0 begins such an interruption; the other cases continue it
        app = shop.build(case["app"], lambda line: pytest.fail(f"{line} was executed"))
        reply = json.loads(app._program.step({**case["request"], "features": sorted(FEATURES)}))
        assert as_version(int(path.stem), reply) == case["reply"], name


def test_checksums_are_stable():
    for value, checksum in json.loads((TESTDATA / "checksums.json").read_text()):
        assert _json.checksum(value) == checksum, value


def test_a_mismatch_names_the_line():
    async def old(ctx, n: int):
        await ctx.receive("a", int)
        ctx.publish("lamp", "on")
        await ctx.receive("b")

    async def inserts(ctx, n: int):
        await ctx.sleep("1s")  # inserts

    async def retries(ctx, n: int):
        await ctx.call("pay", retry=1)  # retries

    async def returns(ctx, n: int):
        await ctx.receive("a", int)
        return 1  # returns

    async def waits(ctx, n: int):
        first = ctx.receive("a", int)
        await first
        ctx.publish("lamp", "on")
        await ctx.gather(first, first)
        await ctx.receive("b", timeout="1h")  # waits

    async def takes_another(ctx, n: int):
        await ctx.receive("a", int, match=lambda n: n > 1)  # takes_another

    async def refuses(ctx, n: int):
        await ctx.receive("a", str)  # refuses

    async def start(ctx, n: str):  # start
        pass

    for new in (inserts, retries, returns, waits, takes_another, refuses, start):
        sim = Sim(app_of(old))
        sim.send("flow", "r", "start", 1)
        sim.send("flow", "r", "a", 1)
        sim.deploy(app_of(new))
        with pytest.raises(Paused, match=f"does not match the run's journal: {line_of(new.__name__)} now"):
            sim.send("flow", "r", "b")

        sim.deploy(app_of(old))
        sim.resume("r")
        assert (sim.status("r"), sim.messages, sim.dead_letters) == ("done", [("lamp", "on")], [])


def test_an_old_node_is_refused():
    assert "0.7.0" in step(App(), "flow", features=[])["error"]["message"]


@pytest.mark.parametrize("kind", ["dataclass", "pydantic"])
def test_a_default_from_a_factory_keeps_its_value(app, kind):
    numbers = itertools.count()

    @dataclass
    class Plain:
        id: int = field(default_factory=lambda: next(numbers))

    class Model(pydantic.BaseModel):
        id: int = pydantic.Field(default_factory=lambda: next(numbers), alias="ID")
        limit: timedelta = pydantic.Field(default_factory=lambda: timedelta(hours=1))

    Job = Plain if kind == "dataclass" else Model

    @app.tool
    def act(job: Job):
        performed.append(job.id)

    @app.workflow
    async def flow(ctx, first: Job):
        (second,) = await ctx.receive("more", list[Job])
        for job in (first, second, await ctx.ask("hq@hq", "r", "job", answer=Job)):
            await ctx.call(act, job)
            ctx.undo(act, job)
        raise Failure("undo")

    performed = []
    sim = Sim(app, hq=lambda type, data: {})
    sim.send("flow", "r", "more", [{}])
    sim.send("flow", "r", "start", {})
    assert (sim.status("r"), len(set(performed)), performed) == ("failed", 3, performed[::-1])
