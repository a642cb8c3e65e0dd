// Judges a device's reports: tells confirmations, travel, contradictions, cut-offs and changes by hand apart.

import { same } from "./driver.js";
import { durationOf } from "./step.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Commands } from "./commands.js" */
/** @import { Value } from "./driver.js" */
/** @import { Holds } from "./holds.js" */
/** @import { Step } from "./step.js" */

// A timer that is late by more than this many seconds shows that the node was down.
const LATE = 1;

export class Reports {
  #step;
  #state;
  #holds;
  #commands;

  /**
   * @param {Step} step
   * @param {Holds} holds
   * @param {Commands} commands
   */
  constructor(step, holds, commands) {
    this.#step = step;
    this.#state = step.state;
    this.#holds = holds;
    this.#commands = commands;
  }

  /** @param {Fields} message */
  take(message) {
    const { state, group, branch } = this.#step;
    const value = group.driver.decode(message);
    if (value === null) return;
    if (message.retained) return this.#takeRetained(value);

    // After a restore, a change may be due to a command of the lost history.
    const isKnown = state.reported_on === branch;
    const changed = !same(value, state.reported);
    let uncommanded = changed && !this.#matchCommand(value);
    [state.reported, state.reported_on, state.retained] = [value, branch, false];

    if (this.#step.agrees(value, state.wanted)) return this.#confirm();
    if (uncommanded && this.#endByAutoOff(value)) return;
    if (group.byHand && (!isKnown || this.#commands.justSent())) uncommanded = false;

    if (!state.travel) return this.#judge(value, { uncommanded, afterTravel: false });
    state.travel.underway = true;
    if (changed) state.travel.uncommanded = uncommanded;
  }

  /** @param {{ extended: boolean }} timer */
  endTravel({ extended }) {
    const [step, state, { travel }] = [this.#step, this.#state, this.#state];
    if (travel?.underway && !extended && step.late > LATE) {
      return step.ctx.timer("arrive", durationOf(step.group.travel), true); // its last reports may have been lost
    }

    state.travel = null;
    if (travel?.underway && state.reported !== null) {
      this.#judge(state.reported, { uncommanded: travel.uncommanded, afterTravel: true });
    }
  }

  /** Once a confirmation has stood for a while, no answer to an earlier command is expected. */
  settle() {
    const [step, state] = [this.#step, this.#state];
    if (state.awaiting || !state.confirmed_at || step.underway) return;

    // Silence does not show that the device has missed the commands that would have changed it.
    if (state.presumed && !state.in_flight.every((value) => step.agrees(state.reported, value))) return;

    if (step.since(state.confirmed_at) >= step.group.retry) [state.in_flight, state.corrections] = [[], 0];
    if (state.in_flight.length === 0 && state.holds.length === 0 && step.group.rest === null) {
      state.previous = state.wanted = null;
    }
  }

  /**
   * A retained report may be of any age, so it is no change, and stops no repeats.
   * @param {Value} value
   */
  #takeRetained(value) {
    const { state, group, branch } = this.#step;
    if (!group.reportOnChange) {
      if (state.wanted === null) state.reported = value;
    } else if (state.retained || state.reported_on !== branch) {
      [state.reported, state.reported_on, state.retained] = [value, branch, true];
    }
  }

  /**
   * Lets a value other than the wanted one stand, or reverses it.
   * @param {Value} value
   * @param {{ uncommanded: boolean, afterTravel: boolean }} report
   */
  #judge(value, { uncommanded, afterTravel }) {
    const { byHand } = this.#step.group;
    if (uncommanded && byHand && !this.#holds.lockedByOperator()) return this.#holds.setByHand(value, byHand);
    if (uncommanded && !byHand && this.#isCutOff(value)) return this.#holds.cutOff();
    if (this.#state.wanted !== null) this.#commands.correct({ afterTravel });
  }

  /**
   * Takes a change as the answer to the oldest command that explains it, and reports whether there is one.
   * @param {Value} value
   */
  #matchCommand(value) {
    const [step, { in_flight: inFlight, reported }] = [this.#step, this.#state];
    const index = inFlight.findIndex((commanded) => step.agrees(value, commanded));
    if (index < 0) return false;

    if (!step.agrees(reported, inFlight[index])) inFlight.splice(0, index + 1); // else it only rounds an earlier answer
    return true;
  }

  #confirm() {
    const [step, state] = [this.#step, this.#state];
    if (state.travel) state.travel.underway = false;

    const mayBeOlder = state.in_flight.length > 1 && step.since(state.replaced_at) < step.group.retry;
    if (!mayBeOlder && !state.call) this.#commands.confirm();
  }

  /** @param {Value} value */
  #isCutOff(value) {
    const wasHeld = Boolean(this.#state.confirmed_at && this.#holds.lastOfWanted());
    return this.#step.group.cutOff && wasHeld && same(value, this.#step.rest);
  }

  /**
   * Ends the holds if the device returns to rest at their deadline. Its own timer may be a little fast.
   * @param {Value} value
   */
  #endByAutoOff(value) {
    const [step, hold] = [this.#step, this.#holds.lastOfWanted()];
    if (!hold || !same(value, step.rest)) return false;

    const margin = step.group.driver.payload ? 1 + hold.seconds / 100 : 0;
    if (this.#holds.secondsLeft(hold) > margin) return false;
    this.#holds.expire(hold.until);
    return true;
  }
}
