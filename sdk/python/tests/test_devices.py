"""Inputs as devices send them."""

from dataclasses import dataclass, field
from decimal import Decimal
from typing import Annotated, Literal, NewType, Optional, Union

import pytest
from pydantic import BaseModel, Field

from postrider import App, Sim, on


@dataclass
class Report:
    alarm: bool
    battery: int = 100
    tempf: Optional[float] = 0.0
    tags: list[str] = field(default_factory=list)


class Model(BaseModel):
    alarm: bool
    battery: int = 100
    tempf: Optional[float] = 0.0
    tags: list[str] = []


def received(hint, payload, *default):
    app, got = App(), []

    def handle(self, ctx, data: hint):
        got.append(data)

    handle.__defaults__ = default
    app.agent(type("A", (), {"handle": on("a/b")(handle)}))
    sim = Sim(app)
    sim.publish("a/b", payload)
    return got[0] if got else sim.dead_letters[0].error


@pytest.mark.parametrize(
    "hint, payload, want",
    [
        *[(str, text, text) for text in ("1.10", "4712E003", "-0", "null", '{"a": 1.0}', " 1\r\n", "")],
        *[(bytes, data, data) for data in (b"\x091", b'"\\u0061"', b"1.10", b"\xff", b"", b"1\0")],
        *[(Optional[bytes], data, data) for data in (b"\xff", b"abcd", b"12")],
        (str, '"quoted"', "quoted"),
        (str, "ON", "ON"),
        (str, "21.5", "21.5"),
        (bytes, "ON", b"ON"),
        (float, "21.5", 21.5),
        (NewType("Tag", str), "1.10", "1.10"),
        (Annotated[str, Field(max_length=4)], "1.10", "1.10"),
        (Optional[str], "1234", "1234"),
        (Optional[str], "null", None),
        (Union[str, float], "1.5", 1.5),
        (Union[Report, str], '{"a": 1}', '{"a": 1}'),
        (Literal["0", "1"], "1", "1"),
        (Literal["ON", "OFF"], "ON\r\n", "ON"),
        (float, "00000.0428", 0.0428),
        (float, "+21.5", 21.5),
        (float, " .5\r\n\0", 0.5),
        (int, "+09007199254740993", 9007199254740993),
        (Decimal, "12.50", Decimal("12.50")),
        (bool, "OFF", False),
        (Optional[float], "", None),
        (Optional[Report], "", None),
        (Report, '{"alarm": true, "battery": null, "tempf": null}', Report(True, tempf=None)),
        (list[Model], '[{"alarm": true, "battery": null, "tempf": null}]', [Model(alarm=True, tempf=None)]),
        (Report, "alarm=1&tempf=68.90", Report(True, tempf=68.9)),
    ],
)
def test_a_payload_is_read(hint, payload, want):
    assert repr(received(hint, payload)) == repr(want)


@pytest.mark.parametrize("payload", ["", "null"])
def test_an_empty_payload_gives_the_default(payload):
    assert received(int, payload, 5) == 5


@pytest.mark.parametrize(
    "hint, payload, where",
    [
        *[(float, text, "payload") for text in ("", "nan", "inf", "1e999", "21,5", "1_0", "0x10", "true")],
        (int, "+1.5", "payload"),
        (list[str], "a", "payload"),
        (Report, '{"alarm": null}', "payload.alarm"),
        (Model, '{"alarm": null}', "payload.alarm"),
        (Report, '{"alarm": true, "battery": "12"}', "payload.battery"),
    ],
)
def test_a_wrong_payload_is_refused(hint, payload, where):
    assert received(hint, payload).startswith(f"invalid input: {where}: ")


def test_malformed_json_is_named_as_such():
    assert received(Report, '{"alarm": true, "tempf": nan}') == "invalid input: payload: is not valid JSON"


@pytest.mark.parametrize("hint", [Report, Model])
def test_a_workflow_reads_forms_also_after_a_restart(app, hint):
    @app.workflow
    async def flow(ctx, report: hint):
        if report.alarm:
            await ctx.sleep("1s")
            ctx.restart({"alarm": False, "tempf": report.tempf})
        return [report.tempf, await ctx.receive("report", hint)]

    sim, form = Sim(app), {"alarm": "on", "battery": "", "tempf": "68.90", "tags": "007"}
    sim.send("flow", "r", "start", form, form=True)
    sim.send("flow", "r", "report", form, form=True)
    sim.advance("1s")
    assert sim.result("r") == [68.9, {"alarm": True, "battery": 100, "tempf": 68.9, "tags": ["007"]}]
