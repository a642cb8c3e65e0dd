// Runs the scenarios and the fixtures that the Python SDK runs too.

import assert from "node:assert/strict";
import { appendFileSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { build } from "../../../testdata/sdk/javascript/shop.mjs";
import * as json from "../lib/base/json.js";
import { FEATURES, programs } from "../lib/host/program.js";
import { SimNode } from "../lib/sim/node.js";
import { assertSameReplies } from "./pool.js";
import { Scenario, casesOf } from "./scenario.js";
import { Awaiting, Chaining } from "./script.js";
import { TESTDATA, read } from "./support.js";

for (const file of readdirSync(new URL("scripted", TESTDATA))) {
  for (const [name, steps] of casesOf(read(`scripted/${file}`))) {
    test(`${name}, with await`, () => new Scenario({ Scope: Awaiting }).play(steps));
    test(`${name}, with then`, () => new Scenario({ Scope: Chaining }).play(steps));
  }
}

for (const [name, steps] of Object.entries({ ...read("scenarios.json"), ...read("simulations.json") })) {
  test(`scenario: ${name}`, async (t) => {
    const { mock } = t.mock.method(SimNode.prototype, "deploy"); // reveals the Sim's private node
    const scenario = new Scenario({ mayPause: true });
    await scenario.play(steps);

    const path = process.env.SCENARIO_OUTCOMES; // for the comparison with a node
    if (path) appendFileSync(path, `${json.stringify({ [name]: scenario.outcome(mock.calls.at(-1).this) })}\n`);
  });

  test(`scenario with the cache: ${name}`, () => assertSameReplies(1, () => new Scenario({ mayPause: true }).play(steps)));
}

/** Leaves out what only JavaScript records, and what is newer than a version of the journal. */
function asVersion(version, reply) {
  const { state } = reply;
  for (const command of reply.commands ?? []) delete command.types;
  for (const entry of state?.journal ?? []) delete entry.js;
  if (state) {
    assert.equal(state.postrider_journal, 4);
    if (version < 4) delete state.inherited;
    if (version < 4 && state.outcome?.cause) state.outcome = { error: state.outcome.error };
    state.postrider_journal = version;
  }
  if (state && version === 1) {
    delete state.undo;
    delete state.open;
  }
  return reply;
}

for (const file of readdirSync(new URL("../stored/journals", TESTDATA))) {
  for (const [name, { app, request, reply }] of Object.entries(read(`../stored/journals/${file}`))) {
    if (reply.state?.next?.kind === "doomed") continue; // only an SDK before 0.7.0 begins such an interruption

    test(`journal ${file}: ${name}`, async () => {
      const got = json.parse(await programs.get(build(app, () => 1)).step({ ...request, features: FEATURES }));
      assert.deepEqual(asVersion(parseInt(file), got), reply);
    });
  }
}

test("checksums are those of every SDK", () => {
  for (const [value, checksum] of read("checksums.json"))
    assert.equal(json.checksum(value), checksum, json.stringify(value));
});
