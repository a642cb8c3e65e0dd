// The app of resident.test.js. Its clock moves only when a test says so.

let now = 0;
performance.now = () => now;

/** The timers that end within a second. They fire only when a test says so. */
const timers = [];
const { setTimeout } = globalThis;
globalThis.setTimeout = (action, ms) => setTimeout(action, ms < 1000 ? (timers.push(action), 2 ** 30) : ms);

const { App, Failure, Timeout } = await import("../index.js");

const app = new App();
const options = { concurrent: !process.env.SEQUENTIAL };
const gates = new Map();
const seen = { executions: 0, started: [], encoded: 0 };

const { stringify } = JSON;
JSON.stringify = (...args) => {
  const text = stringify(...args);
  seen.encoded += text?.length ?? 0;
  return text;
};

/** A function of ctx.run whose name says how it ends. */
function work(name) {
  seen.started.push(name);
  if (name.startsWith("gate")) return new Promise((resolve) => gates.set(name, () => resolve(name)));
  if (name === "failure") throw new Failure("refused");
  if (name === "bug") return NaN;
  if (name === "huge") return "x".repeat(9 << 20);
  if (name === "loud") console.log("in a function");
  if (name === "immediate") return new Promise((resolve) => setImmediate(resolve, name));
  return name;
}

app.tool("see", () => seen);
app.tool("open", (name) => gates.get(name)());
app.tool("pass", (ms) => void (now += ms));
app.tool("fire", () => timers.splice(0).forEach((action) => action()));

const workflows = {
  async series(ctx, names) {
    const results = [];
    for (const name of names) results.push(await ctx.run(work, name));
    return results;
  },
  gather: (ctx, names) => ctx.gather(...names.map((name) => ctx.run(work, name))),
  timed: (ctx, name) =>
    ctx
      .with({ timeout: "1m" })
      .run(work, name)
      .catch((error) => (error instanceof Timeout ? ctx.receive("go") : Promise.reject(error))),
  async detailed(ctx, name) {
    ctx.status("working");
    if (ctx.changed("edit")) return ctx.run(work, name);
  },
  async listening(ctx, name) {
    const listen = async () => ctx.emit("heard", await ctx.receive("go"));
    return (await ctx.gather(ctx.run(work, name), listen()))[0];
  },
  booking: (ctx, name) => ctx.gather(ctx.run(work, name), ctx.call("see"), { failFast: false }),
  recovering: (ctx, name) => workflows.booking(ctx, name).catch(() => [name]),
  async verbose(ctx, lines) {
    for (;;) {
      for (let i = 0; i < lines; i++) console.log("x".repeat(4000));
      await ctx.call("see");
    }
  },
  async chatty(ctx) {
    console.log("first");
    await ctx.receive("go");
    console.error("second");
    process.stdout.write("unfinished");
  },
  buggy: (ctx, data) => data.missing.member,
};
for (const [name, fn] of Object.entries(workflows)) {
  app.workflow(name, options, (ctx, data) => (seen.executions++, fn(ctx, data)));
}

app
  .agent("handler")
  .on("print", () => console.log("in a handler"))
  .on("crash", () => void process.kill(process.pid, "SIGKILL"));

app.main(import.meta);
