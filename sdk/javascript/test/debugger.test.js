// Drives the real node inspect through an app under Sim.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { on } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

const APP = `import { test } from "node:test";
import { App, Sim } from "${new URL("../index.js", import.meta.url)}";
const app = new App();
const price = app.tool("price", async () => {
  const here = await "tool";
  debugger;
  return 12;
});
app.workflow("order", async (ctx) => {
  let here = "workflow";
  debugger;
  here = await ctx.call(price);
  return here;
});
app.agent("till").on("message", (state, ctx) => {
  const here = "handler";
  debugger;
  ctx.send("order", "o1", "start");
});
test("order", async () => {
  const sim = new Sim(app);
  await sim.send("till", "t");
  const here = sim.status("o1");
  debugger;
});`;

/** Starts Node.js, and returns a function that enters a line and waits for some output. */
function converse(t, args, stream) {
  const child = spawn(process.execPath, args, { env: { ...process.env, NODE_TEST_CONTEXT: undefined } });
  t.after(() => child.kill("SIGKILL"));

  const chunks = on(child[stream], "data", { signal: t.signal });
  return async (line, pattern) => {
    if (line) child.stdin.write(`${line}\n`);
    let output = "";
    while (!pattern.test(output)) output += (await chunks.next()).value;
    return pattern.exec(output)[1];
  };
}

test("it stops everywhere, and passes an await in a replay", { timeout: 120_000 }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "postrider-"));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "app.mjs"), APP);

  // The app starts apart from the debugger, so that it gets a free port.
  const app = converse(t, ["--inspect-brk=127.0.0.1:0", join(directory, "app.mjs")], "stderr");
  const enter = converse(t, ["inspect", await app("", /ws:\/\/(.*)\//)], "stdout");
  await enter("", /break on start.*debug> /is);

  const stops = [];
  for (const command of ["cont", "cont", "next", "next", "cont", "next", "next", "cont"]) {
    await enter(command, /(break|step) in .*debug> /s);
    stops.push(await enter("exec `<<${here}>>`", /<<(\w+)>>.*debug> /s));
  }
  assert.deepEqual(stops, ["handler", "workflow", "workflow", "tool", "workflow", "workflow", "12", "done"]);
});
