// Compares each fast path with the general one, on seeded values.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ValueRules } from "../lib/agents/rules.js";
import { State } from "../lib/agents/state.js";
import * as json from "../lib/base/json.js";
import { splitLines } from "../lib/host/stdio.js";
import { typeNotes } from "../lib/values/notes.js";
import { isPlain, verbatimTest } from "../lib/values/verbatim.js";
import { Checksums } from "../lib/workflow/checksums.js";
import { JournalText, findMember } from "../lib/workflow/journaltext.js";
import { random, warningsOf, z } from "./support.js";

const RULES = new ValueRules(new Map());

const next = random(1);
const pick = (...choices) => choices[next(choices.length)];
const several = (make) => Array.from({ length: next(4) }, make);

function value(depth = 2) {
  if (depth === 0 || next(3) === 0) return pick(1, 0.5, null, 2n ** 64n, 'é,"journal":[', "\0😀".repeat(100 + next(2)));
  if (next(2) === 0) return several(() => value(depth - 1));
  return Object.fromEntries(several(() => [pick("a", "state", "journal"), value(depth - 1)]));
}

test("a state that changes is printed and parsed as a whole one would be", () => {
  const text = new JournalText();
  let [open, journal, hits] = [[], [{}], 0];
  for (let i = 0; i < 400; i++) {
    open = [...open.filter(() => next(8) > 0), ...several(value.bind(null, 2))];
    journal = [...journal.slice(0, i % 20 === 0 ? 1 : Infinity), { data: value() }];
    if (next(5) === 0) text.rewrite(Object.assign(pick(...journal), { defaults: i }));

    const state = { version: 4, open, journal };
    assert.equal(Buffer.concat(text.print(state)).toString(), json.stringify(state));

    const decoy = { version: 4, undo: { a: 1, journal }, journal: [{}] };
    const later = pick(state, decoy, null, { ...state, open: value(), journal: [...journal, { data: value() }] });
    const request = { id: pick(value(), { a: 1, state }), state: later, input: { a: 1, journal } };
    const line = Buffer.from(json.stringify(request));
    const parsed = text.parseRequest(line, findMember(line, 0, ',"state":')?.offset ?? 0);
    if (parsed && ++hits) assert.deepEqual(parsed, request);
  }
  assert.ok(hits > 150, `${hits} hits`);
});

test("lines are the same however the stream is divided", () => {
  const want = Array.from({ length: 200 }, () => json.stringify(value()));
  const [bytes, got] = [Buffer.from(want.map((line) => line + pick("\n", "\n \r\n")).join("")), []];
  const write = splitLines((line) => got.push(line.toString()));
  for (let i = 0; i < bytes.length;) write(bytes.subarray(i, (i += next(300))));
  assert.deepEqual(got, want);
});

test("the checksum of growing arguments sees every change", () => {
  const [checksums, messages] = [new Checksums(), []];
  for (let i = 0; i < 400; i++) {
    messages.push({ content: value() });
    if (next(5) === 0) pick(...messages).content = value();
    if (next(15) === 0) messages.splice(next(messages.length));

    const args = [messages, value()];
    assert.equal(checksums.of(pick("a", "b"), args), json.checksum(args));
  }
});

const odd = () => pick(undefined, null, -0, NaN, 7, 1n, " a", new Date(0), new Set(), new Array(1), { x: 1 });

/** Returns a schema, and a function that makes values which mostly fit it. */
function schema(depth) {
  const leaves = () => [
    [z.number(), () => next(9) / 2],
    [z.int().max(5), () => next(7)],
    [pick(z.string(), z.string().trim(), z.email(), z.enum(["a"]), z.coerce.string()), () => pick("a", "a@b.cd", " a")],
    [z.union([z.boolean(), z.literal(1)]), () => pick(true, 1)],
    [z.any(), () => value(1)],
    [pick(z.number().transform((n) => n * 100), z.number().overwrite(Math.round), z.int().catch(0)), () => next(9) / 2],
  ];
  const containers = ([a, makeA], [b, makeB]) => [
    [pick(z.array(a), z.array(a).max(2), z.array(a).length(1)), () => several(makeA)],
    [z.record(z.string(), a), () => Object.fromEntries(several(() => [pick("x", "y", "1", "__proto__"), makeA()]))],
    [pick(a.optional(), a.nullable(), a.default(1), a.default(1).optional()), makeA],
    [
      pick(z.object, z.strictObject, z.looseObject)({ a, b }),
      () => pick({ a: makeA(), b: makeB() }, { b: makeB(), a: makeA() }, { a: makeA() }, { a: makeA(), c: 1 }),
    ],
  ];

  const [chosen, make] = pick(...(depth === 0 ? leaves() : containers(schema(depth - 1), schema(depth - 1))));
  return [chosen, () => (next(12) === 0 ? odd() : make())];
}

/** Returns what a handler sees and what is then stored, or the error. */
function outcome(state, stored, assigned) {
  try {
    const loaded = state.load(json.parse(stored), RULES);
    const seen = json.stringify(loaded.state);
    loaded.state.next = assigned;
    return [seen, json.stringify(state.saveUnattended(loaded, "the handler"))];
  } catch (error) {
    return [error.message, error.cause?.message];
  }
}

test("a state that needs no conversion is loaded and saved as its validator would do it", (t) => {
  const warnings = warningsOf(t);
  let hits = 0;
  for (let i = 0; i < 250; i++) {
    const [field, make] = schema(next(3));
    const validator = z.object({ old: field.optional(), next: field.optional() });
    const states = [validator, validator.refine(() => true)].map((declared) => new State("a", declared));

    for (let j = 0; j < 10; j++) {
      const [stored, assigned] = [json.stringify({ old: json.storable(make()) }), make()];
      const [fast, general] = states.map((state) => [outcome(state, stored, assigned), warnings()]);
      assert.deepEqual(fast, general);

      if (verbatimTest(validator)?.({ next: assigned })) hits++;
      if (!isPlain(assigned)) continue;
      assert.deepEqual([json.stringify(assigned), []], [json.stringify(json.encode(assigned)), typeNotes(assigned)]);
    }
  }
  assert.ok(hits > 500, `${hits} hits`);
});

test("a handler's changes reach neither the defaults nor a later step", () => {
  const initial = [[]];
  for (const declared of [{ log: initial }, z.object({ log: z.array(z.array(z.number())).default(initial) })]) {
    const state = new State("a", declared);
    state.load(null, RULES).state.log[0].push(1);
    assert.deepEqual(state.load(null, RULES).state, { log: [[]] });
  }
});
