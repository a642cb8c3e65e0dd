"""How the SDK tells its own code from the app's. Moving or renaming a module must not change the answers."""

import asyncio
import socket
import sys
from pathlib import Path

import pytest
from conftest import Shop, app_of, line_of, step

import postrider
from postrider._base import stack as _stack

SDK = Path(postrider.__file__).parent


def test_each_file_has_one_owner():
    def owners(*files):
        return {(_stack.in_sdk(str(file)), _stack.in_application(str(file))) for file in files}

    assert owners(SDK / "pydantic_ai.py", SDK / "openai_agents.py", *SDK.rglob("*.py")) == {(True, False)}
    assert owners(SDK.parent / "app.py", f"{SDK}_app.py", f"{SDK}-shop/app.py", "/postrider/app.py") == {(False, True)}
    assert owners(asyncio.__file__, pytest.__file__, "<string>") == {(False, False)}


def test_a_workflows_stack_ends_at_the_scheduler_and_its_lines_skip_an_adapter():
    adapter = eval(compile("lambda inspect: inspect(sys._getframe())", SDK / "pydantic_ai.py", "eval"), {"sys": sys})

    def _apply():
        frames = adapter(_stack.workflow_frames)
        names = [frame.f_code.co_name for frame in frames if not _stack.in_sdk(frame.f_code.co_filename)]
        return [names, len(adapter(_stack.call_site)) // 2, adapter(_stack.location)]  # caller

    async def _main(ctx):
        await ctx.call("act", what="wait")
        return _apply()

    async def flow(ctx):
        return [await _main(ctx), *await ctx.gather(_main(ctx))]

    line = line_of("caller")
    assert Shop(flow).start().sim.result("r") == [
        [["_apply", "_main", "flow"], 3, line],
        [["_apply", "_main"], 2, line],
    ]


def test_a_moved_function_is_noticed_through_a_helper_of_any_name():
    async def _apply(ctx, *functions):
        for function in functions:
            await ctx.run(function)
            await ctx.receive("next")

    async def old(ctx):
        await _apply(ctx, lambda: "payer", lambda: "payee")

    async def new(ctx):
        await _apply(ctx, lambda: "payee", lambda: "payer")

    assert "changed places" in str(step(app_of(new), "flow", Shop(old).start().sim.state("r"), replay="check"))


def test_a_side_effect_of_a_library_under_asyncio_run_has_the_apps_line():
    library = {"socket": socket}
    exec("async def resolve(): socket.getaddrinfo('127.0.0.1', 1)", library)

    async def flow(ctx):
        asyncio.run(library["resolve"]())  # effect

    assert [event["line"] for event in Shop(flow).start().events("side_effect")] == [line_of("effect")]
