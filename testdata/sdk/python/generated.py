"""Interprets the programs of TestGeneratedWorkflows. internal/test/sdktest/generated_program_test.go defines them.

The tools keep their whole state in their logs, which a restore does not change.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import time
import uuid
from pathlib import Path
from typing import Any

from lib.probe import probe_cache

from postrider import App, Context, Failure, Timeout, Uncertain, Workflow, current_call, on

Statement = dict[str, Any]

concurrent = Path("concurrent").read_text() == "true"
app = App()
version = int(Path(app.watch("version")).read_text())


def log_path(id: str) -> Path:
    return Path(id.partition("-")[0] + ".log")


def log(event: str, id: str, key: str) -> None:
    with log_path(id).open("a") as file:
        file.write(f"{event} {id} {key}\n")


def count(event: str, id: str, key: str = "") -> int:
    return log_path(id).read_text().count(f"{event} {id} {key}")


def declare(name: str, idempotent: bool = False, approve: bool = False) -> None:
    @app.tool(name=name, idempotent=idempotent, approve=approve)
    def tool(action: Statement) -> None:
        id, key = action["id"], current_call().key
        outcome = [*action.get("outcomes", [])[count("begin", id) :], "ok"][0]
        repeated = idempotent and count("act", id, key) > 0
        if repeated and outcome == "final":
            outcome = "error"

        log("begin", id, key)
        time.sleep(0.005)
        if outcome in ("ok", "lost") and not repeated:
            log("act", id, key)
        time.sleep(0.005)
        while "cancels" in action and not count("release", id):
            time.sleep(0.01)
        log(outcome, id, key)

        if outcome in ("error", "final"):
            raise Failure(outcome, retry=outcome == "error")
        if outcome != "ok":
            raise ConnectionError(outcome)


declare("plain")
declare("idempotent", idempotent=True)
declare("approved", approve=True)


@app.agent
class Device:
    @on("command")
    def command(self, ctx: Context, id: str) -> None:
        if not count("act", id, f"{ctx.input['id']}\n"):  # a kill can repeat the step
            log("act", id, ctx.input["id"])


async def request(id: str, milliseconds: int) -> str:
    if os.environ.get("PROBE") != "record":  # the cache modes must give the same replies
        return id

    result = f"result:{id}:{os.getpid()}:{uuid.uuid4()}"
    log("request", id, result)
    await asyncio.sleep(milliseconds / 1000)
    log("return", id, result)
    return result


def seconds_of(s: Statement) -> float | None:
    return float(s["time"].removesuffix("ms")) / 1000 if "time" in s else None


async def run_function(ctx: Workflow, s: Statement) -> None:
    operation = ctx.run(request, s["id"], s["takes"])
    with contextlib.suppress(asyncio.TimeoutError):
        await (asyncio.wait_for(operation, seconds_of(s)) if "time" in s else operation)


def arguments(s: Statement) -> dict[str, Any]:
    return {"action": {**s, "version": version if s.get("edited") else 0}}


def register(ctx: Workflow, s: Statement) -> None:
    if s["kind"] == "call":
        ctx.undo(s["tool"], arguments(s), retry=s.get("retry", 0), backoff="10ms")
    elif s["kind"] == "send":
        ctx.undo(ctx.send, "device", "device", "command", s["id"])
    else:
        ctx.undo(ctx.publish, "device", s["id"])


async def perform(ctx: Workflow, s: Statement) -> None:
    kind, body = s["kind"], s.get("body", [])
    if kind == "call":
        await ctx.call(s["tool"], arguments(s), retry=s.get("retry", 0), backoff="10ms", timeout=s.get("time"))
    elif kind == "send":
        ctx.send("device", "device", "command", s["id"])
    elif kind == "publish":
        ctx.publish("device", s["id"])
    elif kind == "workflow":
        await ctx.ask(s["agent"], s["id"], "start", body, timeout=s.get("time"), detach=s.get("detach", False))
    elif kind == "run":
        await run_function(ctx, s)
    elif kind == "sequence":
        await sequence(ctx, body)
    elif kind in ("gather", "all"):
        await ctx.gather(*(execute(ctx, branch) for branch in body), fail_fast=s.get("fail_fast"))
    elif kind == "race" and body[0]["kind"] == "run":  # a return would wait for a ctx.gather of an endless function
        await perform_with_asyncio(ctx, s)
    elif kind == "race":  # Python has none, so the first branch wins
        branches = [ctx.gather(execute(ctx, branch)) for branch in body]
        await branches[0]
    elif kind in ("select", "receives"):
        for _ in body:
            await execute(ctx, body[(await ctx.select("open", "close")).data])
    elif kind == "sleep":
        await ctx.sleep(s["time"])
    elif kind == "wait":
        with contextlib.suppress(Timeout):
            await ctx.select("never", "nothing", timeout=s.get("time"))
    elif kind == "fail":
        raise Failure("planned failure")
    elif kind == "bug":
        raise LookupError("planned bug")


async def perform_with_asyncio(ctx: Workflow, s: Statement) -> None:
    kind, seconds = s["kind"], seconds_of(s)
    branches = (execute(ctx, branch) for branch in s.get("body", []))
    if kind == "call" and s["tool"] == "plain":  # the tool takes longer than the first timeouts, and must act once
        for timeout in (0, 0.005, None):
            try:
                return await asyncio.wait_for(perform(ctx, s), timeout)
            except TimeoutError as error:
                if isinstance(error, Timeout):
                    raise
    elif sys.version_info >= (3, 11) and kind == "gather":
        async with asyncio.timeout(3600), asyncio.TaskGroup() as group:
            for branch in branches:
                group.create_task(branch)
    elif kind in ("gather", "all"):
        await asyncio.gather(*branches)
    elif kind == "race":
        done, _ = await asyncio.wait(map(asyncio.create_task, branches), return_when=asyncio.FIRST_COMPLETED)
        await done.pop()
    elif kind == "sleep":
        await asyncio.sleep(seconds or 0)
    elif kind == "wait":
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(ctx.select("never", "nothing"), seconds)
    else:
        await perform(ctx, s)


async def execute(ctx: Workflow, s: Statement) -> None:
    try:
        if s.get("undo_first"):
            register(ctx, s["undo"])
        await (perform_with_asyncio if s.get("asyncio") else perform)(ctx, s)
        if "undo" in s and not s.get("undo_first"):
            register(ctx, s["undo"])
    except Failure, Uncertain:
        if not s.get("caught"):
            raise


async def sequence(ctx: Workflow, body: list[Statement]) -> None:
    for s in body:
        await execute(ctx, s)


app.workflow(name="attended", concurrent=concurrent)(sequence)
app.workflow(name="unattended", unattended=True, concurrent=concurrent)(sequence)

if __name__ == "__main__":
    probe_cache(version)
    app.main()
