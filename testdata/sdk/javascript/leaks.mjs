// An unattended app whose tool and handler run out of descriptors or memory.

import { appendFileSync, openSync } from "node:fs";
import { App, Failure } from "../../../sdk/javascript/index.js";

const app = new App();
let hasMemory = true;

/**
 * Hides the system's error, as many drivers do.
 * @param {string} how
 */
function drive(how) {
  hasMemory &&= how !== "memory" && how !== "threads"; // a driver has no threads here
  if (!hasMemory) new ArrayBuffer(2 ** 52);

  try {
    while (how === "descriptors") openSync("/dev/null", "r");
    appendFileSync("log", `${how}\n`);
  } catch {
    throw new Failure("the port is unavailable");
  }
}

const port = app.tool("port", drive);

app
  .agent("valve", { state: { results: "" }, unattended: true })
  .on("call", (state, ctx, how) => ctx.call(port, how))
  .on({ result: port }, (state, ctx, { status }) => (state.results += `${status} `))
  .on("step", (state, ctx, how) => {
    drive(how);
    state.results += "ok ";
  });

app.main(import.meta);
