// How a Sim reaches the binary's rules of devices, and what it adds to them.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { App, Sim } from "../index.js";
import { Binary, findBinary } from "../lib/sim/binary.js";
import { Site } from "./site.js";
import { step } from "./support.js";

const SDK = fileURLToPath(new URL("../", import.meta.url));
const TOPICS = { command: "d/{}/set", report: "d/{}", rest: "OFF" };

const FIRST_COMMAND = `
  async function firstCommand() {
    const app = new App();
    app.devices("d", ["2"], ${JSON.stringify(TOPICS)});
    const sim = new Sim(app);
    await sim.settle();
    console.log(sim.messages[0].payload);
  }`;

function directoryOf(t) {
  const directory = mkdtempSync(join(tmpdir(), "postrider-"));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

function writeScript(path, body) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `#!/bin/sh\n${body}\n`, { mode: 0o755 });
}

/** Runs a program whose PATH is one directory. It must end by itself. */
function run(directory, body = "await firstCommand();", sdk = SDK) {
  const source = `import { App, Sim } from ${JSON.stringify(join(sdk, "index.js"))}; ${FIRST_COMMAND} ${body}`;
  const options = { cwd: directory, env: { PATH: directory }, encoding: "utf8", timeout: 60_000 };
  const { error, stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", source], options);
  assert.ifError(error);
  return stdout + stderr;
}

function simWith(options) {
  const app = new App();
  app.devices("d", ["2"], { ...TOPICS, ...options });
  return new Sim(app);
}

async function siteAfter(...lines) {
  const site = new Site({});
  for (const line of ["boot", "report OFF"]) await site.act(line);
  site.commands();

  for (const line of lines) await site.act(line);
  return site;
}

test("only a Sim with devices needs the binary", (t) => {
  const directory = directoryOf(t);
  assert.equal(run(directory, 'await new Sim(new App()).settle(); console.log("settled");'), "settled\n");
  assert.match(run(directory), /needs the postrider binary, but cannot find it; install the npm package/);
});

test("a directory is not taken for the binary", (t) => {
  const directory = directoryOf(t);
  mkdirSync(join(directory, "postrider"));
  assert.match(run(directory), /cannot find it \(.*postrider is not an executable file\); install/);
});

test("a binary of another release is named", (t) => {
  const directory = directoryOf(t);
  for (const body of ["echo 'unknown command' >&2; exit 2", `echo '{"device_rules":2}'; read line`]) {
    writeScript(join(directory, "postrider"), body);
    assert.match(run(directory), /binary of the SDK's release, but .*postrider is older or newer; install/);
  }
});

test("a binary that cannot start is named", (t) => {
  const directory = directoryOf(t);
  writeFileSync(join(directory, "postrider"), "#!/missing/interpreter\n", { mode: 0o755 });
  assert.match(run(directory), /cannot start .*postrider: ENOENT; install/);
});

test("the binary of the npm package precedes the PATH", (t) => {
  const directory = directoryOf(t);
  const installed = join(directory, "node_modules/postrider");
  for (const name of ["index.js", "package.json", "lib"]) {
    cpSync(join(SDK, name), join(installed, name), { recursive: true });
  }
  mkdirSync(join(installed, "bin"));
  symlinkSync(findBinary(), join(installed, "bin/postrider"));
  writeScript(join(directory, "postrider"), "exit 2");

  assert.equal(run(directory, undefined, installed), "OFF\n");
});

test("one process serves all Sims, until it dies", (t) => {
  const directory = directoryOf(t);
  writeScript(join(directory, "postrider"), `echo $$ >> pids; exec '${findBinary()}' "$@"`);

  const output = run(
    directory,
    `const pids = () => process.getBuiltinModule("node:fs").readFileSync("pids", "utf8").trim().split("\\n");
    await Promise.all([firstCommand(), firstCommand()]);
    console.log(pids().length);
    process.kill(Number(pids()[0]), "SIGKILL");
    await firstCommand();
    console.log(pids().length);`,
  );
  assert.equal(output, "OFF\nOFF\n1\nOFF\n2\n");
});

test("the wait for a silent binary ends, also with fake timers", (t) => {
  t.mock.timers.enable();
  const binary = new Binary("/bin/sh", ["-c", "read line"]);
  t.after(() => binary.kill());
  assert.throws(() => binary.read(10), /has not answered within 0.01s/);
});

test("concurrent Sims keep their own functions, also with fake timers", async (t) => {
  t.mock.timers.enable();
  const names = ["a", "b", "c"];
  const sims = names.map((name) => simWith({ payload: (value) => `${name} ${value}` }));
  await Promise.all(sims.map((sim) => sim.advance("5s")));

  for (const [i, name] of names.entries()) {
    assert.deepEqual(sims[i].messages, Array(2).fill({ topic: "d/2/set", payload: `${name} OFF` }));
  }
});

test("the event loop does not turn during the steps of devices", async () => {
  let hasTurned = false;
  setImmediate(() => (hasTurned = true));
  await simWith({}).advance("1h");
  assert.equal(hasTurned, false);
});

test("a payload keeps its type and the order of its keys", async () => {
  for (const payload of ["1", 1, { z: 2n ** 60n, a: "<" }, Buffer.from([255])]) {
    const sim = simWith({ payload: () => payload });
    await sim.settle();
    assert.deepEqual(sim.messages[0].payload, payload);
    assert.deepEqual(Object.keys(sim.messages[0].payload), Object.keys(payload));
  }
});

test("a failed payload function is shown on stderr", async (t) => {
  const site = new Site({ payload: "timed" });
  await site.boot();

  const write = t.mock.method(process.stderr, "write", () => true);
  await site.act("hold a BUG 1m");
  assert.match(write.mock.calls[0].arguments[0], /^d-Bed 2: cannot command a device: AssertionError at site.js:\d+/);
});

test("sim.send can lock, and a CloudEvent cannot", async () => {
  const data = { value: "OFF", duration: "1h", lock: true };
  const event = { specversion: "1.0", id: "1", source: "cli", type: "hold", origin: { admin: true }, data };
  const site = await siteAfter(`report ${JSON.stringify({ ...event, origin: undefined })}`);
  assert.match(site.sim.deadLetters[0].error, /a lock needs admin access/);

  await site.act(`report ${JSON.stringify(event)}`);
  assert.deepEqual(site.sim.state("d-Bed 2").holds, []);

  await site.act(`send hold ${JSON.stringify(data)}`);
  assert.equal(site.sim.state("d-Bed 2").holds[0].holder, "an operator");
});

test("a cancellation voids the holds that are queued, and no later one", async () => {
  const hold = 'send hold {"value":"ON","duration":"1h"}';
  const site = await siteAfter("stop", hold, "cancel d-Bed 2", "start");
  assert.deepEqual([site.commands(), site.notices()], [["OFF"], ["missed:released"]]);

  await site.act(hold);
  assert.deepEqual(site.commands(), ["ON"]);
});

test("force ends only the run of a device that is no longer declared", async () => {
  const site = await siteAfter("hold a ON 1h", "force d-Bed 2");
  assert.deepEqual([site.commands(), site.sim.status("d-Bed 2")], [["ON", "OFF"], "idle"]);

  for (const line of ["report OFF", 'deploy {"devices":["3"]}', "force d-Bed 2"]) await site.act(line);
  assert.equal(site.sim.status("d-Bed 2"), "failed");
});

test("a node that does not run the rules keeps the input", async () => {
  const input = { type: "hold", data: { value: "ON", duration: "1h" } };
  for (const fields of [{}, { features: [] }]) {
    const { error } = await step(new Site({}).build(), "d", { input, unattended: true, ...fields });
    assert.equal(error.code, "broken");
    assert.match(error.message, /Postrider 0.7.0 or later/);
  }
});
