"""The node's codes decide, and not its words."""

import pytest
from conftest import app_of, step

START = {"type": "start", "data": None}


@pytest.mark.parametrize(
    ("text", "code", "aborts"),
    [("no", "refused_reply", True), ("invalid reply of the meter", "other", False)],
)
def test_only_a_refused_reply_aborts(text, code, aborts):
    async def flow(ctx):
        await ctx.call("pay")

    fields = {"last_error": text, "last_error_code": code}
    reply = step(app_of(flow), "flow", input=START, unattended=True, attempt=2, **fields)
    assert (reply.get("next") == "fail", "calls" in reply) == (aborts, not aborts)


@pytest.mark.parametrize(("code", "fails"), [({"error_code": "unusable_result"}, True), ({}, False)])
def test_an_unusable_result_is_not_retried(code, fails):
    async def flow(ctx):
        await ctx.call("pay", retry=3)

    app = app_of(flow)
    first = step(app, "flow", input=START)
    data = {**first["calls"][0], "status": "error", "result": None, "error": "no", **code}
    reply = step(app, "flow", first["state"], {"type": "postrider.call.result", "data": data}, id="2")
    assert (reply.get("next") == "fail") == fails
