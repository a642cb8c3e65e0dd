import assert from "node:assert/strict";
import { test } from "node:test";
import { Failure, Sim, Timeout } from "../index.js";
import { describe, restore } from "../lib/values/failure.js";
import { appWith, start } from "./support.js";

class Declined extends Failure {
  get advice() {
    return `call ${this.bank}`;
  }
}
class Stolen extends Declined {
  constructor(bank) {
    super("stolen", { code: "card", data: { last: 42 }, retry: false });
    this.bank = bank;
    this.client = new Map();
  }
}
const steal = () => {
  throw new Stolen("b");
};

test("a class matches although the process has never constructed it", () => {
  class Fresh extends Declined {}
  const error = restore("no", { class: ["Fresh", "Declined"], fields: { bank: "b" } });
  const matches = [Stolen, Timeout, Fresh, Declined, Failure].map((type) => error instanceof type);
  assert.deepEqual([matches, error.advice, error.constructor], [[false, false, true, true, true], "call b", Fresh]);
  assert.ok([null, 1, {}, new Failure("")].every((value) => !(value instanceof Fresh)));
});

test("a description has only what differs from a plain Failure", () => {
  const stolen = {
    class: ["Stolen", "Declined"],
    code: "card",
    data: { last: 42 },
    retry: false,
    fields: { bank: "b" },
  };
  const errors = [
    new Failure("x"),
    new Timeout("x"),
    new Stolen("b"),
    restore("x", stolen),
    restore("x", { class: 1 }),
  ];
  assert.deepEqual(errors.map(describe), [{}, { code: "timeout" }, stolen, stolen, {}]);
});

test("a Failure keeps its class across a run and an ask", async () => {
  const app = appWith((ctx) => ctx.ask("child", "c", "start").catch((e) => [e instanceof Stolen, e.code, e.data]));
  app.workflow("child", (ctx) => ctx.run(steal));
  const sim = new Sim(app);
  await sim.send("w", "r", "start");
  assert.deepEqual(sim.result("r"), [true, "card", { last: 42 }]);
});

test("retry: false ends the retries", async () => {
  const sim = await start((ctx) => ctx.with({ retry: 2 }).run(steal));
  assert.equal(sim.status("r"), "failed");
});
