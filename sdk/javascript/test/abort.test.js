// The requests and journals of aborts. testdata/sdk/scripted has the cases that both SDKs share.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { Shop, act, appWith, step, z } from "./support.js";

const START = { type: "start", data: null };
const CANCEL = { input: { type: "postrider.run.cancel", data: { reason: "" } }, cancelled: true };

function valve({ rest }) {
  return async (ctx) => {
    ctx.undo(ctx.publish, "valve", "CLOSE");
    ctx.undo("act", { what: "stop pump" });
    ctx.undo(ctx.publish, "valve", "SLOW");
    ctx.publish("valve", "OPEN 100");
    await rest(ctx);
  };
}

test("a cancellation fits into a full state", async () => {
  const app = appWith(valve({ rest: (ctx) => ctx.receive("never").finally(() => ctx.publish("lamp", "off")) }));
  const { state } = await step(app, "w", { input: START });
  state.journal[0].data = "x".repeat(16 << 20);
  const reply = await step(app, "w", { state, id: "2", ...CANCEL });
  assert.deepEqual([reply.messages.map(({ text }) => text), reply.calls.length], [["off", "SLOW"], 1]);
  assert.ok(JSON.stringify(reply).length < 5000);
});

test("an unattended undo names the action that it follows", async () => {
  const rest = async (ctx) => {
    await act(ctx, "charge");
    for (const what of ["refund", "close"]) ctx.undo("act", { what });
    await ctx.receive("never");
  };
  const { undo, journal } = (await Shop.start(valve({ rest }), { unattended: true })).sim.state("r");
  assert.deepEqual(
    undo.filter(({ after }) => after).map(({ effect, after }) => [effect.args.what, after]),
    [["refund", journal[1].op]],
  );
});

test("the check refuses a tool that would not accept an unfinished call", async () => {
  const shop = (validator) => {
    const app = new App();
    const ship = app.tool("ship", { approve: true, params: [validator] }, (order) => order);
    app.workflow("w", (ctx) => ctx.call(ship, "o1"));
    return app;
  };
  const sim = new Sim(shop(z.string()));
  await sim.send("w", "r", "start");
  await assert.rejects(sim.deploy(shop(z.int()), { force: false }), /an unfinished call has invalid arguments/);
});
