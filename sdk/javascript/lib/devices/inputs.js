// Takes one input of a device's run: a hold, a release, a report, a timer or the outcome of a call.

import { CONNECTED } from "../agents/handler.js";
import { Refused } from "../base/errors.js";
import * as time from "../base/time.js";
import { Commands } from "./commands.js";
import { checkValue, same } from "./driver.js";
import { Holds } from "./holds.js";
import { runOf } from "./state.js";
import { addSeconds, durationOf } from "./step.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Value } from "./driver.js" */
/** @import { Hold } from "./state.js" */
/** @import { Step } from "./step.js" */

const CANCEL = "postrider.run.cancel";
export const TYPES = ["hold", "release", "end", "repeat", "overdue", CANCEL];

const ZONED_TIME = /^\d{4}-\d\d-\d\d[T ][\d:.]+(Z|[+-]\d\d:\d\d)$/;

export class Inputs {
  #step;
  #state;
  #holds;
  #commands;

  /** @param {Step} step */
  constructor(step) {
    this.#step = step;
    this.#state = step.state;
    this.#holds = new Holds(step);
    this.#commands = new Commands(step, this.#holds);
  }

  /** @param {Fields} input */
  take(input) {
    const [step, state, holds] = [this.#step, this.#state, this.#holds];
    if (step.ctx.tenant !== "default" || !(step.declared || state.sent_at || state.holds.length > 0 || state.by_hand)) {
      const runs = `the runs are ${runOf(step.group, "NAME")} in the tenant default`;
      throw new Refused(`${step.ctx.originalName} is not a declared device; ${runs}`, { summary: "no such device" });
    }

    this.#settle();
    this.#dispatch(input.type, input.data, input.from?.run ?? "an operator");
    holds.expire(step.now);
    this.#commands.update(holds.decide());

    if (state.by_hand) holds.tookEffect(state.by_hand.value);
    else if (state.confirmed_at) holds.tookEffect(state.wanted);
  }

  /**
   * @param {string} type
   * @param {any} data
   * @param {string} sender
   */
  #dispatch(type, data, sender) {
    const [holds, commands] = [this.#holds, this.#commands];
    switch (type) {
      case "hold":
        holds.expire(this.#step.now);
        return holds.add(this.#readHold(data, sender));
      case "release":
        return holds.end(sender, "released");
      case CANCEL:
        return holds.releaseAll();
      case "end":
        return holds.end(data);
      case "repeat":
        return commands.repeat({ correction: data === true });
      case "overdue":
        return commands.overdue({ extended: data === true });
      case CONNECTED:
        commands.restart();
        if (this.#state.unconfirmed) commands.overdue(); // a node that restarts forgets its failures
        return;
      case "mqtt.message":
        return this.#report(data);
      default:
        return commands.finishCall(data.id, data.status === "ok");
    }
  }

  /**
   * An operator's input means the same in both SDKs, so its duration may be a number of seconds.
   * @param {any} data
   * @param {string} holder
   * @returns {Hold}
   */
  #readHold(data, holder) {
    try {
      const { value, duration } = data;
      const seconds = time.milliseconds(typeof duration === "number" ? durationOf(duration) : duration) / 1000;
      const until = "until" in data ? readTime(data.until) : addSeconds(this.#step.now, seconds - this.#step.late);
      return { holder, value: checkValue("the value", value), until, seconds, accounted: false };
    } catch {
      throw new Refused('a hold needs data such as {"value": "ON", "duration": "1h"}', { summary: "invalid hold" });
    }
  }

  /** Once a confirmation has stood for a while, no answer to an earlier command is expected. */
  #settle() {
    const [step, state] = [this.#step, this.#state];
    if (state.awaiting || !state.confirmed_at) return;

    if (step.since(state.confirmed_at) >= step.group.retry) [state.in_flight, state.corrections] = [[], 0];
    if (state.in_flight.length === 0 && state.holds.length === 0 && step.group.rest === null) {
      state.previous = state.wanted = null;
    }
  }

  /** @param {Fields} message */
  #report(message) {
    const { state, group, branch } = this.#step;
    const value = group.driver.decode(message);
    if (value === null) return;

    // A retained report may be of any age, so it is neither a confirmation nor a change.
    if (message.retained) {
      if (state.wanted === null) state.reported = value;
      return;
    }

    // After a restore, a change may be due to a command of the lost history.
    const isKnown = state.reported_on === branch;
    const uncommanded = !same(value, state.reported) && !this.#matchCommand(value);
    [state.reported, state.reported_on] = [value, branch];

    if (same(value, state.wanted)) return this.#confirm();
    if (uncommanded) {
      if (this.#endByAutoOff(value)) return;
      if (group.byHand && isKnown && !this.#commands.justSent()) return this.#holds.setByHand(value, group.byHand);
      if (!group.byHand && this.#isCutOff(value)) return this.#holds.cutOff();
    }
    if (state.wanted !== null) this.#commands.correct();
  }

  /**
   * Takes a change as the answer to the oldest command that explains it, and reports whether there is one.
   * @param {Value} value
   */
  #matchCommand(value) {
    const index = this.#state.in_flight.findIndex((commanded) => same(commanded, value));
    this.#state.in_flight.splice(0, index + 1);
    return index >= 0;
  }

  #confirm() {
    const [step, state] = [this.#step, this.#state];
    const mayBeOlder = state.in_flight.length > 1 && step.since(state.replaced_at) < step.group.retry;
    if (!mayBeOlder && !state.call) this.#commands.confirm();
  }

  /** @param {Value} value */
  #isCutOff(value) {
    return Boolean(this.#state.confirmed_at && this.#holds.lastOfWanted()) && same(value, this.#step.rest);
  }

  /**
   * Ends the holds if the device returns to rest at their deadline. Its own timer may be a little fast.
   * @param {Value} value
   */
  #endByAutoOff(value) {
    const [step, hold] = [this.#step, this.#holds.lastOfWanted()];
    if (!hold || !same(value, step.rest)) return false;

    const tolerance = step.group.driver.payload ? 1 + hold.seconds / 100 : 0;
    if (this.#holds.secondsLeft(hold) > tolerance) return false;
    this.#holds.expire(hold.until);
    return true;
  }
}

/**
 * Date itself would also take a number, or text without a time zone.
 * @param {string} text
 */
function readTime(text) {
  if (!ZONED_TIME.test(text)) throw new TypeError("a time must be ISO text with a time zone");
  return time.timestamp(new Date(text));
}
