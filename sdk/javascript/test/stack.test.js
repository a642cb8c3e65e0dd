// Which files are the application's depends on where the SDK is. Errors name them, and the node watches them.

import assert from "node:assert/strict";
import { cpSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

/** Copies a part of the SDK into a new project, and returns the project's directory. */
function install(t, from, to) {
  const project = realpathSync(mkdtempSync(join(tmpdir(), "my project-")));
  t.after(() => rmSync(project, { recursive: true }));
  cpSync(new URL(from, import.meta.url), join(project, to), { recursive: true });
  return project;
}

test("a location is the innermost frame outside the SDK and the installed packages", async (t) => {
  const project = install(t, "..", "postrider");
  const url = (file) => pathToFileURL(join(project, file));
  const { location, synchronousLocation } = await import(url("postrider/lib/base/stack.js"));
  const foreign = ["postrider/index.js", "postrider/lib/workflow/runtime/causes.js", "node_modules/a/a.js"];
  const inner = foreign.map((file) => `    at f (${url(file)}:1:1)\n`).join("");

  for (const folder of [".", "lib", "lib/base", "postrider", "postrider/library", "postrider-shop/lib"]) {
    for (const file of [url(`${folder}/app.js`), join(project, folder, "app.js")]) {
      assert.equal(synchronousLocation({ stack: `${inner}    at f (${file}:7:1)` }), "app.js:7", folder);

      const awaited = { stack: `${inner}    at async ${file}:7:1` };
      assert.deepEqual([location(awaited), synchronousLocation(awaited)], ["app.js:7", undefined]);
    }
  }
});

test("a bundle belongs to the application, unless its directory is named lib", async (t) => {
  for (const folder of [".", "dist", "lib/shop", "lib/base", "lib"]) {
    const project = install(t, "../lib/base/stack.js", `${folder}/app.mjs`);
    const { runningLine } = await import(pathToFileURL(join(project, folder, "app.mjs")));
    assert.equal(runningLine().startsWith("app.mjs:"), folder !== "lib", folder);
  }
});
