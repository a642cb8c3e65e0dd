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
    .on("set", z.number(), (state, ctx, flow) => (state.flow = flow))
    .on({ result: "act" }, (state, ctx, { status }) => ctx.emit(status));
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
  assert.equal((await step(new App(), "valve", { input: GO, ...UNATTENDED })).error.code, "broken");
  assert.equal((await step(new App(), "valve", { input: GO })).error.code, "pause");
});

test("a broken run continues with the next deployment", async () => {
  const sim = new Sim(valve());
  await sim.send("valve", "r", "set", 2);
  sim.deploy(valve(undefined, { state: { flow: "" } }));
  await assert.rejects(sim.send("valve", "r", "set", 3), /waits for other code/);

  sim.deploy(valve());
  await sim.settle();
  assert.deepEqual([sim.state("r"), sim.deadLetters], [{ flow: 3 }, []]);
});

test("the declaration applies to earlier failures", async () => {
  const handler = (state, ctx, data) => ctx.call("act", data.n);
  const sim = new Sim(valve(handler, { unattended: false }), { act: (n) => 1 / n });
  await sim.send("valve", "r", "go", { n: 0 });
  await assert.rejects(sim.send("valve", "r", "go"), /is paused/);

  sim.deploy(valve(handler));
  await sim.settle();
  assert.deepEqual([sim.events.map(({ type }) => type), sim.deadLetters.length], [["uncertain"], 1]);
});

test("exhausted retries leave a dead letter", async () => {
  const sim = new Sim(valve(throwing(errorWith({ code: "EIO" }))));
  await sim.send("valve", "r", "go");
  assert.deepEqual([sim.status("r"), sim.deadLetters.length], ["idle", 1]);
});

test("later calls follow an uncertain result, and a parallel call passes an approval", async () => {
  const app = valve((state, ctx) => {
    ctx.call("act", 0);
    ctx.call("unhandled");
    ctx.call("act", 1);
    ctx.call("gated");
    ctx.call("act", 0);
    ctx.with({ parallel: true }).call("act", 1);
  });
  app.tool("gated", { approve: true }, () => {});

  const sim = new Sim(app, { act: (n) => 1 / n });
  await sim.send("valve", "r", "go");
  assert.deepEqual([sim.events.map(({ type }) => type), sim.uncertain], [["uncertain", "ok", "ok"], []]);
});

test("each run gets one connect input, before time passes", async () => {
  const app = new App();
  app
    .agent("lamp")
    .on({ connect: true, run: "*" }, (state, ctx) => ctx.emit("restored"))
    .on({ connect: true }, (state, ctx) => ctx.emit(`announced at ${ctx.now.getUTCHours()}`))
    .on("go", (state, ctx, end) => end && ctx.done());

  const sim = new Sim(app);
  await sim.advance("1h");
  await sim.send("lamp", "hall", "go", false);
  await sim.send("lamp", "ended", "go", true);
  await sim.reconnect();

  const events = sim.events.map(({ run, type }) => `${run} ${type}`);
  assert.deepEqual([events, sim.deadLetters], [["lamp announced at 0", "lamp announced at 1", "hall restored"], []]);
});

test("a connect input without a handler does nothing", async () => {
  const input = { type: "mqtt.connected", source: "connect", data: {} };
  assert.deepEqual(Object.keys(await step(valve(undefined, { unattended: false }), "valve", { input })), ["id"]);
});

test("an older node is refused", async () => {
  const app = valve();
  app.tool("act", { concurrency: 2 }, () => {});
  app.agent("lamp").on({ connect: true }, () => {});
  assert.match((await step(app, "valve", { input: GO })).error.message, /0\.4\.0 .* unattended, connect, concurrency$/);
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
  for (const concurrency of [0, 1.5, true, "1"]) {
    assert.throws(() => app.tool("t", { concurrency }, () => {}), /at least 1/);
  }
});

test("a timer without a delay is still a timer", async () => {
  const app = valve((state, ctx) => ctx.timer("go", "0"));
  const { commands } = await step(app, "valve", { input: GO, ...UNATTENDED });
  assert.equal(commands[0].in, "1ms");
});
