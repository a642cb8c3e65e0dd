// Plays an app without options on the SDK of 0.6.0, from that SDK's replies in oldsdk.json.
//
// To record them again, write that SDK with its "postrider sdk", and set OLD_SDK to the directory of its index.js.

import { readFileSync, writeFileSync } from "node:fs";
import { App } from "../index.js";
import { programs } from "../lib/host/program.js";

const { OLD_SDK } = process.env;
const FILE = new URL("oldsdk.json", import.meta.url);
const FEATURES = "cancel_calls cancellable detail parallel pause reply_to topics types unattended withdraw".split(" ");

const recorded = OLD_SDK ? {} : JSON.parse(readFileSync(FILE, "utf8"));
const old = OLD_SDK && { ...(await import(`${OLD_SDK}/index.js`)), ...(await import(`${OLD_SDK}/lib/host/program.js`)) };

/**
 * Returns an app whose steps answer as they did with that SDK.
 * @param {string} name Identifies the recording.
 * @param {(Class: typeof App) => App} build
 */
export function onOldSdk(name, build) {
  const app = build(App);
  const program = programs.get(app);
  if (old) {
    record(program, old.programs.get(build(old.App)), (recorded[name] = []));
  } else {
    const replies = [...recorded[name]];
    for (const agent of program.agents.values()) agent.step = () => structuredClone(replies.shift());
  }
  return app;
}

function record(program, oldProgram, replies) {
  for (const [name, tool] of oldProgram.tools.byName) {
    if (tool.result) program.tools.byName.get(name).perform = tool.perform.bind(tool); // for the notes of its results
  }

  const step = async (request) => {
    const reply = JSON.parse(await oldProgram.step({ ...request, features: FEATURES }));
    replies.push(structuredClone(reply));

    const lines = Object.entries(recorded).map((pair) => pair.map((part) => JSON.stringify(part)).join(": "));
    writeFileSync(FILE, `{\n${lines.join(",\n")}\n}\n`);
    return reply;
  };
  for (const agent of program.agents.values()) agent.step = step;
}
