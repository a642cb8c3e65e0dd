// Decides which value a device should have, and ends each hold.

import * as time from "../base/time.js";
import { same } from "./driver.js";
import { isOperatorLock } from "./state.js";
import { addSeconds, durationOf, isAfter, secondsBetween } from "./step.js";

/** @import { Value } from "./driver.js" */
/** @import { Hold } from "./state.js" */
/** @import { Step } from "./step.js" */

// The limit is low enough that one step can end and report all holds.
const MAX_HOLDS = 256;

// The holder for a change by hand. No run has such a name.
const PERSON = "by hand";

export class Holds {
  #step;
  #state;

  /** @param {Step} step */
  constructor(step) {
    this.#step = step;
    this.#state = step.state;
  }

  /** @param {Hold} hold */
  add(hold) {
    const [step, state] = [this.#step, this.#state];
    const old = this.#find(hold.holder);
    const atRest = same(hold.value, step.rest);
    const outlastsCutOff = hold.lock && atRest;
    if (state.cut_off && !outlastsCutOff) {
      if ((!old || old.lock) && !atRest) this.#miss(hold, "cut_off");
      return;
    }

    if (old && same(old.value, hold.value)) [hold.accounted, old.accounted] = [old.accounted, true]; // a renewal
    this.end(hold.holder, "released");

    const left = Math.min(secondsBetween(step.now, hold.until), hold.seconds - step.late);
    if (left <= 0) return this.#miss(hold, "late");
    if (state.holds.length >= MAX_HOLDS) {
      const [least] = state.holds.toSorted((a, b) => rank(a) - rank(b) || secondsBetween(b.until, a.until));
      this.end(least.holder, "overridden");
    }

    state.holds.push(hold);
    this.#setTimers(hold, left);
    if (isOperatorLock(hold)) this.end(PERSON);
    if (step.rest === null && state.reported === null) this.#miss(hold, "unknown_value");
  }

  /** @param {string} holder */
  end(holder, reason = "") {
    const [state, hold] = [this.#state, this.#find(holder)];
    if (!hold) return;

    for (const clock of ["at", "in"]) this.#step.ctx.cancel(`end ${clock} ${holder}`);
    if (hold === state.by_hand) {
      state.by_hand = null;
      return;
    }

    reason ||= same(hold.value, state.wanted) ? "unconfirmed" : "overridden";
    this.#miss(hold, state.by_hand ? "by_hand" : state.cut_off ? "cut_off" : reason);
    state.holds.splice(state.holds.indexOf(hold), 1);
    state.cut_off &&= state.holds.some((other) => !same(other.value, this.#step.rest));
  }

  /** Ends all holds but an operator's lock. */
  releaseAll() {
    for (const hold of this.#all()) if (!isOperatorLock(hold)) this.end(hold.holder, "released");
  }

  lockedByOperator() {
    return this.#state.holds.some(isOperatorLock);
  }

  /**
   * Ends holds ahead of their timers, which may be queued behind other inputs.
   * @param {string} until
   */
  expire(until) {
    for (const hold of this.#all()) {
      if (!isAfter(hold.until, until) || !this.#step.declared) this.end(hold.holder);
    }
  }

  cutOff() {
    for (const hold of [...this.#state.holds]) {
      if (same(hold.value, this.#step.rest) && !hold.lock) this.end(hold.holder); // it must not prolong the cut-off
    }
    this.#state.cut_off = true;
    this.#step.tell("device.cut_off", this.#step.rest);
  }

  /**
   * @param {Value} value
   * @param {number} seconds
   */
  setByHand(value, seconds) {
    const state = this.#state;
    state.by_hand = { holder: PERSON, value, until: addSeconds(this.#step.now, seconds), seconds, accounted: false };
    state.previous = null;
    this.#setTimers(state.by_hand, seconds);
    this.#step.tell("device.by_hand", value);
  }

  /** @param {Value | null} value */
  tookEffect(value) {
    for (const hold of this.#state.holds) hold.accounted ||= same(hold.value, value);
  }

  /** Returns the wanted value, or null if the device must get no command. */
  decide() {
    const [step, state] = [this.#step, this.#state];
    const deciding = this.#ranked().at(-1);
    if (state.by_hand) return null;
    if (state.cut_off || !deciding) return step.rest;

    if (step.rest === null) state.previous = state.reported;
    return step.rest === null ? null : deciding.value;
  }

  /** Returns the hold with which the wanted value ends, or null at rest. */
  lastOfWanted() {
    const { wanted } = this.#state;
    if (same(wanted, this.#step.rest)) return null;

    let last = null;
    for (const hold of this.#ranked().reverse()) {
      if (last && !isAfter(hold.until, last.until)) continue;
      if (!same(hold.value, wanted)) break;
      last = hold;
    }
    return last;
  }

  /** @param {Hold | null} hold */
  secondsLeft(hold) {
    return hold ? Math.min(hold.seconds, secondsBetween(this.#step.now, hold.until)) : Infinity;
  }

  /** Returns the holds with the deciding one last. The sort is stable, so among equals that is the newest. */
  #ranked() {
    return this.#state.holds.toSorted((a, b) => rank(a) - rank(b));
  }

  #all() {
    return this.#state.holds.concat(this.#state.by_hand ?? []);
  }

  /** @param {string} holder */
  #find(holder) {
    return this.#all().find((hold) => hold.holder === holder);
  }

  /**
   * @param {Hold} hold
   * @param {string} reason
   */
  #miss(hold, reason) {
    if (hold.accounted) return;
    hold.accounted = true;
    this.#step.tell("device.hold_missed", hold.value, { reason });
  }

  /**
   * One timer follows the wall clock, and the other keeps its length when that clock is set.
   * @param {Hold} hold
   * @param {number} seconds
   */
  #setTimers(hold, seconds) {
    const { reply } = this.#step;
    for (const [clock, due] of Object.entries({ at: hold.until, in: time.expiry(durationOf(seconds)) })) {
      const id = `end ${clock} ${hold.holder}`;
      reply.cancel(id);
      reply.add("commands", { type: "end", id, data: hold.holder, [clock]: due });
    }
  }
}

/** @param {Hold} hold */
function rank(hold) {
  return isOperatorLock(hold) ? 2 : hold.lock ? 1 : 0;
}
