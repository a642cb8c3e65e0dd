// The blocks that the failure of another branch of a gather does not cancel.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Failure, Sim } from "../index.js";
import { findBlocks } from "../lib/workflow/runtime/finally.js";
import { shopWith } from "./support.js";

const SOURCES = {
  "try {} finally { f({ a: 1 }); } g();": [" f({ a: 1 }); "],
  "p.finally(() => f()).then(g)": ["() => f()"],
  "async [Symbol.asyncDispose](): Promise<void> { f(); }": [" f(); "],
  "try {} finally { f('}', \"}\", `}${a}`, /[}/]/); /* } */ // }\n}": [" f('}', \"}\", `}${a}`, /[}/]/); /* } */ // }\n"],
  "// finally {\nf('finally {'); g(/'/); try {} finally { a / b; } c / d;": [" a / b; "],
  "nonfinally(f); finally {": [],
};

test("strings, comments and regular expressions hide no block, and show none", () => {
  for (const [source, expected] of Object.entries(SOURCES)) {
    const found = findBlocks(source).map(({ start, end }) => source.slice(start + 1, end));
    assert.deepEqual(found, expected, source);
  }
});

test("a disposer acts after the started call of a cancelled branch", async () => {
  const log = [];
  const app = shopWith((line) => log.push(line));
  app.workflow("flow", async (ctx) => {
    const open = () => ({
      opened: ctx.call("act", { what: "lose open" }),
      async [Symbol.asyncDispose]() {
        await ctx.call("act", { what: "close" });
      },
    });
    const water = async () => {
      {
        await using valve = open();
        await valve.opened;
      }
      await ctx.call("act", { what: "ship" });
    };
    const check = async () => {
      await ctx.sleep("1m");
      throw new Failure("refuse");
    };
    await ctx.gather(water(), check());
  });

  const sim = new Sim(app);
  await sim.send("flow", "r", "start");
  await sim.advance("1m");
  await sim.resolve("act");
  assert.deepEqual(log, ["lose open", "close"]);
  assert.equal(sim.status("r"), "failed");
});
