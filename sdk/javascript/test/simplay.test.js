// A Sim plays devices. The Python SDK and durabletest have the same tests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";

function garden(options = {}) {
  const app = new App();
  const valves = app.devices("valve", ["Back Yard"], {
    command: "valves/{}/set",
    report: "valves/{}",
    rest: "CLOSE",
    ...options,
  });
  app.agent("user").on("hold", (state, ctx, value) => void valves.hold(ctx, "Back Yard", value, "10m"));
  app.agent("spy").on("valves/Back Yard", (state, ctx, payload) => void ctx.emit("report", payload));
  return app;
}

async function play(options, played) {
  const sim = new Sim(garden(options));
  return { sim, valve: await sim.play("valve", "Back Yard", played) };
}

const reports = (sim) => sim.events.filter(({ type }) => type === "report").map(({ data }) => data);
const notices = (sim) => sim.events.map(({ type }) => type).filter((type) => type.startsWith("device."));

test("a week of watering takes one command and one report for each change", async () => {
  const { sim, valve } = await play();
  for (let day = 0; day < 7; day++) {
    await sim.send("user", "u", "hold", "OPEN");
    assert.equal(valve.value, "OPEN");
    await sim.advance("1d");
    assert.equal(valve.value, "CLOSE");
  }
  assert.deepEqual([notices(sim), sim.deadLetters, sim.messages.length, reports(sim).length], [[], [], 15, 15]);
});

test("an offline device misses commands, and reports when it returns", async () => {
  const { sim, valve } = await play();
  await sim.send("user", "u", "hold", "OPEN");
  await valve.offline();
  await sim.advance("11m");
  assert.deepEqual([valve.value, notices(sim)], ["OPEN", ["device.unconfirmed"]]);

  await sim.stop();
  await valve.online();
  sim.deploy(garden());
  await sim.start();
  assert.deepEqual([valve.value, notices(sim).at(-1)], ["CLOSE", "device.confirmed"]);
});

test("a change by itself is reported only while the device is online", async () => {
  const { sim, valve } = await play();
  await sim.send("user", "u", "hold", "OPEN");
  await valve.offline();
  await valve.set("CLOSE");
  assert.deepEqual(notices(sim), []);
  await valve.online();
  assert.deepEqual(notices(sim), ["device.cut_off"]);

  await valve.set("OPEN");
  await sim.advance("5s");
  assert.deepEqual([valve.value, reports(sim).slice(-2)], ["CLOSE", ["OPEN", "CLOSE"]]);
});

test("reports have the declared form", async () => {
  for (const [options, played, held, want] of [
    [{ field: "state", rest: false }, {}, true, [{ state: false }, { state: true }, { state: false }]],
    [{ reads: { SHUT: "CLOSE", MOVING: null } }, {}, "OPEN", ["SHUT", "OPEN", "SHUT"]],
    [{ reads: (s) => s.toUpperCase() }, { reports: (s) => s.toLowerCase() }, "OPEN", ["close", "open", "close"]],
    [{ payload: (value, seconds) => ({ seconds }) }, {}, "OPEN", ["CLOSE", "OPEN", "CLOSE"]],
    [{ rest: null }, { value: 0 }, 22.5, [0, 22.5, 0]],
  ]) {
    const { sim, valve } = await play(options, played);
    await sim.send("user", "u", "hold", held);
    assert.equal(valve.value, held);
    await sim.advance("1h");
    assert.deepEqual([reports(sim), sim.deadLetters, sim.state("valve-Back Yard").awaiting], [want, [], false]);
  }
});

test("reportOnChange leaves a repeated command unanswered", async () => {
  for (const reportOnChange of [false, true]) {
    const { sim } = await play({ reportOnChange });
    await sim.reconnect();
    assert.equal(reports(sim).length, reportOnChange ? 1 : 2);
  }
});

test("play guesses nothing", async () => {
  await assert.rejects(play({ rest: null }), /needs a value/);
  await assert.rejects(play({ reads: String }), /needs its inverse as reports/);
  await assert.rejects(play({ reads: { CLOSE: "OPEN" } }), /no report of valve Back Yard means 'CLOSE'/);
  await assert.rejects(play({}, { initial: 1 }), /initial/);

  const app = garden();
  const pin = app.tool("pin", { idempotent: true }, (name, level) => `${name} ${level}`);
  app.devices("relay", ["1"], { command: pin, rest: 0 });
  const sim = new Sim(app);
  await assert.rejects(sim.play("relay", "1"), /the tool pin is the device relay 1/);
  await assert.rejects(sim.play("user", "1"), /no device 'user'/);
  await sim.play("valve", "Back Yard");
  await assert.rejects(sim.play("valve", "Back Yard"), /already plays/);
});
