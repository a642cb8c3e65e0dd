import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { App, Files, Sim } from "../index.js";

const parent = mkdtempSync(join(tmpdir(), "files-"));
after(() => rmSync(parent, { recursive: true }));

const HELLO = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";

test("a file is private, and named by its content and its extension", async () => {
  const folder = join(parent, "new", "folder");
  const files = new Files(folder);
  for (const [name, extension] of [
    ["../a.b.PDF", "pdf"],
    ["a.p/df", "bin"],
    [undefined, "bin"],
  ]) {
    const reference = await files.save(Buffer.from("hello"), name);
    assert.equal(reference, `postrider-file:${HELLO}.${extension}`);
    assert.equal(String(await files.read(new URL(reference))), "hello");
  }

  assert.deepEqual(readdirSync(folder).sort(), [`${HELLO}.bin`, `${HELLO}.pdf`]);
  assert.equal(statSync(join(folder, `${HELLO}.pdf`)).mode & 0o777, 0o600);
});

test("a wrong reference is a final Failure", async () => {
  for (const reference of [`postrider-file:${HELLO}.txt`, `postrider-file:../${HELLO}.pdf`, `${HELLO}.pdf`, null]) {
    await assert.rejects(new Files(parent).read(reference), { code: "file_missing", retry: false });
  }
});

test("a workflow passes only references", async () => {
  const [app, files] = [new App(), new Files(join(parent, "workflow"))];
  app.workflow("recorded", (ctx) => ctx.run(() => files.save(Buffer.from("hello"))));
  app.workflow("direct", (_, reference) => files.read(reference).catch(() => {}));
  app.workflow("status", async (ctx) => ctx.status("x".repeat(17_000)));

  const sim = new Sim(app);
  await sim.send("recorded", "a", "start");
  await assert.rejects(sim.send("direct", "b", "start", sim.result("a")), /in a tool or in ctx.run/);
  await assert.rejects(sim.send("status", "c", "start"), /limit is fixed, so keep large data in a file/);
});
