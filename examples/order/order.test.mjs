import assert from "node:assert/strict";
import { test } from "node:test";
import { app as hq } from "./billing.mjs";
import { app as shop } from "./order.mjs";
import { Sim } from "./postrider/index.js";

test("orders are charged up to the credit limit", async () => {
  const sim = new Sim([shop, hq]);
  await sim.send("order", "order-1", "start", { customer: "account-7", cents: 3000 });
  await sim.send("order", "order-2", "start", { customer: "account-7", cents: 3000 });

  assert.deepEqual(sim.result("order-1"), { receipt: 1 });
  assert.equal(sim.error("order-2"), "over the credit limit");
  assert.deepEqual(sim.state("account-7@hq"), { charges: 1, cents: 3000 });
});

test("an order waits for as long as hq is unreachable", async () => {
  const sim = new Sim(shop);
  await sim.send("order", "order-1", "start", { customer: "account-7", cents: 1250 });
  await sim.advance("30d");

  assert.deepEqual(sim.state("order-1").waiting, ["ask billing@hq charge"]);
});

test("an invalid order charges nothing", async () => {
  const sim = new Sim([shop, hq]);
  await sim.send("order", "order-1", "start", { customer: "account-7", cents: -1 });

  assert.equal(sim.status("order-1"), "failed");
  assert.deepEqual(sim.commands, []);
});
