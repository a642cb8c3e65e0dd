// Unattended agents, and the declarations that their apps need.

import assert from "node:assert/strict";
import { resolve } from "node:path";
import { test } from "node:test";
import { App, Failure, Sim } from "../index.js";
import { FEATURES, programs } from "../lib/host/program.js";
import { step, z } from "./support.js";

const UNATTENDED = { features: [...FEATURES, "unattended"], unattended: true };
const GO = { type: "go", data: null };

function migrate(old) {
  if (old.flow === 13) throw new Error("secret");
}

/** Returns an app whose agent valve gives the input go to handler. */
function valve(handler = () => {}, options = {}) {
  const app = new App();
  app
    .agent("valve", { state: z.object({ flow: z.number().min(0).default(1) }), migrate, unattended: true, ...options })
    .on("go", handler)
    .on("set", z.number(), (state, ctx, flow) => (state.flow = flow));
  return app;
}

const throwing = (error) => () => {
  throw error;
};
const errorWith = (fields) => Object.assign(new Error("secret"), fields);

test("only a transient error is retried", async (t) => {
  const stderr = t.mock.method(process.stderr, "write");
  const cycle = errorWith({});
  cycle.cause = cycle;

  const errors = {
    terminal: [new TypeError("secret"), new Failure("secret"), "secret", cycle, errorWith({ code: "Z_DATA_ERROR" })],
    retryable: [
      errorWith({ code: "SQLITE_BUSY" }),
      errorWith({ name: "TimeoutError" }),
      errorWith({ cause: errorWith({ code: "UND_ERR_CONNECT_TIMEOUT" }) }),
      errorWith({ cause: new AggregateError([errorWith({ code: "ECONNREFUSED" })]) }),
    ],
  };
  for (const code of Object.keys(errors)) {
    for (const thrown of errors[code]) {
      const app = valve(throwing(thrown), { unattended: undefined }); // as with --unattended
      const { error } = await step(app, "valve", { input: GO, ...UNATTENDED });
      assert.equal(error.code, code, error.detail);
      assert.doesNotMatch(error.message, /secret/);
      assert.match(error.detail, /secret/);
    }
  }
  assert.equal(stderr.mock.callCount(), 0);
});

test("no step commits a state that cannot be loaded", async () => {
  const loose = z.looseObject({ flow: z.number().min(0).default(1) });
  const changes = [...[null, NaN, new Date(NaN), -1, 13].map((flow) => ({ flow })), { postrider_journal: 1 }];
  for (const change of changes) {
    const sim = new Sim(valve((state) => Object.assign(state, change), { state: loose }));
    await sim.send("valve", "r", "go");
    await sim.send("valve", "r", "set", 2);
    assert.deepEqual(sim.state("r"), { flow: 2 });
    assert.match(sim.deadLetters[0].error, /^the handler for go left an invalid state\n/);
  }
});

test("a broken deployment uses up no input", async () => {
  for (const state of [{ flow: "x" }, { flow: 13 }, { postrider_journal: 1 }]) {
    for (const type of ["go", "set", "unknown"]) {
      const { error } = await step(valve(), "valve", { state, input: { type, data: null }, ...UNATTENDED });
      assert.equal(error.code, "broken");
    }
  }
});

test("watch takes a path or a URL", () => {
  const app = new App();
  assert.equal(app.watch("missing.toml"), "missing.toml");
  app.watch(new URL("file:///missing/a%20b"));
  assert.deepEqual([...programs.get(app).watched], [resolve("missing.toml"), "/missing/a b"]);
});

test("wrong declarations", () => {
  const app = new App();
  assert.throws(() => app.workflow("w", { unattended: "yes" }, async () => {}), /true or false/);
  assert.throws(() => app.agent("a", { unattended: "no" }), /true or false/);
  assert.throws(() => app.agent("b").on({ connect: false }, () => {}), /must be true/);
  assert.throws(() => app.agent("c").on([{ connect: true }, { connect: true, run: "c" }], () => {}), /two handlers/);
  assert.throws(() => app.watch("."), /a directory/);
  assert.throws(() => app.tool("t", { timeout: "0s" }, () => {}), /must be positive/);
  assert.throws(() => app.tool("t", { timeout: 90 }, () => {}), /needs a unit/);
  for (const concurrency of [0, 1.5, true, "1"]) {
    assert.throws(() => app.tool("t", { concurrency }, () => {}), /at least 1/);
  }
});
