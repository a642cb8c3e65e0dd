import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

const SDK = new URL("../", import.meta.url);

test("npm accepts any version of ai beside the SDK", () => {
  for (const path of ["package.json", "../../package.json"]) {
    assert.equal(JSON.parse(readFileSync(new URL(path, SDK), "utf8")).peerDependencies.ai, "*");
  }
});

for (const version of ["4.0.0", "6.0.0", "8.0.0"]) {
  test(`the adapter refuses ai ${version}`, async (t) => {
    const project = mkdtempSync(join(tmpdir(), "postrider-"));
    t.after(() => rmSync(project, { recursive: true }));
    cpSync(SDK, join(project, "postrider"), { recursive: true });

    // Like version 4, this package has neither ToolLoopAgent nor asSchema.
    const ai = join(project, "node_modules", "ai");
    mkdirSync(ai, { recursive: true });
    writeFileSync(join(ai, "package.json"), JSON.stringify({ version, type: "module", main: "index.js" }));
    writeFileSync(join(ai, "index.js"), "export let AISDKError, generateId;");

    await assert.rejects(import(pathToFileURL(join(project, "postrider", "ai.js")).href), {
      message: `postrider/ai needs version 7 of the package "ai", but ${version} is installed; run npm install ai@7`,
    });
  });
}
