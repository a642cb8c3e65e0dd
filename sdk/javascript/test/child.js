// Talks to an app in a child process.

import { spawn } from "node:child_process";
import { on, once } from "node:events";
import * as json from "../lib/base/json.js";

/** Unlike node:readline, it does not end a line at U+2028. It reads on even if a failed test takes no more lines. */
function linesOf(stream) {
  const chunks = on(stream.setEncoding("utf8"), "data");
  stream.on("end", () => stream.emit("data", null));

  return (async function* () {
    let rest = "";
    for await (const [chunk] of chunks) {
      if (chunk === null) return;
      const lines = (rest + chunk).split("\n");
      rest = lines.pop();
      yield* lines;
    }
  })();
}

/** Runs a shell command in which $0 is Node.js. */
export function start(t, command, cwd, env = {}) {
  const child = spawn("sh", ["-c", command, process.execPath], {
    cwd,
    env: { PATH: process.env.PATH, POSTRIDER_HOSTED: "1", ...env },
  });
  const closed = once(child, "close");
  const lines = linesOf(child.stdout);
  let stderr = "";
  child.stderr.on("data", (chunk) => (stderr += chunk));
  t.after(() => child.stdin.end());

  const app = {
    cwd,
    stdin: child.stdin,
    write: (...messages) => child.stdin.write(messages.map((message) => `${json.stringify(message)}\n`).join("")),
    readText: async () => (await lines.next()).value ?? "null",
    read: async () => json.parse(await app.readText()),
    ask: (message) => (app.write(message), app.read()),
    rpc: (method, params, id = 1) => app.ask({ jsonrpc: "2.0", id, method, params }),
    call: async (name, args, _meta) => (await app.rpc("tools/call", { name, arguments: args, _meta }))?.result,
    end: () => (child.stdin.end(), closed.then(() => stderr)),
  };
  return app;
}
