import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { posix } from "node:path";
import { test } from "node:test";

const FOLDERS = ["base", "values", "agents", "workflow", "devices", "host", "client", "sim", "adapters"];
const SDK = new URL("../", import.meta.url);

/** Matches import, export, import() and their forms in JSDoc, with a relative path or the package's own name. */
const IMPORT = /\b(?:from|import)[\s(]*["'`]((?:\.|postrider\b)[^"'`]*)/g;

function modules(directory) {
  return readdirSync(new URL(directory, SDK), { withFileTypes: true })
    .flatMap((entry) => (entry.isDirectory() ? modules(`${directory}${entry.name}/`) : directory + entry.name))
    .filter((path) => /\.[cm]?js$/.test(path));
}

const rank = (path) => FOLDERS.findIndex((folder) => path.startsWith(`lib/${folder}/`));

test("only the entry points lie outside the folders", () => {
  const outside = modules("").filter((path) => rank(path) < 0 && !path.startsWith("test/"));
  assert.deepEqual(outside, ["ai.js", "index.js"]);
});

test("a folder imports only the folders before it, also for types", () => {
  for (const path of modules("lib/")) {
    for (const [, specifier] of readFileSync(new URL(path, SDK), "utf8").matchAll(IMPORT)) {
      const target = specifier.startsWith(".") ? posix.join(path, "..", specifier) : specifier;
      if (target === "ai.js" && path.startsWith("lib/adapters/")) continue; // ai.d.ts declares their options

      assert.ok(rank(target) >= 0 && rank(target) <= rank(path), `${path} imports ${target}`);
    }
  }
});
