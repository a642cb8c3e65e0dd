// Interprets the programs of TestGeneratedWorkflows. internal/test/sdktest/generated_program_test.go defines them.
//
// The tools keep their whole state in their logs, which a restore does not change.

import { randomUUID } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Failure, Timeout, Uncertain, currentCall } from "../../../sdk/javascript/index.js";
import { probeCache } from "./lib/probe.mjs";

/** @typedef {import("../../../sdk/javascript/index.js").Workflow} Workflow */
/** @typedef {Record<string, any>} Statement */

const concurrent = readFileSync("concurrent", "utf8") === "true";
const app = new App();
const version = Number(readFileSync(app.watch("version"), "utf8"));

/** @type {(id: string) => string} */
const logPath = (id) => `${id.split("-")[0]}.log`;

/** @type {(event: string, id: string, key: string) => void} */
const log = (event, id, key) => appendFileSync(logPath(id), `${event} ${id} ${key}\n`);

/** @type {(event: string, id: string, key?: string) => number} */
const count = (event, id, key = "") => readFileSync(logPath(id), "utf8").split(`${event} ${id} ${key}`).length - 1;

/** @param {string} name */
function declare(name, { idempotent = false, approve = false } = {}) {
  app.tool(name, { idempotent, approve }, async (/** @type {Statement} */ action) => {
    const { id } = action;
    const { key } = currentCall();
    let outcome = action.outcomes?.[count("begin", id)] ?? "ok";
    const repeated = idempotent && count("act", id, key) > 0;
    if (repeated && outcome === "final") outcome = "error";

    log("begin", id, key);
    await sleep(5);
    if (["ok", "lost"].includes(outcome) && !repeated) log("act", id, key);
    await sleep(5);
    while (action.cancels && !count("release", id)) await sleep(10);
    log(outcome, id, key);

    if (["error", "final"].includes(outcome)) throw new Failure(outcome, { retry: outcome === "error" });
    if (outcome !== "ok") throw new Error(outcome);
  });
}

declare("plain");
declare("idempotent", { idempotent: true });
declare("approved", { approve: true });

app.agent("device").on("command", (state, ctx, /** @type {string} */ id) => {
  if (!count("act", id, `${ctx.input.id}\n`)) log("act", id, ctx.input.id); // a kill can repeat the step
});

/** @type {(ctx: Workflow) => (id: string, milliseconds: number) => Promise<string>} */
const request = (ctx) => async (id, milliseconds) => {
  if (process.env.PROBE !== "record") return id; // the cache modes must give the same replies

  const result = `result:${id}:${process.pid}:${randomUUID()}`;
  log("request", id, result);
  await sleep(milliseconds, null, { signal: ctx.signal });
  log("return", id, result);
  return result;
};

/** @param {unknown} error */
function ignoreTimeout(error) {
  if (!(error instanceof Timeout)) throw error;
}

/** @param {Statement} s */
const args = (s) => ({ action: { ...s, version: s.edited ? version : 0 } });

/** @type {(ctx: Workflow, s: Statement) => void} */
function register(ctx, s) {
  if (s.kind === "call") ctx.with({ retry: s.retry, backoff: "10ms" }).undo(s.tool, args(s));
  else if (s.kind === "send") ctx.undo(ctx.send, "device", "device", "command", s.id);
  else ctx.undo(ctx.publish, "device", s.id);
}

/** @type {(ctx: Workflow, s: Statement) => unknown} */
function perform(ctx, s) {
  /** @type {Statement[]} */
  const body = s.body;
  switch (s.kind) {
    case "call":
      return ctx.with({ retry: s.retry, backoff: "10ms", timeout: s.time }).call(s.tool, args(s));
    case "send":
      return ctx.send("device", "device", "command", s.id);
    case "publish":
      return ctx.publish("device", s.id);
    case "workflow":
      return ctx.ask(s.agent, s.id, "start", body, { timeout: s.time, detach: s.detach });
    case "run":
      return ctx.with({ timeout: s.time }).run(request(ctx), s.id, s.takes).catch(ignoreTimeout);
    case "sequence":
      return sequence(ctx, body);
    case "gather":
      return ctx.gather(...body.map((branch) => execute(ctx, branch)), { failFast: s.fail_fast });
    case "all":
      return Promise.all(body.map((branch) => execute(ctx, branch)));
    case "race":
      return Promise.race(body.map((branch) => execute(ctx, branch)));
    case "select":
      return dispatch(ctx, body, async () => (await ctx.select("open", "close")).data);
    case "receives":
      return dispatch(ctx, body, () => Promise.race([ctx.receive("open"), ctx.receive("close")]));
    case "sleep":
      return ctx.sleep(s.time);
    case "wait":
      return ctx.select("never", "nothing", { timeout: s.time }).catch(ignoreTimeout);
    case "fail":
      throw new Failure("planned failure");
    case "bug":
      throw new Error("planned bug");
  }
}

/** @type {(ctx: Workflow, body: Statement[], next: () => Promise<any>) => Promise<void>} */
async function dispatch(ctx, body, next) {
  for (let i = 0; i < body.length; i++) await execute(ctx, body[await next()]);
}

/** @type {(ctx: Workflow, s: Statement) => Promise<void>} */
async function execute(ctx, s) {
  try {
    if (s.undo_first) register(ctx, s.undo);
    await perform(ctx, s);
    if (s.undo && !s.undo_first) register(ctx, s.undo);
  } catch (error) {
    if (!s.caught || !(error instanceof Failure || error instanceof Uncertain)) throw error;
  }
}

/** @type {(ctx: Workflow, body: Statement[]) => Promise<void>} */
async function sequence(ctx, body) {
  for (const s of body) await execute(ctx, s);
}

app.workflow("attended", { concurrent }, sequence);
app.workflow("unattended", { unattended: true, concurrent }, sequence);

probeCache(version);
app.main(import.meta);
