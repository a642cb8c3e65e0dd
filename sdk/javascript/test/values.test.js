import assert from "node:assert/strict";
import { test } from "node:test";
import { readDefaults, readParameters } from "../lib/agents/parameters.js";
import { Tool } from "../lib/agents/tool.js";
import * as json from "../lib/base/json.js";
import { milliseconds } from "../lib/base/time.js";
import { overlap } from "../lib/base/topics.js";
import { nextTick } from "../lib/sim/cron.js";
import { random, z } from "./support.js";

test("numbers keep their value and their type", () => {
  const cases = [
    ["9007199254740991", 9007199254740991],
    ["9007199254740992", 9007199254740992n],
    ["-12345678901234567890123", -12345678901234567890123n],
    ["1e+20", 1e20],
    ["1e+21", 1e21],
    ["1.5e+300", 1.5e300],
    ["0.30000000000000004", 0.1 + 0.2],
    ['":12345678901234567890"', ":12345678901234567890"],
  ];
  for (const [text, value] of cases) {
    assert.deepEqual([json.parse(text), json.parse(`{"a": [\n${text}]}`).a[0]], [value, value]);
    assert.deepEqual([json.stringify(value), json.stringify([value])], [text, `[${text}]`]);
  }
  assert.deepEqual(json.parse("[1e999]"), ["1e999"]);
});

test("an application's BigInt.prototype.toJSON changes nothing", (t) => {
  BigInt.prototype.toJSON = () => "lost";
  t.after(() => delete BigInt.prototype.toJSON);
  assert.equal(json.stringify(json.encode([2n ** 64n])), "[18446744073709551616]");
});

test("values are converted to JSON, or refused", () => {
  const value = { a: undefined, b: [undefined, 5n], date: new Date(0), bytes: Buffer.from("a"), url: new URL("a:b") };
  assert.deepEqual(json.encode(value), { b: [null, 5], date: "1970-01-01T00:00:00.000Z", bytes: "YQ==", url: "a:b" });
  for (const wrong of [NaN, Infinity, new Map(), new Set(), () => {}, Symbol(), new Error(), /a/, Promise.resolve()]) {
    assert.throws(() => json.encode({ wrong }), /cannot be stored as JSON/);
  }

  const text = '{"__proto__":{"__proto__":12345678901234567890}}';
  assert.equal(json.stringify(json.encode(json.copy(json.parse(text)))), text);
});

/** Joins random parts. */
const joiner = (next) => (parts, most) =>
  Array.from({ length: next(most + 1) }, () => parts[next(parts.length)]).join("");

test("random text is parsed as JSON.parse does, and written back exactly", () => {
  const next = random(1);
  const join = joiner(next);
  const digits = () => `${1 + next(9)}${join("0123456789", 24)}`;
  const string = () => `"${join(['\\"', "\\\\", ":", ",", "[", "12345678901234567890", "1e999", "\\ud800", "ü"], 4)}"`;
  const number = () => `${join("-", 1)}${digits()}${join([`.${digits()}`], 1)}${join([`e${next(250)}`, "E-400"], 1)}`;
  const list = (item) => Array.from({ length: next(4) }, item).join(join([",", " ,\n"], 1) || ",");
  const array = (depth) => `[${list(() => value(depth + 1))}]`;
  const object = (depth) =>
    `{${list(() => `${next(5) ? string() : '"__proto__"'}:${join(" \t", 2)}${value(depth + 1)}`)}}`;
  const value = (depth) => [string, number, () => "null", array, object][next(depth > 3 ? 3 : 5)](depth);
  const rounded = (_, item) => (typeof item === "bigint" ? Number(item) : item);

  let valid = 0;
  for (let i = 0; i < 5000; i++) {
    const whole = value(0);
    const cut = next(whole.length);
    const text = i % 2 ? whole : whole.slice(0, cut) + join('"\\,:0-', 1) + whole.slice(cut + 1);
    let want;
    try {
      want = JSON.parse(text, (_, item) => (Math.abs(item) === Infinity && typeof item === "number" ? "huge" : item));
    } catch {
      assert.throws(() => json.parse(text), SyntaxError, text);
      continue;
    }

    const got = json.parse(text);
    if (!JSON.stringify(want).includes("huge")) assert.equal(JSON.stringify(got, rounded), JSON.stringify(want), text);
    assert.equal(json.checksum(json.parse(json.stringify(got))), json.checksum(got), text);
    valid++;
  }
  assert.ok(valid > 2500);
});

test("the parameters of random functions are read correctly or not at all", () => {
  const next = random(2);
  const join = joiner(next);
  const gap = () => join([" ", "\n", "/* a, b) */", "// (c,\n"], 2);
  const simple = ["1", '"),"', "'\\','", "[1, 2]", "{ a: f(1, 2) }", "(x, y) => x"];
  const defaults = [...simple, "`${1},`", "/[),]/", "4 / 2"];
  const forms = [(p) => `(${p}) => 0`, (p) => `async function f(${p}) {}`, (p) => `({ async m(${p}) {} }).m`];

  for (let i = 0; i < 2000; i++) {
    const list = ["a", "$b", "größe"].slice(next(4)).map((name) => ({ name, value: defaults[next(18)] }));
    const text = list.map(({ name, value }) => `${gap()}${name}${gap()}${value ? `= ${value} ` : ""}`).join(",");
    const got = readParameters(new Function(`return ${forms[next(3)](text + (text && join(",", 1)))}`)());

    const readable = list.every(({ value }) => !value || simple.includes(value));
    assert.deepEqual(
      got?.map(({ name, optional }) => ({ name, optional })),
      readable ? list.map(({ name, value }) => ({ name, optional: Boolean(value) })) : undefined,
      text,
    );
  }

  assert.deepEqual(readParameters(new Function("return async x => (x)")()), [{ name: "x", optional: false }]);
  for (const fn of [(...rest) => rest, ([a]) => a, ((a) => a).bind(null), Math.max])
    assert.equal(readParameters(fn), undefined);
});

test("the defaults of random functions are those that the functions get", () => {
  const next = random(3);
  const literals = [
    "5",
    "-1.5",
    "1e3",
    "5 * 60",
    "1_000",
    "!0",
    "false",
    '"a, b = c"',
    "'}'",
    "{ n: 2, 'a b': { t: true } }",
  ];
  const unknown = ["Math.PI", "[1, 2]", "1 + 2", "2 ** 3", "(x) => x", "1 == 1", "1 <= 2", "5 * Math.PI"];
  const values = [...literals, ...unknown];

  for (let i = 0; i < 1000; i++) {
    const [a, b, c] = [0, 1, 2].map(() => values[next(values.length)]);
    const fn = new Function(`return (a = ${a}, { b = ${b}, id, key: c = ${c} } = {}) => [a, b, c]`)();
    const [{ literal }, { fields }] = readDefaults(fn);
    const want = fn().map((value, i) => (literals.includes([a, b, c][i]) ? value : undefined));
    assert.deepEqual([literal, fields.b, fields.key], want, String(fn));
  }
});

test("a tool's schema describes its parameters", () => {
  const Tree = z.object({ children: z.lazy(() => z.array(Tree)) });
  const params = [["tree", Tree], z.string().describe("Why").optional(), z.date(), "extra"];
  const tool = new Tool("t", { params }, (root, note, date, other = 1) => [root, note, date, other]);

  const { properties, required } = tool.describe().inputSchema;
  assert.deepEqual(required, ["tree", "date"]);
  assert.deepEqual(properties.tree.properties.children.items, { $ref: "#/properties/tree" });
  assert.deepEqual(
    [properties.note, properties.date, properties.extra],
    [{ type: "string", description: "Why" }, {}, {}],
  );

  assert.throws(() => tool.decode({}), /tree: is missing/);
  assert.throws(() => tool.decode({ root: 1 }), /root: is not a parameter of t/);
});

test("durations", () => {
  assert.deepEqual(["0", "1h30m", "1.5s", "2d 1ms"].map(milliseconds), [0, 5_400_000, 1500, 172_800_001]);
  for (const wrong of ["", "5", "-1s", "1y", "99999w", 5, null]) assert.throws(() => milliseconds(wrong), /duration/);
});

test("random durations and schedules are parsed or refused", () => {
  const join = joiner(random(3));
  const outcomes = new Set();
  const check = (parse, refusal) => {
    try {
      outcomes.add(parse() >= 0);
    } catch (error) {
      assert.match(error.message, refusal);
    }
  };
  for (let i = 0; i < 2000; i++) {
    check(() => milliseconds(join(["1", "0", ".", "s", "m", "w", " ", "-"], 5)), /duration/);
    const fields = Array.from({ length: 5 }, () => join(["*", "1", "3", "-5", "/2", ",7", "mon"], 2) || "*");
    check(() => nextTick(fields.join(" "), 0), /schedule/);
  }
  assert.deepEqual([...outcomes], [true]);
});

test("filters", () => {
  const matches = (filter) => ["a", "a/b", "a/b/c", "$SYS/b"].filter((topic) => overlap(filter, topic)).join(" ");
  assert.deepEqual(["#", "a/#", "+/b", "a/+/#"].map(matches), ["a a/b a/b/c", "a a/b a/b/c", "a/b", "a/b a/b/c"]);
});
