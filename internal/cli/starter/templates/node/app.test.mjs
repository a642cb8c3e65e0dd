// Tests the app in memory, with virtual time. Run it with node --test.

import assert from "node:assert/strict";
import { test } from "node:test";
import { app } from "./app.mjs";
import { Sim } from "./postrider/index.js";

test("a delivered order is counted", async () => {
  const sim = new Sim(app);
  await sim.send("order", "order-1", "start", 1250);
  await sim.send("order", "order-1", "delivered");

  assert.equal(sim.result("order-1"), "charged 1250");
  assert.deepEqual(sim.state("total"), { cents: 1250 });
});

test("a lost order is refunded", async () => {
  const sim = new Sim(app, { charge: () => "receipt" }); // replaces a tool
  await sim.send("order", "order-1", "start", 1250);
  await sim.advance("3d");

  assert.equal(sim.status("order-1"), "failed");
  assert.deepEqual(sim.calls, ["charge", "refund"]);
});
