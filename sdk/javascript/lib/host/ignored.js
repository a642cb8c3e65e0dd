// Describes the code that would have no effect. These are warnings, because the rest of such an app may work.

import { assignedParameter } from "../agents/parameters.js";
import * as json from "../base/json.js";
import { runningLine } from "../base/stack.js";
import { covers } from "../base/topics.js";
import { warn } from "../base/warnings.js";
import { get, same, walk } from "../values/places.js";
import { isValidator, probe } from "../values/validators.js";

/** @import { Handler } from "../agents/handler.js" */

const SCHEDULE = /^(@(every |hourly|daily|weekly)|([\d*,/-]+ +){3}\S+ +\S+$)/;

/** Collects the warnings about a program's declarations, each with the line that is running. */
export class Ignored {
  /** @type {Set<string>} */
  warnings = new Set();
  /** The node has read the declarations. */
  closed = false;

  /** @param {string} text */
  add(text) {
    if (this.closed) warn(text);
    else this.warnings.add(`${runningLine() ?? "the app"}: ${text}`);
  }

  /**
   * @param {string} what
   * @param {unknown} fn
   * @param {number} surplus How many arguments follow the last one that has a meaning.
   */
  declaration(what, fn, surplus) {
    if (this.closed) this.add(`${what} is declared after the node has read the declarations; call app.main last`);
    if (surplus > 0)
      this.add(`${what} ignores its last argument; remove it, or move it into the options or the trigger`);
    if (Object(fn).constructor.name.endsWith("GeneratorFunction")) {
      this.add(`${what} is a generator, whose body never runs; remove the *`);
    }
  }

  /**
   * @param {string} agent
   * @param {Handler} handler
   * @param {Handler[]} earlier
   */
  handler(agent, handler, earlier) {
    const { kind, key, fn } = handler;
    const name = assignedParameter(fn);
    if (name) {
      this.add(`a handler of ${agent} assigns to its parameter ${name}, which is not stored; assign to state.FIELD`);
    }

    const meant = SCHEDULE.test(key) ? "schedule" : kind === "type" && /^[#+]$/.test(key) ? "topic" : kind;
    if (meant !== kind) this.add(`${agent} takes "${key}" for an input's ${kind}; write { ${meant}: "${key}" }`);

    const first = kind === "topic" && earlier.find((other) => other.kind === kind && shadows(other, handler));
    if (first) this.add(`the filter ${key} of ${agent} gets no message, because ${first.key} comes first; swap them`);
  }

  /**
   * @param {string} agent
   * @param {unknown} declared A validator, or the defaults.
   */
  state(agent, declared) {
    const fresh = () => json.copy(isValidator(declared) ? probe(declared, {}).value : declared);
    const other = fresh();

    walk(isValidator(declared) ? fresh() : declared, (value, keys, holder) => {
      const field = `state${json.pathText(keys)} of ${agent}`;
      if (Object.getOwnPropertyDescriptor(holder ?? {}, keys.at(-1) ?? "")?.get) {
        this.add(`${field} is a getter, which runs only once; compute the value in a function`);
      }

      const shared = isValidator(declared) && !Object.isFrozen(value) && value === get(other, keys);
      if (shared) this.add(`the default of ${field} is one object that all runs share; make it in a function`);
      return shared;
    });
  }
}

/**
 * @param {Handler} first
 * @param {Handler} second
 */
function shadows(first, second) {
  const getsRetained = second.options?.retained && !first.options?.retained;
  const alike = first.fn === second.fn && first.validator === second.validator;
  const sameEffect = alike && (first.run !== second.run || same(first.options, second.options));
  return covers(first.key, second.key) && !getsRetained && !sameEffect;
}
