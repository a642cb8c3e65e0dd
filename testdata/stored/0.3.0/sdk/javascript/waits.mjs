// The app of ../waits.json. Its journals are recorded, so it must never change.

import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
// The tests copy this file to testdata/sdk/javascript.
import { App, Failure, Timeout, currentCall } from "../../../sdk/javascript/index.js";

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
 */
function betweenActions(name, body) {
  app.workflow(name, async (ctx, data) => {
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

app.main(import.meta);
