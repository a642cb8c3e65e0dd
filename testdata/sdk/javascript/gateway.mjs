// An unattended app. Its functions log to the file "log", and some wait for the file "gate".

import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App } from "../../../sdk/javascript/index.js";

const app = new App();
const log = (/** @type {string} */ line) => appendFileSync("log", `${line}\n`);
const settings = app.watch("settings");
const TARGET = existsSync(settings) ? readFileSync(settings, "utf8") : "17";

const port = app.tool("port", { concurrency: 1 }, async (/** @type {string} */ how) => {
  log(how);
  if (how === "lose") throw new Error("timed out");
  if (how === "hang") {
    while (!existsSync("gate")) await sleep(10);
    log("late");
  }
});

const siren = app.tool("siren", () => log("siren"));

app
  .agent("valve", { state: { flow: 0, results: "", targets: "", connects: 0 }, unattended: true })
  .on("report", (state, ctx, report) => {
    log("report");
    state.flow = report.meter.flow;
  })
  .on("act", (state, ctx, how) => ctx.call(port, how))
  .on({ result: port }, (state, ctx, { status }) => (state.results += `${status} `))
  .on("alarm", (state, ctx) => ctx.with({ parallel: true }).call(siren))
  .on("target", (state) => (state.targets += `${TARGET} `))
  .on("occupy", () => {
    log("occupied");
    while (!existsSync("gate")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  })
  .on({ connect: true, run: "*" }, (state) => state.connects++);

app
  .agent("room", { state: { seen: "" } })
  .on({ topic: "room/button", run: "r", retained: false, maxAge: "1h" }, (state) => (state.seen += "press "))
  .on({ topic: "room/+", run: "r", retained: true, latest: true }, (state, ctx, value) => (state.seen += `${value} `));

app.main(import.meta);
