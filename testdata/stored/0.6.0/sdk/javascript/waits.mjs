// The app of ../waits.json. Its journals are recorded, so it must never change.

import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
// The tests copy this file to testdata/sdk/javascript.
import { z } from "../../../.ci/js/node_modules/zod/index.js";
import { App, Cancelled, Failure, Timeout, Uncertain, currentCall } from "../../../sdk/javascript/index.js";

/** @import { Validator, Workflow } from "../../../sdk/javascript/index.js" */

const app = new App();
const recording = () => existsSync("recording");

/** @type {Validator<number>} */
const integer = {
  "~standard": { validate: (value) => (Number.isInteger(value) ? { value } : { issues: [{ message: "no integer" }] }) },
};

/** @type {Validator<object>} */
const Parcel = {
  "~standard": { validate: (value) => ({ value: { express: false, label: randomUUID(), ...Object(value) } }) },
};

/**
 * Logs an action. Its name says whether its first attempt fails, loses its answer or outlasts the recording.
 * @param {string} run
 * @param {string} action
 */
async function perform(run, action) {
  appendFileSync("log", `${run} ${action}\n`);
  const lines = readFileSync("log", "utf8").split("\n");
  const first = lines.filter((line) => line === `${run} ${action}`).length === 1;

  if (first && action === "refuse") throw new Failure("refused");
  if (first && action === "lose") throw new Error("no answer");
  while (action === "hang" && recording()) await setTimeout(100);
  return `${action} done`;
}

/** Keeps a journal that would otherwise last for only one step. */
function pauseRecording() {
  if (recording()) throw new Error("paused for the recording");
}

const act = app.tool("act", (action) => perform(currentCall().run, action));
const guarded = app.tool("guarded", { approve: true }, (action) => perform(currentCall().run, action));
app.tool("repeatable", { idempotent: true }, (action) => perform(currentCall().run, action));

/**
 * Declares a workflow that has an effect of each kind before its body, and a call after it.
 * @param {string} name
 * @param {(ctx: Workflow, data: any) => Promise<unknown>} body
 * @param {{ unattended?: boolean, listen?: string }} options
 */
function betweenActions(name, body, options = {}) {
  app.workflow(name, options, async (ctx, data) => {
    await ctx.call(act, "before");
    ctx.undo(act, "undo");
    ctx.emit("begun");
    ctx.publish("door", "open");
    ctx.send("tally", "tally", "add", 1);

    const result = await body(ctx, data ?? undefined);
    await ctx.call(act, "after");
    return result;
  });
}

const retryLater = { retry: 1, backoff: "1h" };

betweenActions("call", (ctx, action) => ctx.with(retryLater).call(act, action));
betweenActions("idempotent", (ctx, action) => ctx.call("repeatable", { action }));
betweenActions("approval", (ctx, timeout) => ctx.with({ timeout }).call(guarded, "pay"));
betweenActions("receive", (ctx, timeout) => ctx.receive("go", { timeout }));

betweenActions("unawaited", async (ctx, ending) => {
  ctx.call(guarded, "pay");
  if (ending === "fail") throw new Failure("gave up");
  return ending === "restart" ? ctx.restart("return") : "returned";
});

betweenActions("sleep", async (ctx, duration) => {
  const began = ctx.now;
  await ctx.sleep(duration ?? new Date(began.getTime() + 3_600_000));
  return began;
});

betweenActions("match", async (ctx) => {
  await ctx.receive("go");
  return [await ctx.receive("n", integer, { match: (n) => n > 1 }), await ctx.receive("n", integer)];
});

betweenActions("ask", async (ctx, timeout) => {
  await ctx.ask("tally", `${ctx.runName}-child`, "add", 1);
  await ctx.receive("go");
  return await ctx.ask("tally", `${ctx.runName}-child`, "add", 2, { timeout, answer: integer });
});

betweenActions("parent", async (ctx) => {
  ctx.undo(guarded, "refund");
  return await ctx.ask("restart", `${ctx.runName}-child`, "start", 0);
});

betweenActions("gather", async (ctx, action) => {
  const branch = async () => [await ctx.receive("go"), await ctx.call(act, "branch")];
  return await ctx.gather(ctx.call(act, action), ctx.call(guarded, "pay"), ctx.sleep("1h"), branch());
});

betweenActions("all", (ctx) => Promise.all([ctx.receive("n"), ctx.call(guarded, "pay"), ctx.sleep("1h")]));
betweenActions("any", (ctx) => Promise.any([ctx.call(act, "refuse"), ctx.receive("go")]));

betweenActions("allSettled", async (ctx) => {
  const outcomes = await Promise.allSettled([ctx.call(act, "refuse"), ctx.receive("go")]);
  return outcomes.map(({ status }) => status);
});

betweenActions("race", async (ctx, duration) => {
  await ctx.receive("go");
  const winner = await Promise.race([ctx.receive("a"), ctx.receive("b"), ctx.sleep(duration)]);
  await ctx.receive("go");
  return [winner, await ctx.receive("b")];
});

betweenActions("raceCall", (ctx) => Promise.race([ctx.call(guarded, "pay"), ctx.receive("go")]));

betweenActions("raceLoop", async (ctx) => {
  await ctx.receive("go");
  for (let i = 0; i < 4; i++) await ctx.call(act, await Promise.race([ctx.receive("a"), ctx.receive("b")]));
});

betweenActions("run", async (ctx, action) => {
  const result = await ctx.with(retryLater).run(perform, ctx.runName, action);
  pauseRecording();
  return result;
});

betweenActions("undo", async (ctx, action) => {
  ctx.undo(ctx.publish, "door", "closed");
  if (action === "backoff") ctx.with(retryLater).undo(act, "refuse");
  else ctx.undo(action === "refund" ? guarded : act, action);
  ctx.undo(ctx.send, "tally", "tally", "add", 100);

  await ctx.receive("go");
  throw new Failure("gave up");
});

betweenActions("dispense", async (ctx, action) => {
  await ctx.call(act, "lose");
  ctx.undo(guarded, "refund");
  if (action === "publish") ctx.publish("goods", "out");
  await ctx.receive("go");
});

betweenActions("restart", async (ctx, total) => {
  const n = await ctx.receive("n", integer);
  return n === 0 ? total : ctx.restart(total + n);
});

app.workflow("restarting", async (ctx, again) => {
  if (again) {
    pauseRecording();
    return await ctx.receive("n");
  }

  await ctx.call(act, "before");
  await ctx.receive("go");
  return ctx.restart(true);
});

// Waits with finished operations of each kind in its journal, and after a true and a false guard.
betweenActions("history", async (ctx) => {
  /** @type {unknown[]} */
  const seen = [ctx.changed("early"), !recording() && ctx.changed("late")];
  seen.push(await ctx.run(() => randomUUID()));
  seen.push(await ctx.with({ retry: 1, backoff: "1ms" }).call(act, "refuse"));
  await ctx.sleep("1ms");

  for (const operation of [
    () => ctx.receive("never", { timeout: "1ms" }),
    () => ctx.with({ timeout: "200ms" }).call(guarded, "expire"),
    () => ctx.call(guarded, "pay"),
    () => ctx.ask("tally", "tally", "add", -1),
  ]) {
    try {
      await operation();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      seen.push(error instanceof Timeout ? "timeout" : "failure");
    }
  }

  await ctx.receive("go");
  return seen;
});

const stamp = app.tool("stamp", { result: Parcel }, async (parcel, at, code, copies = 1) => {
  await perform(currentCall().run, "stamp");
  return { ...parcel, at, code, copies };
});

app.workflow("values", Parcel, async (ctx, parcel) => {
  const stamped = await ctx.call(stamp, parcel, ctx.now, Buffer.from([0, 255]));
  ctx.publish("parcel", stamped);
  return [parcel, stamped, await ctx.receive("go")];
});

class Declined extends Failure {}

const decline = app.tool("decline", async () => {
  await perform(currentCall().run, "decline");
  throw new Declined("stolen card", { code: "stolen", data: { last4: "4242" }, retry: false });
});

const Reading = z.object({ liters: z.int(), unit: z.string().default("l"), id: z.string().default(randomUUID) });
const Price = z.object({ amount: z.number().transform((euros) => euros * 100), sizes: z.set(z.bigint()) });
const quote = app.tool("quote", { params: [Price], result: Price }, (price) => price);

// Waits with what JSON leaves out in its journal: a form, its own name, a converted result and the class of a failure.
app.workflow("notes", Reading, async (ctx, reading) => {
  const price = await ctx.call(quote, { amount: 2, sizes: new Set([1n]) });
  ctx.undo(act, "undo");
  ctx.status({ liters: reading.liters });

  try {
    return await ctx.with({ retry: 1 }).call(decline);
  } catch (error) {
    if (!(error instanceof Declined)) throw error;
    await ctx.receive("go");
    const again = await ctx.call(requote, price);
    return [ctx.originalName, reading, again.amount, price.sizes.has(1n), error.code, error.data];
  }
});

betweenActions("select", async (ctx, timeout) => {
  const first = await ctx.select("a", "b");
  const second = await ctx.select("b", "a", { timeout });
  return [first.type, first.data, second.type, second.data];
});

betweenActions("raceStarted", (ctx) => Promise.race([ctx.call(act, "lose"), ctx.receive("go")]));

// The losing branch still waits for "b", but a later receive gets that input first.
betweenActions("raceBranch", async (ctx) => {
  const winner = await Promise.race([ctx.receive("a"), ctx.receive("b").then((data) => data)]);
  return [winner, await ctx.receive("b"), await ctx.receive("go")];
});

// Messages from devices, and runs that start by themselves

betweenActions(
  "message",
  (ctx, timeout) => ctx.message(`meters/${ctx.runName}`, integer, { timeout, match: (n) => n > 1 }),
  { listen: "meters/#" },
);

// Takes a message with two waits, one in each encoding, and one before it is awaited.
betweenActions(
  "payloads",
  async (ctx) => {
    const both = await ctx.gather(ctx.message("sensors/json", Reading), ctx.message("sensors/+", { withTopic: true }));
    const texts = [await ctx.message("sensors/number", z.string()), await ctx.message("sensors/text")];
    const raw = await ctx.message("sensors/bytes");

    const early = ctx.message("sensors/early");
    await ctx.receive("go");
    return [both, texts, raw.toString("hex"), await early];
  },
  { listen: "sensors/#" },
);

// The message that ends its wait must not start another run.
app.workflow("tap", { topic: "taps/+", overlap: false, listen: "taps/+" }, Reading, async (ctx, reading) => {
  ctx.publish("seen", [ctx.topic, reading, ctx.late]);
  return [ctx.topic, reading, await ctx.message(ctx.topic)];
});

app.workflow("bell", { topic: "bells/+", overlap: true }, integer, async (ctx, rings) => {
  if (rings > 1) ctx.restart(rings - 1);
  return [ctx.topic, rings, await ctx.receive("go")];
});

app.workflow("button", { topic: "buttons/+", overlap: false }, z.string(), async (ctx, text) => {
  pauseRecording();
  return [ctx.topic, await ctx.call(act, text)];
});

// Later ticks would make the number of runs depend on the duration of the test.
const schedule = recording() ? ["@every 1s"] : [];

app.workflow("ticked", { schedule }, async (ctx, tick) => {
  ctx.publish("seen", [tick, ctx.late]);
  return [tick.schedule, await ctx.receive("go")];
});

app.workflow("ticking", { schedule }, async (ctx, tick) => {
  pauseRecording();
  return tick.schedule;
});

// Children, unattended workflows and aborts

/** @type {typeof betweenActions} */
const unattended = (name, body) => betweenActions(name, body, { unattended: true });

// Its child needs an approval to finish its undo list.
betweenActions("guardian", async (ctx, kind) => {
  ctx.undo(guarded, "refund");
  const options = { timeout: kind === "timeout" ? "5s" : undefined, detach: kind === "detach" };
  try {
    return await ctx.ask("undo", `${ctx.runName}-child`, "start", "refund", options);
  } catch (error) {
    if (!(error instanceof Timeout)) throw error;
    return await ctx.receive("go");
  }
});

unattended("alone", async (ctx, kind) => {
  ctx.undo(guarded, "refund");
  if (kind === "child") return await ctx.ask("undo", `${ctx.runName}-child`, "start", "refund");
  if (kind === "undo") {
    ctx.undo(act, "refuse");
    ctx.undo(act, "lose");
    throw new Failure("gave up");
  }

  try {
    return await ctx.call(act, kind);
  } catch (error) {
    if (error instanceof Uncertain) await ctx.receive("go");
    throw error;
  }
});

unattended("abort", async (ctx, kind) => {
  ctx.undo(ctx.publish, "door", "closed");
  ctx.undo(ctx.send, "tally", "tally", "add", 100);
  ctx.undo(guarded, "refund");
  if (kind === "child") ctx.ask("undo", `${ctx.runName}-child`, "start", "refund");

  await ctx.receive("go", { timeout: "1000h" });
  if (kind === "result") await ctx.call(act, "pay");
  if (kind === "refused") {
    ctx.emit("large", "x".repeat(300_000));
    await ctx.receive("never");
  }
  throw new RangeError("a bug");
});

betweenActions("buggy", async (ctx) => {
  ctx.undo(guarded, "refund");
  ctx.call(act, "lose");
  try {
    await ctx.receive("never");
  } catch {
    throw new RangeError("a bug");
  }
});

// Failed gathers. The input "fail" decides when a branch fails, so that no call races with the failure.

/** @param {Workflow} ctx */
async function failingBranch(ctx) {
  await ctx.receive("fail");
  return await ctx.call(act, "refuse");
}

/** @param {Workflow} ctx */
async function actingBranch(ctx) {
  await ctx.call(act, "lose");
  return await ctx.call(act, "branch");
}

betweenActions("doomed", async (ctx, kind) => {
  // The step of the failure also tries out the interruption, but only the next step may pause.
  let failedAt = ctx.now;
  const failing = () => failingBranch(ctx).finally(() => (failedAt = ctx.now));

  async function waitingBranch() {
    try {
      await ctx.sleep("1000h");
    } catch (error) {
      if (error instanceof Cancelled && kind === "pause" && ctx.now > failedAt) pauseRecording();
      throw error;
    }
  }

  ctx.undo(guarded, "refund");
  const payment = ctx.call(guarded, "pay");
  const other = kind === "child" ? ctx.ask("undo", `${ctx.runName}-child`, "start", "refund") : actingBranch(ctx);
  try {
    return await ctx.gather(payment, other, failing(), waitingBranch());
  } catch (error) {
    if (error instanceof Failure) await ctx.call(guarded, "notify");
    throw error;
  }
});

betweenActions("recovering", async (ctx) => {
  try {
    return await ctx.gather(failingBranch(ctx), ctx.call(guarded, "pay"), ctx.sleep("1h"));
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return "recovered";
  }
});

// It has acted and has no undo list, so the other branches continue.
app.workflow("continuing", async (ctx) => {
  await ctx.call(act, "before");
  return await ctx.gather(ctx.call(guarded, "pay"), ctx.sleep("1h"), failingBranch(ctx), actingBranch(ctx));
});

betweenActions("allFailing", (ctx) => Promise.all([failingBranch(ctx), actingBranch(ctx), ctx.call(guarded, "pay")]));

app
  .agent("siren", { state: z.object({ levels: z.map(z.int(), z.number()).default(new Map()) }), unattended: true })
  .on({ topic: "sirens/+", run: "handler-{1}" }, z.number(), (state, ctx, level) => {
    state.levels.set(state.levels.size, level);
    if (level) ctx.with({ parallel: true }).call(guarded, "sound");
  })
  .on({ result: guarded }, (state, ctx, outcome) => {
    ctx.emit("sounded", [outcome.result, [...state.levels]]);
    ctx.done();
  });

app
  .agent("tally", { state: { total: 0 } })
  .on("add", integer, (state, ctx, n) => {
    if (n < 0) throw new Failure("negative");
    return (state.total += n);
  })
  .on("start", (state, ctx) => {
    state.total = 1;
    ctx.timer("add", "1h", 10);
    ctx.call(guarded, "pay");
  })
  .on({ result: guarded }, (state, ctx, outcome) => {
    ctx.emit("paid", outcome.result);
    ctx.done();
  });

// The upgrade step of 0.7.0: a converted value goes to a tool without the transform.
const Converted = Price.extend({ amount: z.number() });
const requote = app.tool("requote", { params: [Converted], result: Converted }, (price) => price);

app.main(import.meta);
