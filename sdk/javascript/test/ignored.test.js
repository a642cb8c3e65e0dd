// Code takes effect, or a warning says why not.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { App, Failure, Sim } from "../index.js";
import { warningsOf, z } from "./support.js";

test("declarations that cannot take effect are named with their line", (t) => {
  const warnings = warningsOf(t);
  const [f, g] = [() => {}, () => {}];
  const handler = (source) => (app, a) => a.on("x", new Function(`return ${source}`)());
  const shared = new (class Cart {})();

  for (const [declare, want] of [
    [handler("(state) => { state = { n: 1 }; }"), /assigns to its parameter state/],
    [handler("({ n }) => { n++; }"), /assigns to its parameter n/],
    [handler("({ n: count }) => { count += 2; }"), /assigns to its parameter count/],
    [handler("(state, ctx) => { state.state = state === 1 || state >= 2; [].map(state => 1); ++state.n; }")],
    [handler("(s) => { for (let s = 0; s < 1; s++); }")],
    [handler("({ items }) => items.push(1)")],
    [handler("function* () {}"), /generator/],
    [(app) => app.tool("t", async function* () {}), /generator/],
    [(app) => app.workflow("w", function* () {}), /generator/],
    [(app) => app.tool("t", {}, f, { approve: true }), /tool t ignores/],
    [(app) => app.agent("b", {}, { x: f }), /agent b ignores/],
    [(app, a) => a.on("x/y", z.any(), f, { latest: true }), /ignores/],
    [(app, a) => a.on([], f), /no trigger/],
    [(app, a) => a.on("#", f), /topic: "#"/],
    [(app, a) => a.on("0 22 * * *", f), /schedule:/],
    [(app, a) => a.on("x/#", f).on("x/+/z", g), /x\/\+\/z.*x\/#/],
    [(app, a) => a.on("x/+", f).on("x/#", g)],
    [(app, a) => a.on("x/+", f).on({ topic: "x/y", retained: true }, g)],
    [(app, a) => a.on(["x/+", "x/y"], f)],
    [
      (app) =>
        app.agent("b", {
          state: {
            get n() {
              return 1;
            },
          },
        }),
      /state.n.*getter/,
    ],
    [(app) => app.agent("b", { state: z.object({ c: z.any().default(shared) }) }), /state.c.*share/],
  ]) {
    const app = new App();
    declare(app, app.agent("a").on("go", f))?.on?.("stop", f);
    new Sim(app);
    const text = warnings();
    assert.match(text, want ?? /^$/);
    if (want) assert.match(text, /^warning: ignored.test.js:\d+: .*; /);
  }
});

test("a step warns of what it ignores", async (t) => {
  const warnings = warningsOf(t);
  for (const [handler, want = /^$/, asked = false] of [
    [(state) => ({ ...state, n: 1 }), /returns an object with state.n/],
    [() => ({ n: 1 }), /returns an object with state.n/],
    [(state) => ({ ...state, n: 1 }), /returns an object with state.n/, true],
    [() => ({ n: 1 }), undefined, true],
    [(state) => (state.n++, { ...state })],
    [(state) => (state.last = { n: 5 })],
    [(state, ctx) => ctx.done("result"), /ctx.done ignores/],
    [(state, ctx) => ctx.timer("t", "1s", null, { repeat: true }), /ctx.timer ignores/],
    [() => assert.fail(new Failure("", { retryable: false })), /Failure ignores the option retryable/, true],
    [(state, ctx) => ctx.call("price"), /result validator of price/],
  ]) {
    const app = new App();
    app.tool("price", { result: z.int().max(1) }, () => 2);
    app
      .agent("a", { state: { n: 0, last: null } })
      .on("start", handler)
      .on({ result: "price" }, () => {});
    app.workflow("w", (ctx) => ctx.ask("a", "a", "start"));
    await new Sim(app).send(asked ? "w" : "a", "r", "start");
    assert.match(warnings(), want, String(handler));
  }
});

test("runs do not share the defaults of an input", async () => {
  const [app, sizes] = [new App(), []];
  const Data = z.object({ cart: z.any().default({ items: [] }) });
  app.agent("a").on("go", Data, (state, ctx, { cart }) => void sizes.push(cart.items.push(1)));

  const sim = new Sim(app);
  for (const run of ["r", "s"]) await sim.send("a", run, "go", {});
  assert.deepEqual(sizes, [1, 1]);
});

test("a process reports a second App and late declarations", () => {
  const source = `
    import { App } from ${JSON.stringify(new URL("../index.js", import.meta.url))};
    const [app, other] = [new App(), new App()];
    other.tool("lost", () => {});
    app.main();
    other.main();
    app.tool("early", () => void app.tool("late", () => {}));`;
  const requests = [{ method: "initialize" }, { method: "tools/call", params: { name: "early" } }];
  const input = requests.map((request, id) => JSON.stringify({ jsonrpc: "2.0", id, ...request })).join("\n");

  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", source], {
    input,
    encoding: "utf8",
  });
  const [reply, ...rest] = stdout.trimEnd().split("\n");
  assert.equal(rest.length, 1);
  assert.match(JSON.parse(reply).result._meta["postrider/app"].warnings.join(), /App is not served.*lost/);
  assert.match(stderr, /^warning: .*late is declared after/);
});
