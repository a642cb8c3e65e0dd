// Takes the steps of a Sim's devices with the node's own rules, which postrider device-rules serves.

import { log } from "../base/errors.js";
import * as json from "../base/json.js";
import { DeviceAgent } from "../devices/agent.js";
import { Binary, Ended, NEEDS, REMEDY, findBinary } from "./binary.js";

/** @import { Program } from "../host/program.js" */

const GREETING = '{"device_rules":1}';

/** @typedef {{ binary: Binary, keys: Map<string, string> }} Server Its keys name the declarations that it has. */

/** @type {Server | undefined} It keeps no run, so all Sims share it. */
let server;

/** The devices of one program. */
export class DeviceRules {
  #program;
  /** @type {Map<string, string>} The JSON of each agent's declaration. */
  #declarations = new Map();

  /**
   * Throws if the program has devices, and the binary is missing or refuses them.
   * @param {Program} program
   */
  constructor(program) {
    this.#program = program;
    for (const [name, agent] of program.agents) {
      if (!(agent instanceof DeviceAgent)) continue;

      const declaration = json.stringify({ agent: name, devices: agent.describe() });
      this.#declarations.set(name, declaration);
      withServer((server) => declare(server, declaration));
    }
  }

  /** @param {string} agent */
  has(agent) {
    return this.#declarations.has(agent);
  }

  /**
   * @param {json.Fields} request
   * @returns {json.Fields}
   */
  step(request) {
    const reply = withServer((server) => {
      const declaration = declare(server, String(this.#declarations.get(request.agent)));
      let answer = ask(server, json.stringify({ ...request, declaration }));
      while (answer.call) {
        const call = { ...request, state: null, input: answer.call, unattended: true };
        answer = ask(server, String(this.#program.step(call)));
      }
      return answer;
    });

    for (const text of reply.log ?? []) log(`${request.original_name ?? request.run}: ${text}`);
    return reply;
  }
}

/**
 * Replaces a process that has ended. An exchange has no effects, so it can be repeated.
 * @template T
 * @param {(server: Server) => T} exchange
 * @returns {T}
 */
function withServer(exchange) {
  const isNew = server === undefined;
  server ??= start();
  try {
    return exchange(server);
  } catch (error) {
    server.binary.kill(); // it may be in the middle of a step
    server = undefined;
    if (isNew || !(error instanceof Ended)) throw error;
    return withServer(exchange);
  }
}

/** @returns {Server} */
function start() {
  const binary = new Binary(findBinary(), ["device-rules"]);
  let greeting;
  try {
    greeting = binary.read();
  } catch (error) {
    if (!(error instanceof Ended)) throw error; // an older binary does not know the command
  } finally {
    if (greeting !== GREETING) binary.kill();
  }

  if (greeting === GREETING) return { binary, keys: new Map() };
  throw new Error(`${NEEDS} of the SDK's release, but ${binary.path} is older or newer; ${REMEDY}`);
}

/**
 * Returns the key of a declaration, which it sends only once.
 * @param {Server} server
 * @param {string} declaration
 */
function declare(server, declaration) {
  let key = server.keys.get(declaration);
  if (key !== undefined) return key;

  key = String(server.keys.size);
  const fields = json.parse(declaration);
  const { error } = ask(server, json.stringify({ declare: key, ...fields }));
  if (error) throw new TypeError(`invalid devices ${fields.agent}: ${error.message}`);

  server.keys.set(declaration, key);
  return key;
}

/**
 * @param {Server} server
 * @param {string} line
 * @returns {json.Fields}
 */
function ask({ binary }, line) {
  binary.write(line);
  return json.parse(binary.read());
}
