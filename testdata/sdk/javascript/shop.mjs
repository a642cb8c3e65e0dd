// The app of ../scenarios.json and the stored journals. It must do exactly what its Python twin does.

import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { App, Failure, Timeout } from "../../../sdk/javascript/index.js";

/** @import { Validator } from "../../../sdk/javascript/index.js" */

// These two functions stand in for a library such as zod, so that the app runs without installing anything.

/**
 * @param {string} name
 * @param {(value: unknown) => boolean} accepts
 * @returns {Validator}
 */
function scalar(name, accepts) {
  return {
    "~standard": { validate: (value) => (accepts(value) ? { value } : { issues: [{ message: `expected ${name}` }] }) },
  };
}

/**
 * @param {Record<string, Validator>} fields
 * @returns {Validator}
 */
function object(fields) {
  /** @param {any} input */
  function validate(input) {
    for (const [key, field] of Object.entries(fields)) {
      if (input?.[key] === undefined) return { issues: [{ message: "is missing", path: [key] }] };
      const { issues } = Object(field["~standard"].validate(input?.[key]));
      if (issues) return { issues: [{ message: issues[0].message, path: [key] }] };
    }
    return { value: Object.fromEntries(Object.keys(fields).map((key) => [key, input[key]])) };
  }
  return { "~standard": { validate } };
}

const string = scalar("string", (value) => typeof value === "string");
const boolean = scalar("boolean", (value) => typeof value === "boolean");
const number = scalar("number", (value) => typeof value === "number");
const integer = scalar("integer", (value) => typeof value === "bigint" || Number.isInteger(value));

/** @type {Validator<{ id: string, customer: string, cents: number }>} */
const Order = object({ id: string, customer: string, cents: integer });
const Decision = object({ ok: boolean });
const Motion = object({ occupancy: boolean });

/**
 * Version 2 inserts a call into the order without a guard, and version 3 with one. Both fix the workflow buggy.
 * @param {number} version
 * @param {(line: string) => number} log Logs that a tool or a function has run, and returns how often it has by now.
 */
export function build(version, log) {
  const app = new App();

  /**
   * An order whose ID has "refuse-TOOL" or "lose-TOOL" fails in that tool, and with "-once" only the first time.
   * @param {string} tool
   * @param {{ id: string }} o
   */
  function act(tool, o) {
    const first = log(`${tool} ${o.id}`) === 1;
    if (!first && o.id.includes(`-${tool}-once`)) return;
    if (o.id.includes(`refuse-${tool}`)) throw new Failure(`${tool} refused`);
    if (o.id.includes(`lose-${tool}`)) throw new Error("read timed out");
  }

  /** @param {string} name */
  function declare(name, options = {}) {
    return app.tool(name, { params: [Order], ...options }, (o) => {
      act(name, o);
      return `${name} done`;
    });
  }

  const names = ["reserve", "release", "refund", "ship", "notify", "fraud"];
  const [reserve, release, refund, ship, notify, fraud] = names.map((name) => declare(name));
  const stock = declare("stock", { idempotent: true });
  const payout = declare("payout", { approve: true });

  const price = app.tool("price", { params: [Order] }, async (o) => {
    if (o.id.includes("refuse-price")) await awaitLines(`stock ${o.id}`, `fraud ${o.id}`);
    act("price", o);
    return o.cents;
  });

  const charge = app.tool("charge", { params: [Order, integer] }, (o, cents) => {
    act("charge", o);
    return `charged ${cents}`;
  });

  const echo = app.tool("echo", (value) => {
    log("echo");
    return value;
  });

  app.workflow("order", Order, async (ctx, o) => {
    const [cents] = await ctx.gather(ctx.call(price, o), ctx.call(stock, o), ctx.call(fraud, o));
    if (!(await ctx.ask("credit", o.customer, "check", cents, { timeout: "1h" }))) throw new Failure("no credit");
    await ctx.call(reserve, o);
    ctx.undo(release, o);
    if (version === 2 || (version === 3 && ctx.changed("notify"))) await ctx.call(notify, o);
    await ctx.call(charge, o, cents);
    ctx.undo(refund, o);
    if (!(await ctx.receive("decision", Decision, { timeout: "1d" })).ok) throw new Failure("refused");
    return await ctx.call(ship, o);
  });

  app.workflow("parent", Order, async (ctx, o) => ({ child: await ctx.ask("pay", `${o.id}-child`, "start", o) }));

  app.workflow("pay", Order, async (ctx, o) => {
    await ctx.call(reserve, o);
    ctx.undo(release, o);
    return await ctx.with({ timeout: o.id.includes("hurry") ? "200ms" : undefined }).call(payout, o);
  });

  app.workflow("persist", Order, async (ctx, o) => await ctx.with({ retry: 2, backoff: "50ms" }).call(ship, o));

  app.workflow("forget", Order, async (ctx, o) => {
    ctx.call(notify, o);
    return "sent";
  });

  app.workflow("valve", string, async (ctx, duration) => {
    ctx.publish("valve/set", "open");
    try {
      await ctx.sleep(duration);
    } finally {
      ctx.publish("valve/set", "closed");
    }
  });

  app.workflow("rent", Order, async (ctx, o) => {
    ctx.undo(ctx.send, "credit", o.customer, "return", o.cents);
    await ctx.ask("credit", o.customer, "check", o.cents, { timeout: "1h" });
    await ctx.call(reserve, o);
    ctx.undo(release, o);
    const lock = { state: "open" };
    ctx.publish("locker/set", lock);
    lock.state = "closed";
    ctx.undo(ctx.publish, "locker/set", lock, { expiresIn: "1h" });
    lock.state = "changed too late";
    if (!(await ctx.receive("decision"))) throw new Failure("refused");
  });

  app.workflow("impatient", async (ctx) => {
    try {
      await ctx.receive("decision", { timeout: "100ms" });
    } catch (error) {
      if (error instanceof Timeout) return error.message;
      throw error;
    }
    return "decided";
  });

  app.workflow("branches", Order, async (ctx, o) => {
    /** @param {string} name */
    async function branch(name) {
      try {
        await ctx.receive(name);
      } finally {
        ctx.emit("left", name);
      }
    }

    await ctx.call(reserve, o);
    ctx.undo(release, o);
    await ctx.gather(branch("a"), branch("b"));
  });

  app.workflow("quiz", async (ctx) => {
    await ctx.receive("go");
    return (await ctx.receive("answer", { match: (answer) => answer.question === 2 })).text;
  });

  app.workflow("late", async (ctx) => {
    await ctx.receive("go");
    return (await ctx.receive("decision", Decision)).ok;
  });

  app.workflow("buggy", Order, async (ctx, o) => {
    await ctx.call(reserve, o);
    ctx.undo(release, o);
    const reading = await ctx.receive("reading");
    if (version === 1) throw new TypeError("celsius");
    return Math.trunc(reading.degrees);
  });

  app.workflow("draw", async (ctx) => {
    const number = (/** @type {string} */ name) => log(`draw ${name}`);

    const numbers = [await ctx.run(number, "a"), await ctx.run(number, "a")];
    await ctx.receive("go");
    return [...numbers, await ctx.run(number, "a")];
  });

  app.workflow("total", integer, async (ctx, sum) => {
    await ctx.receive("go");
    const n = await ctx.receive("add", integer);
    return n === 0 ? sum : ctx.restart(sum + n);
  });

  app.workflow("mirror", async (ctx, value) => {
    const copy = await ctx.call(echo, value);
    await ctx.receive("go");
    return [value, copy];
  });

  app
    .agent("credit", { state: { used: 0 }, pure: true })
    .on("check", integer, (state, ctx, cents) => {
      state.used += cents;
      if (cents < 0) throw new Failure("negative amount");
      return state.used <= 5000;
    })
    .on("return", integer, (state, ctx, cents) => {
      state.used -= cents;
    });

  app
    .agent("light", { state: { visits: 0, rooms: /** @type {string[]} */ ([]) }, pure: true })
    .on(["hall/motion/+", "hall/+/east"], Motion, (state, ctx, m) => {
      if (!m.occupancy) return;
      state.visits++;
      state.rooms.push(ctx.topic);
      ctx.publish("hall/lamp/set", { state: "ON" }, { expiresIn: "30s" });
      ctx.timer("off", "1h");
    })
    .on("hurry", (state, ctx) => ctx.timer("off", "100ms"))
    .on("off", (state, ctx) => ctx.publish("hall/lamp/set", { state: "OFF" }));

  app
    .agent("meter", { state: { last: 0 } })
    .on({ topic: "meters/+/watts", run: "meter-{1}" }, number, (state, ctx, watts) => {
      state.last = watts;
    })
    .on("report", (state, ctx) => ctx.call(echo, state.last))
    .on({ result: echo }, (state, ctx, outcome) => {
      ctx.emit("reported", outcome.result);
      ctx.done();
    });

  return app;
}

/**
 * On a node, waits for the other calls of a gather. An earlier failure would withdraw them.
 * @param {string[]} lines
 */
async function awaitLines(...lines) {
  const path = directory && join(directory, "log");
  while (path && !(existsSync(path) && lines.every((line) => readFileSync(path, "utf8").includes(line)))) {
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** @param {string} path */
function fileLog(path) {
  return (/** @type {string} */ line) => {
    appendFileSync(path, `${line}\n`);
    return readFileSync(path, "utf8")
      .split("\n")
      .filter((logged) => logged === line).length;
  };
}

const directory = process.env.SHOP_DIR;
if (directory) {
  build(Number(readFileSync(join(directory, "version"), "utf8")), fileLog(join(directory, "log"))).main(import.meta);
}
