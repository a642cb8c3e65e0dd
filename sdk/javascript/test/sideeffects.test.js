import assert from "node:assert/strict";
import { execFile, execSync } from "node:child_process";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { test } from "node:test";
import { Sim } from "../index.js";
import { Shop, appWith, assertPaused, lineOf, start, step } from "./support.js";

test("the network and processes are reported once, with their line", async (t) => {
  const server = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => (server.close(), server.closeAllConnections()));
  const url = `http://127.0.0.1:${server.address().port}`;
  const logged = [];
  t.mock.method(process.stderr, "write", (text) => logged.push(String(text)));

  const effects = {
    sync: () => execSync("true"), // sync
    spawn: () => execFile("true"), // spawn
    http: () => get(url, (response) => response.resume()).on("error", () => {}), // http
  };
  for (const [marker, effect] of Object.entries(effects)) {
    const flow = async (ctx) => {
      await ctx.run(() => void execSync("true"));
      for (;;) await (effect(), ctx.receive("go"));
    };
    const shop = await Shop.start(flow);
    await shop.sim.send("flow", "r", "go");

    const line = lineOf(import.meta, marker);
    const warnings = () => logged.filter((text) => text.startsWith(`workflow.side_effect: ${line} `)).length;
    assert.deepEqual([shop.events("side_effect").map((event) => event.line), warnings()], [[line], 1]);
    await step(shop.build(flow), "flow", { state: shop.sim.state("r"), replay: "check" });
    assert.equal(warnings(), 2);
  }
});

test("neither ctx.run nor a handler can swallow a misuse", async () => {
  const swallow = (body) => assert.throws(body);
  assertPaused(await start((ctx, _, { act }) => ctx.run(() => swallow(act))), "act is a tool");
  assertPaused(await start((ctx) => ctx.run(() => swallow(() => ctx.publish("a", 1)))), "Error at");

  const app = appWith(async () => {});
  const tool = app.tool("tool", () => {});
  app.agent("a").on("go", () => swallow(tool));
  await assert.rejects(new Sim(app).send("a", "r", "go"), /tool is a tool/);
});
