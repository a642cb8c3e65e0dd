// The app that the tests of reload edit. It logs to the file "log", with its edition.

import { appendFileSync, existsSync, rmSync } from "node:fs";
import { App, Failure } from "../../../sdk/javascript/index.js";

const EDITION = "old";

const app = new App();

/** @param {string} line */
function log(line) {
  appendFileSync("log", `${line} ${EDITION}\n`);
}

/** @param {string} gate */
function hold(gate) {
  log(gate);
  while (!existsSync(gate)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
}

/** @param {string} type */
function only(type) {
  const validate = (/** @type {unknown} */ value) =>
    typeof value === type ? { value } : { issues: [{ message: `expected ${type}` }] };
  return { "~standard": { validate } };
}

const getpid = () => process.pid;
const close = app.tool("close", () => {
  if (existsSync("busy")) {
    rmSync("busy");
    throw new Failure("busy");
  }
  log("close");
});
const drain = app.tool("drain", { approve: true }, () => log("drain"));
const pid = app.tool("pid", () => {
  log("pid");
  return process.pid;
});

app.workflow("water", async (ctx) => {
  ctx.with({ retry: 1, backoff: "10ms" }).undo(close);
  ctx.publish("valve", "OPEN 100");
  await ctx.receive("stop");
});

app.workflow("garden", async (ctx) => {
  ctx.undo(close);
  await ctx.ask("bed", "bed", "start");
});

app.workflow("bed", (ctx) => ctx.receive("never"));

app.workflow("slow", async (ctx) => {
  await ctx.run(log, "first");
  await ctx.run(hold, "gate");
});

app.workflow("where", async (ctx) => {
  await ctx.run(log, "where");
  return [await ctx.run(getpid), await ctx.call(pid)];
});

const tank = app.agent("tank", { state: { level: 0 } });
tank.on("fill", (_, ctx) => {
  log("fill");
  ctx.timer("full", "2h", 5);
  ctx.call(drain);
});
tank.on("full", only("number"), () => log("full"));
tank.on({ result: drain }, () => log("drained"));

app.main();
