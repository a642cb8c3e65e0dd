// Builds an app from the statements of a scripted scenario. testdata/sdk/README.md describes them.

import { Cancelled, Failure, Timeout, Uncertain } from "../index.js";
import { lineOf, shopWith, z } from "./support.js";

const TOOLS = { charge: { idempotent: true }, ship: { approve: true }, check: {}, refund: {}, release: {} };
const ERRORS = { Cancelled, Failure, Timeout, Uncertain };
export const START = Date.UTC(2030, 0);
const FIELDS = {
  data: (s) => s.variables.get("data"),
  error: (s) => s.error.message,
  late: (s) => (s.ctx.late ? ` late ${s.ctx.late / 1000}` : ""),
  now: (s) => s.ctx.now,
  original_name: (s) => s.ctx.originalName,
  seconds: (s) => (s.ctx.now - START) / 1000,
  topic: (s) => s.ctx.topic,
};
const CONDITIONS = {
  "is true": Boolean,
  "is false": (value) => !value,
  "is a list": Array.isArray,
  "has ok": (value) => value.ok,
  "is at least 50": (value) => value >= 50,
};
const METHODS = "ask cancel done emit message publish receive restart send sleep status timer".split(" ");
const STATEMENTS = {
  ...Object.fromEntries(METHODS.map((name) => [name, (s, ...args) => s.ctx[name](...args)])),
  call: (s, ...args) => s.useTool("call", ...args),
  act: (s, ...args) => s.useTool("call", "act", ...args),
  held: (s, ...args) => s.useTool("call", "held", ...args),
  undo: (s, ...args) => void s.variables.set(`undo ${args[1]}`, s.useTool("undo", ...args)),
  "undo publish": (s, ...args) => void s.variables.set(`undo ${args[1]}`, s.ctx.undo(s.ctx.publish, ...args)),
  withdraw: (s, what) => s.variables.get(`undo ${what}`).withdraw(),
  "ask for an integer": (s, ...args) => s.ctx.ask(...args.slice(0, 4), { ...args[4], answer: z.int() }),
  select: async (s, ...args) => (await s.ctx.select(...args)).type,
  gather: (s, ...branches) => s.ctx.gather(...branches.map(s.evaluate)),
  "fail fast": (s, ...branches) => s.ctx.gather(...branches.map(s.evaluate), { failFast: true }),
  "fail late": (s, ...branches) => s.ctx.gather(...branches.map(s.evaluate), { failFast: false }),
  "with await": (s, body) => new Awaiting(s.ctx, s.variables).evaluate(body),
  run: (s, body, ...args) => s.ctx.run(() => s.evaluate(body), ...args),
  "run a fake": (s, name, options) => s.ctx.with(options).run(async () => s.variables.get("fakes")[name]()),
  "sleep until": (s, seconds) => s.ctx.sleep(new Date(START + seconds * 1000)),
  "emit list": (s, type, ...items) => s.ctx.emit(type, items),
  "receive an integer": (s, type) => s.ctx.receive(type, z.int()),
  "message with an async match": (s, topic) => s.ctx.message(topic, { match: async () => false }),
  "restart with the next number": (s) => s.ctx.restart(s.variables.get("data") + 1),
  log: (s, line) => s.variables.get("log")(line),
  set: (s, field, value) => (s.variables.get("state")[field] = value),
  switch: (s, value, cases) => s.evaluate(cases[value] ?? cases.else),
  read: (s, source) => s.evaluate(source).then((data) => void s.variables.set("data", data)),
  "act on": (s, source) => s.evaluate(source).then((what) => s.ctx.call("act", { what })),
  value: (s, value) => value,
  let: (s, name, body) => void s.variables.set(name, s.evaluate(body)),
  get: (s, name) => s.variables.get(name),
  start: (s, ...statements) => statements.forEach(s.evaluate),
  repeat: (s, count, body) => s.repeat(count, body),
  try: (s, body, { finally: cleanup, ...handlers }) => s.attempt(body, s.catcher(handlers), cleanup),
  cleanup: (s, body) => s.ctx.cleanup(() => s.evaluate(body)),
  fail: (s, ...args) => raise(new Failure(...args)),
  "I/O error": () => raise(Object.assign(new Error(), { code: "EIO" })),
  wrap: (s, text) => raise(new Failure(text, { cause: s.error })),
  quote: (s, text) => raise(new Failure(`${text}: ${s.error.message}`)),
  rethrow: (s) => raise(s.error),
  "rethrow unless": async (s, source, name) => find(CONDITIONS, name)(await s.evaluate(source)) || raise(s.error),
  bug: () => null.secret, // bug
  "publish at random": (s, topic) => s.ctx.publish(topic, Math.random()),
  "use without await": (s, body) => `${s.evaluate(body)}`,
  "reject unhandled": () => void Promise.resolve().then(STATEMENTS.bug),
  "never settle": () => new Promise(() => {}),
  "Promise.all": (s, ...branches) => Promise.all(branches.map(s.evaluate)),
  "Promise.allSettled": (s, ...branches) => Promise.allSettled(branches.map(s.evaluate)),
  "Promise.race": (s, ...branches) => Promise.race(branches.map(s.evaluate)),
};
export const BUG_LOCATION = `^TypeError at ${lineOf(import.meta, "bug")}$`;

/** For the runner, because an error in a workflow could pass for a planned bug. */
export const unknown = [];

function find(table, name) {
  if (!Object.hasOwn(table, name)) unknown.push(name);
  return table[name];
}

/** Follows a list of keys and indexes. */
export const at = (value, path) => path.reduce((value, key) => value[key] ?? null, value);

const withMaxAge = ({ max_age: maxAge, ...options }) => (maxAge === undefined ? options : { ...options, maxAge });

function raise(error) {
  throw error;
}

/** Executes statements with await and try. */
export class Awaiting {
  constructor(ctx, variables = new Map(), error = undefined) {
    Object.assign(this, { ctx, variables, error });
  }

  /** Returns a value, the SDK's own operation, or another promise. */
  evaluate = (statement) => {
    const [name, ...args] = statement;
    return typeof name === "string" ? find(STATEMENTS, name)(this, ...args.map(this.fill)) : this.block(statement);
  };

  fill = (argument) => {
    const field = (placeholder) => {
      const [name, ...path] = placeholder.slice(1, -1).split(".");
      return at(find(FIELDS, name)(this), path);
    };
    if (typeof argument !== "string") return argument;
    return /^{[\w.]+}$/.test(argument) ? field(argument) : argument.replace(/{[\w.]+}/g, field);
  };

  useTool(method, tool, ...args) {
    const ctx = typeof args.at(-1) === "object" ? this.ctx.with(args.pop()) : this.ctx;
    return ctx[method](tool, ...args.map((what) => ({ what })));
  }

  catcher(handlers) {
    const caught = Object.entries(handlers).map(([name, handler]) => [find(ERRORS, name), handler]);
    if (caught.length === 0) return undefined;

    return (error) => {
      const [, handler] = caught.find(([kind]) => error instanceof kind) ?? raise(error);
      return new this.constructor(this.ctx, this.variables, error).evaluate(handler);
    };
  }

  async repeat(count, body) {
    const values = [];
    while (values.length < count) values.push(await this.evaluate(body));
    return values;
  }

  async block(statements) {
    let value;
    for (const statement of statements) {
      value = this.evaluate(statement);
      if (value?.then) value = await value;
    }
    return value;
  }

  async attempt(body, catcher, cleanup) {
    try {
      return await this.evaluate(body);
    } catch (error) {
      if (!catcher) throw error;
      return await catcher(error);
    } finally {
      if (cleanup) await this.evaluate(cleanup);
    }
  }
}

/** Executes statements with then, catch and finally, which the SDK must follow too. */
export class Chaining extends Awaiting {
  async block([first, ...rest]) {
    const value = first && this.evaluate(first);
    if (rest.length === 0) return value;
    return value?.then ? value.then(() => this.block(rest)) : this.block(rest);
  }

  attempt(body, catcher, cleanup) {
    const promise = catcher ? this.evaluate(body).catch(catcher) : this.evaluate(body);
    return cleanup ? promise.finally(() => this.evaluate(cleanup)) : promise;
  }
}

export function build(parts, log, Scope) {
  const [app, data] = [shopWith(log), z.number().nullish()];
  const scope = (ctx, data, state) => new Scope(ctx, new Map(Object.entries({ data, state, log, fakes: parts.fakes })));
  for (const [name, options] of Object.entries({ ...TOOLS, ...parts.tools })) app.tool(name, options, () => null);

  for (const [name, options] of Object.entries({ flow: withMaxAge(parts.options), child: data, parent: {} })) {
    const body = parts[name];
    if (body) app.workflow(name, options, (ctx, data) => scope(ctx, data).evaluate(body));
  }

  for (const [name, handlers] of Object.entries(parts.handlers)) {
    const agent = app.agent(name);
    for (const [trigger, body] of Object.entries(handlers)) {
      agent.on(trigger, data, (state, ctx) => new Scope(ctx).evaluate(body));
    }
  }

  const home = parts.home && app.agent("home", { ...parts.options, state: parts.fields });
  for (const { on, do: statements } of parts.home ?? []) {
    const triggers = on.map((trigger) => (typeof trigger === "string" ? trigger : withMaxAge(trigger)));
    home.on(triggers, (state, ctx, data) => statements.forEach(scope(ctx, data, state).evaluate));
  }
  return app;
}
